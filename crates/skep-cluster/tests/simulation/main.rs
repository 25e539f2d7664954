//! Whole clusters in memory: random histories with faults, after which one more `up` repairs
//! everything. The commands, the driver's interface and the requests to engines are real; machines,
//! engines and time are simulated.
//!
//! A failure prints its seed and the shortest history that still fails. `SKEP_SEED=N` plays it again,
//! with all events; `SKEP_HISTORIES=N` plays more, and `SKEP_FIRST=N` others.

#![expect(clippy::print_stderr, reason = "a failed history is shown with its events")]

mod broken_log;
mod commands;
mod concurrency;
mod coverage;
mod data;
mod data_commands;
mod defaults;
mod edits;
mod effect;
mod firewall;
mod guest;
mod history;
mod images;
mod invariants;
mod ledger;
mod losses;
mod maintenance;
mod manager_files;
mod mounts;
mod planned;
mod player;
mod random;
mod readiness;
mod regressions;
mod repair;
mod repository;
mod restores;
mod revisions;
mod site;
mod sizes;
mod versions;
mod volumes;
mod waves;
mod world;

use std::{panic, thread};

use crate::{
    history::{Event, history, history_with_data},
    player::{HISTORY_TIMEOUT, Played, play},
    random::Random,
};

/// Histories in each test. Every third has data.
const HISTORIES: u64 = 150;

/// Failed histories after which a thread stops.
const FAILURES: usize = 10;

fn run(history: &[Event], is_loud: bool) -> Result<Played, String> {
    // A history that panics is shortened and shown, too.
    panic::catch_unwind(|| simulate(history, is_loud)).unwrap_or(Err("it panics".to_owned()))
}

fn simulate(history: &[Event], is_loud: bool) -> Result<Played, String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let played = runtime.block_on(async {
        tokio::time::timeout(HISTORY_TIMEOUT, Box::pin(play(history, is_loud))).await
    });
    played.unwrap_or_else(|_elapsed| Err("it never ends".to_owned()))
}

/// Removes events and faults as long as the history fails without them.
fn shorten(mut history: Vec<Event>) -> Vec<Event> {
    let mut at = 0;
    while at < history.len() {
        let mut without = history.clone();
        without.remove(at);
        let mut healthy = history.clone();
        healthy[at].fault = None;
        if run(&without, false).is_err() {
            history = without;
        } else if healthy != history && run(&healthy, false).is_err() {
            history = healthy;
        } else {
            at += 1;
        }
    }
    history
}

/// Returns the error and the shortest history if the history of a seed fails.
fn failure(seed: u64, is_loud: bool) -> Option<String> {
    let generate = if seed % 3 == 2 { history_with_data } else { history };
    let history = generate(&mut Random::new(seed));
    let error = run(&history, false).err()?;
    let shortest = shorten(history);
    let error = run(&shortest, is_loud).err().unwrap_or(error);
    let steps: Vec<_> = shortest.iter().map(|event| format!("\n  {event}")).collect();
    Some(format!("seed {seed} fails: {error}\nafter{}", steps.concat()))
}

#[expect(clippy::disallowed_methods, reason = "a test is a program")]
fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Plays one history per seed, beginning with `first`, on all processors.
fn check_all(first: u64) {
    let count = variable("SKEP_HISTORIES").unwrap_or(HISTORIES);
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let share = |offset| -> Vec<_> {
        let seeds = (first..first + count).skip(offset).step_by(threads);
        seeds.filter_map(|seed| failure(seed, false)).take(FAILURES).collect()
    };
    let failures: Vec<_> = match variable("SKEP_SEED") {
        Some(seed) => failure(seed, true).into_iter().collect(),
        None => thread::scope(|scope| {
            let shares: Vec<_> = (0..threads).map(|one| scope.spawn(move || share(one))).collect();
            shares.into_iter().flat_map(|share| share.join().unwrap()).collect()
        }),
    };
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Plays scripted histories.
fn check_histories(histories: &[Vec<Event>]) {
    let failure =
        |history: &Vec<Event>| Some(format!("{}\n{history:?}", run(history, false).err()?));
    let failures: Vec<_> = histories.iter().filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn known_histories_end_well() {
    check_all(variable("SKEP_FIRST").unwrap_or(0));
}

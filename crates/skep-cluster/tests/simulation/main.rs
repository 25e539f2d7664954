//! Whole clusters in memory: random histories with faults, after which one more `up` repairs
//! everything. The commands, the driver's interface and the requests to engines are real; machines,
//! engines and time are simulated.
//!
//! A failure prints its seed and the shortest history that still fails. `SKEP_SEED=N` plays it again,
//! with all events; `SKEP_HISTORIES=N` plays more.

#![expect(clippy::print_stderr, reason = "a failed history is shown with its events")]

mod history;
mod random;
mod sizes;
mod world;

use std::{
    panic, thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use skep_cluster::machines::power::Power;

use crate::{
    history::{Change, Command, Event, Fault, history, play},
    random::Random,
};

/// Histories in each test.
const HISTORIES: u64 = 100;

/// Failed histories after which a thread stops.
const FAILURES: usize = 5;

fn run(history: &[Event], is_loud: bool) -> Result<(), String> {
    // A history that panics is shortened and shown, too.
    panic::catch_unwind(|| simulate(history, is_loud)).unwrap_or(Err("it panics".to_owned()))
}

fn simulate(history: &[Event], is_loud: bool) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let played = runtime.block_on(async {
        // In simulated time, so an endless wait fails at once.
        tokio::time::timeout(Duration::from_secs(24 * 3600), Box::pin(play(history, is_loud))).await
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
    let history = history(&mut Random::new(seed));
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

/// The shortest histories that have failed.
#[test]
fn failed_histories_end_well() {
    use Command::{Apply, Down, Remove, Stop, Up};
    use Fault::{Cut, Kill, Lose, Prune};
    let histories = [
        // A worker of removed managers joins the next swarm.
        vec![
            Apply { managers: 3, workers: 1 }.into(),
            Remove { machine: 4, force: true }.into(),
            Remove { machine: 3, force: false }.into(),
            Remove { machine: 4, force: true }.into(),
        ],
        // The remaining manager is being demoted.
        vec![
            Up { managers: 2, workers: 0 }.into(),
            Remove { machine: 0, force: false }.with(Kill(17)),
            Up { managers: 1, workers: 2 }.with(Lose(1)),
        ],
        // All machines still exist when their removal is interrupted.
        vec![Up { managers: 2, workers: 1 }.into(), Down.with(Kill(1))],
        // The machine to be removed was demoted in the meantime.
        vec![
            Up { managers: 3, workers: 2 }.into(),
            Remove { machine: 0, force: false }.with(Cut(2)),
            Apply { managers: 2, workers: 1 }.with(Kill(35)),
            Stop.into(),
        ],
        // A manager that is still being demoted counts for the quorum.
        vec![
            Up { managers: 3, workers: 1 }.into(),
            Stop.into(),
            Apply { managers: 1, workers: 1 }.with(Kill(178)),
            Command::Power { machine: 2, power: Power::Cut, force: false }.into(),
        ],
        // A machine that is off was demoted.
        vec![
            Up { managers: 3, workers: 1 }.into(),
            Command::Power { machine: 0, power: Power::Cut, force: false }.into(),
            Remove { machine: 0, force: true }.with(Kill(205)),
        ],
        // A new leader lists a manager with the name of a worker.
        vec![
            Up { managers: 1, workers: 0 }.into(),
            Command::Power { machine: 3, power: Power::Cut, force: true }.into(),
        ],
        // Only the disk is left of the first manager, whose swarm is not on record yet.
        vec![
            Up { managers: 3, workers: 1 }.with(Kill(11)),
            Up { managers: 3, workers: 0 }.with(Prune(4)),
        ],
        // Only the disk is left of a worker whose node is promoted.
        vec![
            Up { managers: 2, workers: 1 }.into(),
            Stop.into(),
            Remove { machine: 4, force: false }.with(Prune(2)),
            Command::Start.with(Fault::Silence(3)),
            Command::Node { machine: 2, change: Change::Promote }.into(),
        ],
        // The removal that a plan shows is completed before its steps.
        vec![
            Apply { managers: 3, workers: 0 }.into(),
            Apply { managers: 2, workers: 1 }.with(Kill(91)),
        ],
        // The plan demotes the manager that is queried.
        vec![
            Apply { managers: 3, workers: 1 }.into(),
            Remove { machine: 0, force: false }.into(),
            Apply { managers: 1, workers: 1 }.into(),
            Command::Node { machine: 3, change: Change::Promote }.into(),
        ],
        // The last manager was promoted with the docker CLI.
        vec![
            Up { managers: 1, workers: 2 }.into(),
            Command::Docker { machine: 2, change: Change::Promote }.into(),
            Command::Create.into(),
            Remove { machine: 2, force: false }.with(Lose(1)),
        ],
        // A lost manager is recreated as a worker.
        vec![
            Up { managers: 2, workers: 1 }.into(),
            Command::Node { machine: 2, change: Change::Promote }.into(),
            Up { managers: 3, workers: 0 }.into(),
            Command::Create.with(Lose(2)),
        ],
        // The same, if its loss has cost the quorum.
        vec![
            Up { managers: 1, workers: 2 }.into(),
            Command::Docker { machine: 4, change: Change::Promote }.into(),
            Up { managers: 2, workers: 2 }.into(),
            Command::Create.with(Lose(1)),
        ],
        // A lost machine inherits the availability of its node.
        vec![
            Up { managers: 2, workers: 1 }.into(),
            Command::Node { machine: 2, change: Change::Drain }.into(),
            Command::Create.with(Lose(2)),
        ],
        // The managers of a new swarm are workers of the lost one.
        vec![
            Command::Swap { managers: 1, workers: 2 }.into(),
            Remove { machine: 2, force: true }.into(),
        ],
        // A worker becomes a manager while it is being removed.
        vec![
            Up { managers: 1, workers: 1 }.into(),
            Command::Node { machine: 1, change: Change::Promote }.into(),
            Remove { machine: 1, force: false }.with(Fault::Delay(0, Duration::from_secs(50))),
        ],
        // The only manager is being demoted, and should become a worker.
        vec![
            Command::Swap { managers: 1, workers: 2 }.into(),
            Apply { managers: 3, workers: 1 }.into(),
            Command::Create.with(Lose(0)),
            Command::Node { machine: 1, change: Change::Leave }.with(Lose(1)),
        ],
        // A manager learns of its demotion when the quorum returns.
        vec![
            Apply { managers: 3, workers: 1 }.into(),
            Command::Node { machine: 0, change: Change::Demote }.into(),
            Command::Create.with(Prune(1)),
        ],
        // A node that is not on record yet has the name of a stale one.
        vec![
            Up { managers: 2, workers: 0 }.into(),
            Remove { machine: 0, force: false }.with(Fault::Silence(1)),
            Apply { managers: 1, workers: 1 }.with(Kill(32)),
        ],
        // A node stops right after its demotion.
        vec![
            Up { managers: 2, workers: 0 }.into(),
            Command::Node { machine: 1, change: Change::Demote }.into(),
            Command::Power { machine: 1, power: Power::Off, force: false }.into(),
            Command::Power { machine: 1, power: Power::On, force: false }.into(),
        ],
        // The same after a demotion with the docker CLI.
        vec![
            Up { managers: 2, workers: 0 }.into(),
            Command::Docker { machine: 1, change: Change::Demote }.into(),
            Command::Power { machine: 1, power: Power::Again, force: false }.into(),
        ],
        // A node stops right after its promotion.
        vec![
            Up { managers: 1, workers: 1 }.into(),
            Command::Docker { machine: 1, change: Change::Promote }.into(),
            Command::Power { machine: 1, power: Power::Off, force: false }
                .with(Fault::Delay(1, Duration::from_millis(400))),
        ],
        // The quorum needs a manager that is off, and that the plan removes.
        vec![
            Up { managers: 3, workers: 1 }.into(),
            Command::Node { machine: 0, change: Change::Demote }.into(),
            Command::Create.with(Cut(2)),
        ],
    ];
    let failure =
        |history: &Vec<Event>| Some(format!("{}\n{history:?}", run(history, false).err()?));
    let failures: Vec<_> = histories.iter().filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn known_histories_end_well() {
    check_all(variable("SKEP_FIRST").unwrap_or(0));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "each run plays other histories")]
fn new_histories_end_well() {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    check_all(now.as_secs() * HISTORIES);
}

//! The contract of all drivers.
//!
//! A term is a function over a [`Bench`]. It runs as a separate test for every driver with the
//! required abilities: `container::lifecycle::stop_and_start_again`.

mod bench;
mod cancellation;
mod container;
mod creation;
mod fake;
mod foreign;
mod guests;
mod lifecycle;
mod loss;
mod networks;
mod parallel;
mod qemu;
mod removal;
mod rest;
mod swarms;
mod virtualbox;

use std::{future::Future, pin::Pin, process::ExitCode};

use libtest_mimic::{Arguments, Failed, Trial};

use self::bench::Bench;

/// An ability that a term requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Needs {
    /// None.
    Nothing,
    /// The test can remove machines or cut their power from outside.
    World,
    /// Other programs can use the same object names.
    SharedNames,
    /// Machines have a guest system with SSH.
    Guests,
    /// The test can disconnect machines from their network.
    Unplugging,
    /// Machines can be suspended.
    Memory,
    /// Three engines form a swarm in seconds.
    Engines,
}

/// A term of the contract.
#[derive(Debug, Clone, Copy)]
struct Term {
    name: &'static str,
    needs: Needs,
    ask: for<'a> fn(&'a Bench) -> Pin<Box<dyn Future<Output = ()> + 'a>>,
}

macro_rules! terms {
    ($($needs:ident: $module:ident :: { $($name:ident),* $(,)? }),* $(,)?) => {
        [$($(Term {
            name: concat!(stringify!($module), "::", stringify!($name)),
            needs: Needs::$needs,
            ask: |bench| Box::pin($module::$name(bench)),
        }),*),*]
    };
}

const TERMS: &[Term] = &terms! {
    Nothing: lifecycle::{
        a_new_machine_is_stopped,
        a_started_machine_runs,
        stop_and_start_again,
        a_killed_machine_is_stopped,
        operations_are_idempotent,
        an_absent_machine_cannot_be_started_stopped_or_killed,
        a_console_is_a_machines,
    },
    Nothing: creation::{a_machine_that_runs_is_kept, what_exists_is_in_the_journal},
    Guests: creation::{a_complete_machine_is_kept, a_machine_that_never_started_gets_the_new_seed},
    Nothing: removal::{
        a_removed_machine_leaves_nothing,
        an_absent_machine_can_be_removed,
        a_cluster_is_removed_piece_by_piece,
        one_machine_is_removed_and_no_other,
    },
    Nothing: networks::{
        preparing_twice_gives_one_network,
        two_clusters_have_two_networks,
        a_requested_network_is_used,
        a_taken_network_is_refused,
        a_foreign_network_is_refused,
    },
    Nothing: parallel::{several_machines_at_once_and_again},
    Nothing: cancellation::{
        cancelled_operations_do_not_start,
        creation_can_be_cancelled_and_continued,
        removal_can_be_cancelled_and_continued,
    },
    World: loss::{
        a_lost_machine_is_absent,
        a_lost_machine_is_removed_with_what_is_left_of_it,
        a_lost_machine_is_recreated,
        a_machine_that_lost_its_power_can_be_started,
    },
    Unplugging: loss::{
        a_disconnected_machine_is_reconnected,
        a_removed_network_is_recreated,
    },
    SharedNames: foreign::{
        objects_without_our_labels_are_refused_and_kept,
        another_stores_cluster_of_the_same_name_is_refused_and_kept,
    },
    Guests: guests::{
        it_answers_with_its_pinned_key,
        it_keeps_its_address_and_key_over_a_restart,
        stopping_loses_no_data,
        a_kill_keeps_synced_data,
        a_published_port_answers_now_and_after_a_start,
    },
    Memory: rest::{
        suspended_machines_resume,
        saved_memory_is_used_once_and_only_if_complete,
        machines_from_saved_memory_share_nothing,
        an_interrupted_start_can_be_repeated,
        a_start_waits_for_a_process_that_is_exiting,
        a_machine_without_its_saved_memory_boots,
    },
    Engines: swarms::{in_memory_they_answer_as_engines_do},
};

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let trials = fake::terms().chain(container::terms()).chain(qemu::terms());
    let trials = trials.chain(virtualbox::terms()).collect();
    libtest_mimic::run(&arguments, trials).exit_code()
}

/// The terms for a driver with `abilities`, each with its own bench.
fn trials(
    driver: &'static str,
    abilities: &'static [Needs],
    bench: fn(String) -> Bench,
) -> impl Iterator<Item = Trial> {
    let able = move |term: &&Term| term.needs == Needs::Nothing || abilities.contains(&term.needs);
    TERMS.iter().filter(able).enumerate().map(move |(number, term)| {
        let name = format!("t-contract-{}-{number}", std::process::id());
        Trial::test(format!("{driver}::{}", term.name), move || ask(term, bench(name)))
    })
}

fn ask(term: &Term, bench: Bench) -> Result<(), Failed> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on((term.ask)(&bench));
    Ok(())
}

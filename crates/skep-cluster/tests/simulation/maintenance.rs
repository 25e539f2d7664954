//! Upgrades and recoveries that fail, or are killed along their way.

use std::collections::BTreeSet;

use crate::{
    history::{BROKEN_SYSTEM, Change, Command, Event, Fault},
    run,
};

fn create_swarm(managers: usize) -> Vec<Event> {
    vec![Command::Up { managers, workers: 1 }.into(), Command::Deploy { replicas: 2 }.into()]
}

/// Leaves two of four managers.
pub(crate) fn lose_quorum() -> Vec<Event> {
    let leaving = [0, 1].map(|machine| Command::Docker { machine, change: Change::Leave }.into());
    [&create_swarm(4), &leaving[..]].concat()
}

/// Kills a command after more and more steps. Another run must leave active nodes with `system`.
fn kill_and_repeat(before: &[Event], command: &Command, stride: usize, system: &str) {
    for steps in (1..).step_by(stride) {
        let runs = [command.clone().with(Fault::Kill(steps)), command.clone().into()];
        let played = run(&[before, &runs].concat(), false)
            .unwrap_or_else(|error| panic!("{steps}: {error}"));
        assert_eq!(
            (played.errors, played.found),
            (vec![], BTreeSet::from([system.into(), "active".into()])),
            "{steps}"
        );
        if played.hits == 0 {
            return assert!(steps > 10 * stride, "only {steps} steps");
        }
    }
}

#[test]
fn a_killed_upgrade_continues() {
    kill_and_repeat(&create_swarm(1), &Command::Upgrade("new"), 11, "new");
    kill_and_repeat(&create_swarm(3), &Command::Upgrade("new"), 37, "new");
}

#[test]
fn a_killed_recovery_continues() {
    kill_and_repeat(&lose_quorum(), &Command::Recover, 2, "");
}

#[test]
fn a_node_that_does_not_return_is_restored() {
    let upgrades = ["old", BROKEN_SYSTEM].map(|system| Command::Upgrade(system).into());
    let played = run(&[&create_swarm(3), &upgrades[..]].concat(), false).unwrap();
    assert!(
        matches!(&played.errors[..], [error] if error.contains("stopped at worker1, which keeps")),
        "{played:?}"
    );
    assert_eq!(played.found, BTreeSet::from(["old".into(), "active".into()]));
}

//! Two commands at once, at offsets that cover the first one's duration.

use std::time::Duration;

use skep_model::Role;

use crate::{
    check_histories,
    history::{Command, Event, Fault},
};

/// Returns histories in which two commands follow `setup`, each of them first, with these offsets in milliseconds.
fn overlap(setup: &[Command], [one, other]: [Command; 2], offsets: &[u64]) -> Vec<Vec<Event>> {
    let mut histories = Vec::new();
    for (first, second) in [(&one, &other), (&other, &one)] {
        for offset in offsets.iter().copied().map(Duration::from_millis) {
            let both = first.clone().with(Fault::Beside(second.clone(), offset));
            histories.push(setup.iter().cloned().map(Event::from).chain([both]).collect());
        }
    }
    histories
}

#[test]
fn swarm_init_beside_up_leaves_one_swarm() {
    let up = Command::Up { managers: 1, workers: 1 };
    let init = Command::Init { machine: 1, force_new_cluster: false };
    let offsets = [0, 5, 10, 20, 30, 45, 60, 90];
    check_histories(&overlap(&[up.clone(), Command::Dissolve], [up, init], &offsets));
}

#[test]
fn a_manager_that_joins_beside_its_removal_keeps_the_quorum() {
    let setup =
        [Command::Up { managers: 1, workers: 1 }, Command::Leave { machine: 1, force: false }];
    let commands = [
        Command::Join { machine: 1, role: Role::Manager },
        Command::Remove { machine: 1, force: false },
    ];
    check_histories(&overlap(&setup, commands, &[0, 10, 25, 50, 100, 150]));
}

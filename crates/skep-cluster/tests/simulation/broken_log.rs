//! Managers whose Raft log is damaged. The long test `reliability::` does the same to real engines.

use serde_json::{Value, json};

use crate::{
    history::{Command, Damage, Event},
    run,
};

const ERROR: &str =
    "manager stopped: can't initialize raft node: irreparable WAL error: walpb: crc mismatch";

/// Answers a request about the swarm to such a manager.
pub(crate) fn answer(request: &str) -> (u16, Value) {
    let swarm = json!({"NodeID": "", "LocalNodeState": "error", "Error": ERROR});
    match request {
        "GET /info" => (200, json!({"DockerRootDir": "/var/lib/docker", "Swarm": swarm})),
        _ => (503, json!({"message": "This node is not a swarm manager."})),
    }
}

#[test]
fn a_manager_joins_again_if_the_others_have_its_data() {
    for machine in [0, 2] {
        let up = Command::Up { managers: 3, workers: 1 };
        let history = [up.clone(), Command::Damage { machine, damage: Damage::BrokenLog }, up];
        let played = run(&history.map(Event::from), false).unwrap();
        assert!(played.errors.is_empty() && played.unready.is_empty(), "{played:?}");
        assert!(played.warnings.concat().contains("cannot start, so it joins again"), "{played:?}");
    }
}

#[test]
fn the_only_manager_keeps_its_swarm() {
    let up = Command::Up { managers: 1, workers: 1 };
    let damage = Command::Damage { machine: 0, damage: Damage::BrokenLog };
    let played = run(&[up.clone(), damage, up, Command::Down].map(Event::from), false).unwrap();
    assert!(played.errors.concat().contains("irreparable WAL error"), "{played:?}");
}

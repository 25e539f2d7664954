//! Commands end when their nodes are ready, repair those that are stuck, and warn of the others.

use skep_cluster::{machines::power::Power, plan::MachineAction};
use skep_model::event::RECONNECT_STEP;

use crate::{
    history::{Change, Command, Damage, Edit, Event, Fault, SwarmCommand},
    player::Played,
    run,
};

const CLUSTER: Command = Command::Up { managers: 3, workers: 1 };
const WORKER: usize = 3;

fn power(machine: usize, power: Power) -> Command {
    Command::Power { machine, power, force: true }
}

fn damage(machine: usize, damage: Damage) -> Command {
    Command::Damage { machine, damage }
}

fn play<const N: usize>(commands: [Command; N]) -> Played {
    run(&Vec::from_iter([CLUSTER].into_iter().chain(commands).map(Event::from)), false).unwrap()
}

#[track_caller]
fn assert_warned(played: &Played, text: &str) {
    assert!(played.errors.is_empty(), "{played:?}");
    assert!(played.warnings.iter().any(|warning| warning.contains(text)), "{text}: {played:?}");
}

#[test]
fn up_plans_the_repair_of_a_stuck_node() {
    for machine in [0, WORKER] {
        for up in [CLUSTER, Command::Edit(Edit::Nothing)] {
            let played = play([damage(machine, Damage::StuckNode(1)), up]);
            assert!(played.errors.is_empty() && played.unready.is_empty(), "{played:?}");
        }
    }
}

#[test]
fn a_node_that_gets_stuck_at_its_start_is_repaired_by_an_announced_step() {
    for start in [CLUSTER, Command::Start, power(WORKER, Power::On)] {
        let before = [CLUSTER, damage(WORKER, Damage::StuckNode(2))].map(Event::from);
        let played =
            run(&[&before[..], &[start.with(Fault::Cut(WORKER))]].concat(), false).unwrap();
        // docker-machine's display knows the warning by the step around it.
        let repair = format!(
            "worker1: {RECONNECT_STEP}: the plan has changed:\n  ~ restart the engine of worker1"
        );
        assert!(
            played.errors.is_empty() && played.warnings.concat().contains(&repair),
            "{played:?}"
        );
        assert_eq!(played.unready, [""; 0]);
    }
}

#[test]
fn a_stuck_manager_that_would_return_locked_is_not_restarted() {
    let played = play([
        Command::Swarm(SwarmCommand::Autolock(true)),
        damage(1, Damage::StuckNode(1)),
        Command::Edit(Edit::Nothing),
        Command::Swarm(SwarmCommand::Autolock(false)),
    ]);
    assert_warned(&played, "its node is down");
    assert_eq!(played.unready, ["manager2"]);
}

#[test]
fn a_started_manager_is_only_repaired_under_the_lock_of_the_quorum() {
    for fault in [Fault::Cut(1), Fault::LockQuorum] {
        let before =
            [CLUSTER, power(1, Power::Off), damage(1, Damage::StuckNode(2))].map(Event::from);
        let start = power(1, Power::On).with(fault.clone());
        let played = run(&[&before[..], &[start]].concat(), false).unwrap();
        let is_restarted = played.warnings.concat().contains("~ restart the engine of manager2");
        assert_eq!(is_restarted, fault != Fault::LockQuorum, "{played:?}");
        assert_eq!(played.errors.is_empty(), is_restarted, "{played:?}");
    }
}

#[test]
fn the_repair_of_a_manager_that_the_quorum_needs_has_a_warning() {
    for managers in 1..=3 {
        let up = Command::Up { managers, workers: 0 };
        let history = [up.clone(), damage(0, Damage::StuckNode(1)), up].map(Event::from);
        let played = run(&history, false).unwrap();
        let is_warned = played.warnings.concat().contains("manager1: the swarm cannot be changed");
        assert_eq!(is_warned, managers < 3, "{played:?}");
    }
}

#[test]
fn a_demotion_that_does_not_reach_its_engine_is_an_error() {
    let played = play([
        damage(1, Damage::StaleCertificate(true)),
        Command::Node { machine: 1, change: Change::Demote },
        damage(1, Damage::StaleCertificate(false)),
    ]);
    assert!(played.errors.concat().contains("still has a manager's certificate"), "{played:?}");
}

#[test]
fn the_restart_of_a_leader_that_returns_locked_checks_the_other_nodes() {
    let played = play([
        Command::Swarm(SwarmCommand::Autolock(true)),
        Command::Swarm(SwarmCommand::RotateUnlockKey),
        damage(WORKER, Damage::CutOff(true)),
        power(0, Power::Again),
        damage(WORKER, Damage::CutOff(false)),
        Command::Swarm(SwarmCommand::Unlock),
        Command::Swarm(SwarmCommand::Autolock(false)),
    ]);
    assert_warned(&played, "worker1: its node is down");
}

#[test]
fn a_node_that_was_down_before_is_a_warning() {
    let commands = [
        Command::Edit(Edit::Nothing),
        Command::Node { machine: 1, change: Change::Demote },
        Command::Roll(MachineAction::Power(Power::Again)),
        power(WORKER, Power::On),
    ];
    for command in commands {
        let played = play([
            damage(WORKER, Damage::CutOff(true)),
            command,
            damage(WORKER, Damage::CutOff(false)),
        ]);
        assert_warned(&played, "its node is down");
        assert!(!played.operations.contains("ReconnectNode"), "{played:?}");
    }
}

#[test]
fn a_started_node_that_stays_down_is_an_error() {
    let played = play([
        damage(WORKER, Damage::CutOff(true)),
        power(WORKER, Power::Off),
        power(WORKER, Power::On),
        damage(WORKER, Damage::CutOff(false)),
    ]);
    assert!(played.errors.concat().contains("worker1: its node is down"), "{played:?}");
}

#[test]
fn managers_start_one_by_one() {
    let played = play([Command::Stop, power(0, Power::On), power(1, Power::On)]);
    assert_warned(&played, "manager1: the state of its node is unknown");
    assert_eq!(played.unready, [""; 0]);
}

#[test]
fn a_stopped_leader_is_replaced_before_the_command_ends() {
    assert_eq!(play([power(0, Power::Off)]).unready, [""; 0]);
    assert_eq!(play([power(0, Power::Cut)]).unready, ["manager2", "manager3", "worker1"]);
}

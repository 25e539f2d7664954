//! Commands about data, with a fault at each of their steps.

use std::collections::BTreeSet;

use crate::{
    history::{Change, Command, DataCommand, Event, Fault},
    player::Played,
    run,
};

const CLUSTER: Command = Command::Up { managers: 1, workers: 1 };
const LOSE_STATE: Command = Command::Docker { machine: 0, change: Change::Leave };

fn data(command: DataCommand) -> Event {
    Command::Data(command).into()
}

/// Returns a cluster whose volume is pinned to worker1.
fn deploy() -> Vec<Event> {
    vec![CLUSTER.into(), data(DataCommand::Deploy(0))]
}

fn play(parts: &[&[Event]]) -> Played {
    let history = parts.concat();
    run(&history, false).unwrap_or_else(|error| panic!("{error}\n{history:?}"))
}

/// Plays a command with a later and later fault, until that comes after its end.
fn disturb(
    before: &[Event],
    command: &Command,
    (fault, stride): Sweep,
    after: &[Event],
) -> Vec<Played> {
    let all =
        (1..).step_by(stride).map(|at| play(&[before, &[command.clone().with(fault(at))], after]));
    let all: Vec<_> = all.take_while(|played| played.hits > 0).collect();
    assert!(all.len() > 5, "only {} faults", all.len());
    all
}

/// A kind of fault, and the distance between two.
type Sweep = (fn(usize) -> Fault, usize);

const MISSES: Sweep = (|at| Fault::Miss(at - 1), 1);
const KILLS: Sweep = (Fault::Kill, 2);

#[test]
fn a_backup_has_every_volume_whichever_query_is_missed() {
    disturb(&deploy(), &Command::Data(DataCommand::Backup), MISSES, &[]);
}

#[test]
fn a_deployment_finds_its_data_whichever_query_is_missed() {
    let before = [CLUSTER.into(), data(DataCommand::Deploy(0)), data(DataCommand::Move(0))];
    // The later queries only wait for the task.
    let misses: Sweep = (|at| Fault::Miss(at + at * at / 8), 1);
    disturb(&before, &Command::Data(DataCommand::Deploy(1)), misses, &[]);
}

#[test]
fn a_disturbed_move_continues() {
    let command = Command::Data(DataCommand::Move(0));
    for sweep in [MISSES, KILLS] {
        for played in disturb(&deploy(), &command, sweep, &[command.clone().into()]) {
            assert!(played.volumes.contains("manager1:shop_data"), "{played:?}");
            assert!(!played.volumes.contains("worker1:shop_data"), "{played:?}");
        }
    }
}

#[test]
fn a_disturbed_restore_of_a_moved_volume_continues() {
    let before = [deploy(), vec![data(DataCommand::Move(0))]].concat();
    let command = Command::Data(DataCommand::RestoreVolume);
    // The later steps only wait for the task.
    let misses: Sweep = (|at| Fault::Miss(at + at * at / 2), 1);
    let kills: Sweep = (|at| Fault::Kill(at + at * at / 2), 1);
    for sweep in [misses, kills] {
        for played in disturb(&before, &command, sweep, &[command.clone().into()]) {
            assert!(played.errors.len() < 2, "{played:?}");
            assert!(played.volumes.contains("manager1:shop_data.old"), "{played:?}");
            assert!(!played.volumes.contains("worker1:shop_data"), "{played:?}");
        }
    }
}

#[test]
fn the_task_of_a_killed_restore_may_start_during_the_next() {
    let command = Command::Data(DataCommand::RestoreVolume);
    let events =
        [data(DataCommand::Move(0)), command.clone().with(Fault::Kill(187)), command.into()];
    let played = play(&[&deploy(), &events]);
    assert!(played.hits > 0 && played.errors.is_empty(), "{played:?}");
}

#[test]
fn a_full_disk_stops_a_move_and_a_restoration_before_they_change_anything() {
    let events = [
        data(DataCommand::Backup),
        data(DataCommand::CreateSecret(0)),
        Command::Data(DataCommand::Move(0)).with(Fault::Full(0)),
        Command::Data(DataCommand::Restore).with(Fault::Full(1)),
        Command::Data(DataCommand::RestoreVolume).with(Fault::Full(1)),
    ];
    let played = play(&[&deploy(), &events]);
    assert_eq!(played.errors.len(), 3, "{played:?}");
    assert_eq!(played.volumes, BTreeSet::from(["worker1:shop_data".into()]));
    assert_eq!(played.objects, ["shop_db", "secret0"]);
}

#[test]
fn an_upgrade_holds_a_task_in_its_restart_delay() {
    for machine in [0, 1] {
        // The service starts on the first machine, unless that has a task already.
        let others = Vec::from_iter((machine == 1).then(|| Command::Deploy { replicas: 1 }.into()));
        let upgrade = Command::Upgrade("new").with(Fault::Crash(machine));
        let played = play(&[&[CLUSTER.into()], &others, &[data(DataCommand::Create), upgrade]]);
        assert_eq!((played.errors, played.volumes.len()), (vec![], 1));
    }
}

#[test]
fn a_recovery_from_a_backup_follows_a_later_move() {
    let events = [
        data(DataCommand::Backup),
        data(DataCommand::Move(0)),
        LOSE_STATE.into(),
        Command::Recover.into(),
    ];
    let played = play(&[&deploy(), &events]);
    assert_eq!((played.errors, played.objects), (vec![], vec!["shop_db".into()]));
}

#[test]
fn a_repeated_recovery_keeps_newer_objects() {
    let before = [deploy(), vec![data(DataCommand::Backup), LOSE_STATE.into()]].concat();
    let after = [data(DataCommand::CreateSecret(0)), Command::Recover.into()];
    for played in disturb(&before, &Command::Recover, KILLS, &after) {
        assert!(played.objects.contains(&"shop_db".into()), "{played:?}");
    }
}

#[test]
fn one_command_repairs_a_disturbed_restoration() {
    let before = [deploy(), vec![data(DataCommand::Backup), data(DataCommand::Move(0))]].concat();
    for sweep in [(MISSES.0, 3), (KILLS.0, 3)] {
        let restore = Command::Data(DataCommand::Restore);
        for played in disturb(&before, &restore, sweep, &[Command::Recover.into()]) {
            assert!(played.errors.iter().all(|error| !error.starts_with("Recover")), "{played:?}");
            assert_eq!(played.objects, ["shop_db"]);
        }
    }
}

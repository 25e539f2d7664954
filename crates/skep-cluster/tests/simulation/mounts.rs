//! Each kind of mount keeps its data through generated histories. The ledger checks that after each command.

use crate::{
    check_histories,
    history::{Change, Command, DataCommand, Event, Fault, MountKind, SwarmCommand, choose_fault},
    random::Random,
    run, variable,
};

const KINDS: [MountKind; 4] =
    [MountKind::Named, MountKind::Anonymous, MountKind::Directory, MountKind::Replicated];

const CLUSTER: Command = Command::Up { managers: 1, workers: 2 };

const HISTORIES: u64 = 32;

/// Returns commands that end the task of the service.
fn pick_commands(random: &mut Random, kind: MountKind, version: usize) -> Vec<Command> {
    match random.below(8) {
        0 | 1 => vec![Command::Data(DataCommand::DeployWith(kind, version))],
        2 => vec![Command::Swarm(SwarmCommand::RestartServices)],
        3 => vec![Command::Swarm(SwarmCommand::RollBackServices)],
        4 => vec![Command::Node { machine: random.below(3), change: Change::Drain }],
        5 => vec![Command::Stop, Command::Start],
        6 => vec![Command::Upgrade("new")],
        _ => vec![Command::Data(DataCommand::Backup), Command::Data(DataCommand::Restore)],
    }
}

fn generate_history(kind: MountKind, seed: u64) -> Vec<Event> {
    let random = &mut Random::new(seed);
    let mut events = vec![CLUSTER.into(), Command::Data(DataCommand::DeployWith(kind, 0)).into()];
    for version in 1..=3 {
        for command in pick_commands(random, kind, version) {
            events.push(Event { command, fault: choose_fault(random) });
        }
    }
    events
}

#[test]
fn deployed_data_stays_with_its_service() {
    let seeds = 0..variable("SKEP_HISTORIES").unwrap_or(HISTORIES);
    check_histories(&Vec::from_iter(
        seeds.zip(KINDS.into_iter().cycle()).map(|(seed, kind)| generate_history(kind, seed)),
    ));
}

/// The copies of a volume with several replicas have diverged from the start, so that kind is left out.
#[test]
fn unprotected_data_is_kept_or_the_step_is_refused() {
    let mut histories = Vec::new();
    for kind in [MountKind::Named, MountKind::Anonymous, MountKind::Directory] {
        let start = [CLUSTER, Command::Data(DataCommand::DeployByDocker(kind))];
        let steps = [
            vec![
                Command::Data(DataCommand::DeployWith(kind, 1)),
                Command::Swarm(SwarmCommand::RollBackServices),
            ],
            vec![Command::Swarm(SwarmCommand::RestartServices)],
            Vec::from_iter((0..3).map(|machine| Command::Node { machine, change: Change::Drain })),
            vec![Command::Stop, Command::Start],
            vec![Command::Upgrade("new")],
        ];
        histories
            .extend(steps.map(|own| start.iter().cloned().chain(own).map(Event::from).collect()));
    }
    check_histories(&histories);
}

#[test]
fn a_disturbed_adoption_continues() {
    let start = [CLUSTER, Command::Data(DataCommand::DeployByDocker(MountKind::Anonymous))];
    let update = Command::Data(DataCommand::DeployWith(MountKind::Anonymous, 1));
    for fault in (1..150).step_by(11).flat_map(|at| [Fault::Kill(at), Fault::Miss(at)]) {
        let history = [
            &start.clone().map(Event::from)[..],
            &[update.clone().with(fault), update.clone().into()],
        ]
        .concat();
        let played = run(&history, false).unwrap_or_else(|error| panic!("{error}\n{history:?}"));
        assert!(played.errors.len() < 2, "{played:?}");
        assert!(played.volumes.iter().any(|one| one.ends_with(":shop_db.data")), "{played:?}");
    }
}

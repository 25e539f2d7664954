//! The shortest histories that have failed.

use std::time::Duration;

use skep_cluster::{machines::power::Power, plan::MachineAction};

use crate::{
    check_histories,
    history::{Change, Command, Damage, DataCommand, Edit, Fault, ImageCommand},
};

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
        // A machine that the plan removes is outside of the swarm, while others join.
        vec![
            Up { managers: 1, workers: 2 }.into(),
            Command::Dissolve.into(),
            Apply { managers: 1, workers: 1 }.into(),
        ],
        // A machine that the plan removes is off, while another one is created.
        vec![
            Up { managers: 1, workers: 1 }.into(),
            Command::Power { machine: 1, power: Power::Off, force: false }.into(),
            Apply { managers: 2, workers: 0 }.into(),
        ],
        // A machine has missed a CA certificate, which restarts its engine in the next `up`.
        vec![
            Up { managers: 1, workers: 1 }.into(),
            Command::Edit(Edit::Certificate(true)).with(Fault::Silence(1)),
            Up { managers: 1, workers: 1 }.into(),
        ],
        // An engine has its new certificate, but was not restarted.
        vec![
            Up { managers: 3, workers: 0 }.into(),
            Command::Deploy { replicas: 2 }.into(),
            Apply { managers: 2, workers: 0 }.into(),
            Command::Node { machine: 2, change: Change::Demote }.into(),
            Command::Roll(MachineAction::RenewCertificates { client: false }).with(Kill(15)),
        ],
        // The manager that is queried is demoted with the docker CLI, while the other one is drained for its removal.
        vec![
            Up { managers: 1, workers: 2 }.into(),
            Command::Deploy { replicas: 4 }.into(),
            Command::Node { machine: 2, change: Change::Promote }.into(),
            Remove { machine: 0, force: false }.with(Fault::Beside(
                Command::Docker { machine: 2, change: Change::Demote },
                Duration::from_millis(512),
            )),
        ],
        // A machine that runs has missed a CA certificate, and is started.
        vec![
            Up { managers: 2, workers: 0 }.into(),
            Command::Trust { drain: false }.with(Fault::Silence(0)),
            Command::Start.into(),
            Command::Power { machine: 0, power: Power::On, force: false }.into(),
        ],
        // Tasks that are still starting after a drain are not the replacements of restarted ones.
        vec![
            Up { managers: 3, workers: 0 }.into(),
            Command::Deploy { replicas: 4 }.into(),
            Command::Docker { machine: 3, change: Change::Drain }.into(),
            Command::Roll(MachineAction::Power(Power::Again)).into(),
        ],
        // The only manager that remains for a recovery was being demoted.
        vec![
            Up { managers: 3, workers: 1 }.into(),
            Remove { machine: 1, force: true }.into(),
            Command::Docker { machine: 4, change: Change::Demote }.into(),
            Remove { machine: 3, force: false }.into(),
            Remove { machine: 3, force: true }.into(),
        ],
        // A manager that a restoration has continued without still runs.
        vec![
            Up { managers: 2, workers: 1 }.into(),
            Command::Data(DataCommand::Backup).into(),
            Command::Data(DataCommand::Restore).with(Fault::Silence(1)),
        ],
        // The same while the restored swarm has no quorum.
        vec![
            Up { managers: 3, workers: 1 }.into(),
            Command::Data(DataCommand::Backup).into(),
            Command::Data(DataCommand::Restore).with(Fault::Silence(1)),
            Command::Roll(MachineAction::Power(Power::Again)).with(Cut(2)),
        ],
        // The same if only a recovery brings the quorum back.
        vec![
            Up { managers: 3, workers: 2 }.into(),
            Command::Data(DataCommand::Backup).into(),
            Command::Data(DataCommand::Restore).with(Fault::Silence(2)),
            Command::Docker { machine: 0, change: Change::Leave }.into(),
        ],
        // It starts again, and has the node ID with which another machine has restarted the swarm.
        vec![
            Up { managers: 1, workers: 2 }.into(),
            Command::Data(DataCommand::Backup).into(),
            Command::Data(DataCommand::Restore).with(Fault::Cut(0)),
        ],
        // Only the disk is left of a manager that a restoration has continued without.
        vec![
            Up { managers: 2, workers: 1 }.into(),
            Command::Data(DataCommand::Backup).into(),
            Command::Data(DataCommand::Restore).with(Prune(1)),
        ],
        // The same after an interrupted restoration, when `up` refuses to recreate it.
        vec![
            Up { managers: 2, workers: 1 }.into(),
            Command::Data(DataCommand::Create).into(),
            Command::Data(DataCommand::Backup).into(),
            Command::Data(DataCommand::Restore).with(Fault::Miss(79)),
            Command::Docker { machine: 0, change: Change::Demote }.with(Lose(1)),
            Command::Data(DataCommand::Move(1)).with(Prune(0)),
        ],
        // It is off, and the restored swarm loses its quorum permanently.
        vec![
            Up { managers: 3, workers: 2 }.into(),
            Command::Data(DataCommand::Backup).into(),
            Command::Data(DataCommand::Restore).with(Cut(2)),
            Command::Docker { machine: 0, change: Change::Leave }.into(),
        ],
        // A machine has initialized a swarm, which is not on record yet.
        vec![
            Command::Create.into(),
            Command::Init { machine: 2, force_new_cluster: false }.with(Kill(5)),
        ],
        // A new cluster is forced on a machine that has no state, while the manager is off.
        vec![
            Up { managers: 1, workers: 0 }.into(),
            Command::Create.with(Cut(0)),
            Command::Init { machine: 0, force_new_cluster: true }.into(),
        ],
        // The same on a manager that has left the swarm without skep.
        vec![
            Up { managers: 2, workers: 1 }.into(),
            Command::Docker { machine: 0, change: Change::Leave }.into(),
            Command::Init { machine: 0, force_new_cluster: true }.with(Cut(1)),
        ],
        // The machine that a plan removes has missed a CA certificate.
        vec![
            Up { managers: 1, workers: 1 }.into(),
            Command::Edit(Edit::Certificate(true))
                .with(Fault::Delay(4, Duration::from_millis(25_600))),
            Command::Swap { managers: 2, workers: 0 }.into(),
        ],
        // Without a swarm, a machine that is off starts before its removal.
        vec![
            Up { managers: 3, workers: 2 }.with(Kill(4)),
            Command::Power { machine: 4, power: Power::Cut, force: false }
                .with(Fault::Beside(Command::Create, Duration::from_millis(256))),
            Apply { managers: 1, workers: 1 }.into(),
        ],
        // A plan names the restart that an interrupted installation has left.
        vec![
            Command::Swap { managers: 2, workers: 0 }.into(),
            Command::Trust { drain: false }.with(Fault::Kill(14)),
            Command::Trust { drain: false }.into(),
        ],
        // A plan has the steps of the machines that change before a stopped one fails.
        vec![
            Up { managers: 1, workers: 2 }.into(),
            Stop.into(),
            Command::Roll(MachineAction::RenewCertificates { client: false }).into(),
        ],
    ];
    check_histories(&histories);
}

#[test]
fn a_plan_has_the_machines_that_change_while_another_fails() {
    let cluster = Command::Up { managers: 2, workers: 2 };
    let without_engine = |command| {
        let crash = Command::Damage { machine: 3, damage: Damage::CrashedEngine };
        vec![cluster.clone().into(), crash.into(), Command::Image(command).into()]
    };
    let without_ssh = |command: Command| {
        vec![
            cluster.clone().into(),
            Command::Deploy { replicas: 3 }.into(),
            Command::Upgrade("new").with(Fault::Kill(210)),
            command.into(),
        ]
    };
    check_histories(&[
        without_engine(ImageCommand::Load),
        without_engine(ImageCommand::Pull),
        without_engine(ImageCommand::Remove),
        without_engine(ImageCommand::Prune),
        without_ssh(Command::Trust { drain: false }),
        without_ssh(Command::Distrust),
    ]);
}

#[test]
fn a_pruned_machine_keeps_its_disk_wherever_its_recreation_is_killed() {
    let mut histories = Vec::new();
    for point in 10..25 {
        let smaller = [
            Command::Swap { managers: 1, workers: 0 },
            Command::Apply { managers: 1, workers: 1 },
            Command::Up { managers: 1, workers: 1 },
        ];
        for (pruned, command) in [0, 2, 2].into_iter().zip(smaller) {
            histories.push(vec![
                Command::Up { managers: 1, workers: 2 }.into(),
                Command::Leave { machine: 1, force: false }.with(Fault::Prune(pruned)),
                Command::Edit(Edit::Labels).with(Fault::Kill(point)),
                command.into(),
            ]);
        }
    }
    check_histories(&histories);
}

#[test]
fn a_restart_keeps_services_whichever_query_is_missed() {
    let history = |query| {
        vec![
            Command::Up { managers: 3, workers: 1 }.into(),
            Command::Deploy { replicas: 2 }.into(),
            Command::Recover.with(Fault::Cut(3)),
            Command::Roll(MachineAction::RenewCertificates { client: false })
                .with(Fault::Miss(query)),
        ]
    };
    check_histories(&Vec::from_iter((10..30).map(history)));
}

#[test]
fn a_recovery_continues_without_the_machine_that_it_had_chosen() {
    let restoration = |point| {
        vec![
            Command::Up { managers: 2, workers: 2 }.into(),
            Command::Data(DataCommand::Deploy(0)).into(),
            Command::Data(DataCommand::Backup).into(),
            Command::Remove { machine: 0, force: true }.into(),
            Command::Data(DataCommand::Restore).with(Fault::Kill(point)),
            Command::Remove { machine: 0, force: false }.into(),
        ]
    };
    let recovery = |point| {
        vec![
            Command::Up { managers: 2, workers: 2 }.into(),
            Command::Deploy { replicas: 2 }.into(),
            Command::Docker { machine: 1, change: Change::Leave }.into(),
            Command::Recover.with(Fault::Kill(point)),
            Command::Remove { machine: 0, force: true }.into(),
        ]
    };
    let restorations = (50..80).step_by(3).map(restoration);
    check_histories(&Vec::from_iter(restorations.chain((10..70).step_by(3).map(recovery))));
}

#[test]
fn a_stale_node_that_no_manager_could_list_is_announced() {
    check_histories(&[vec![
        Command::Up { managers: 3, workers: 0 }.into(),
        Command::Stop.into(),
        Command::Remove { machine: 1, force: true }.into(),
        Command::Edit(Edit::Certificate(true)).into(),
    ]]);
}

#[test]
fn seeds_that_have_failed_end_well() {
    let seeds = [921_653, 907_596, 908_479, 908_186].into_iter();
    let failures = Vec::from_iter(seeds.filter_map(|seed| crate::failure(seed, false)));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn one_up_undoes_a_drain_that_a_node_inherits_from_its_stale_entry() {
    let history = |steps| {
        vec![
            Command::Up { managers: 2, workers: 1 }.into(),
            Command::Node { machine: 2, change: Change::Drain }.into(),
            Command::Docker { machine: 2, change: Change::Leave }.into(),
            Command::Join { machine: 2, role: skep_model::Role::Worker }.with(Fault::Kill(steps)),
        ]
    };
    check_histories(&Vec::from_iter((1..30).map(history)));
}

//! Scripted histories in which every kind of operation succeeds.

use std::{collections::BTreeSet, time::Duration};

use skep_cluster::{machines::power::Power, plan::MachineAction};
use skep_model::Role;

use crate::{
    history::{
        Change, Command, Damage, DataCommand, Edit, Event, Fault, ImageCommand, MountKind,
        SnapshotCommand, SwarmCommand,
    },
    run,
};

/// The kinds that need real hosts, disks or a streamed response, each with the end-to-end test that covers it.
const NOT_SIMULATED: [(&str, &str); 18] = [
    ("RepairHost", "production::changes_of_an_admin_are_repaired"),
    ("RestoreData", "production::hosts_are_replaced"),
    ("RunBackup", "production::backups_survive_their_faults"),
    ("SetEnginePort", "production::strangers_reach_only_public_ports"),
    ("ConfigureOverlay", "production::virtual_hosts_encrypt_their_traffic"),
    ("UpdateRoutes", "production::the_page_is_followed_with_two_stores"),
    ("CopyBind", "production::faults_are_refused_or_survived"),
    ("InstallHealthCheck", "production::faults_are_refused_or_survived"),
    ("ReleaseServices", "developing::the_page_is_followed_on_containers"),
    ("AdoptHost", "hosts::a_host_is_taken_over_ssh_and_given_back"),
    ("ImportMachine", "iso::a_disk_of_docker_machines_is_taken_over"),
    ("CloneCluster", "copies::clones_are_isolated_on_qemu"),
    ("CopyImage", "images::machines_added_one_by_one_have_them"),
    ("BuildImages", "developing::the_page_is_followed_on_containers"),
    ("SendImage", "developing::the_page_is_followed_on_containers"),
    ("RestartService", "developing::the_page_is_followed_on_containers"),
    ("Remount", "developing::faults_cost_no_data"),
    ("CreateDirectory", "developing::faults_cost_no_data"),
];

/// The kinds that no plan lists, each with the one that always runs it for a deployed stack.
const PARTS: [(&str, &str); 3] = [
    ("ApplyStack", "DeployStack"),
    ("AwaitStack", "AwaitServices"),
    ("PruneStack", "AwaitServices"),
];

/// The kinds that have simulations of their own, each with its module.
const PLAYED_APART: [(&str, &str); 1] = [("ReplaceNodes", "losses")];

/// Returns the names of the variants of `Operation`, from its source.
fn list_kinds() -> BTreeSet<&'static str> {
    let (_, rest) = include_str!("../../src/operation.rs").split_once("enum Operation {").unwrap();
    let lines = rest.lines().take_while(|line| *line != "}");
    let lines = lines.filter_map(|line| line.strip_prefix("    "));
    let variants = lines.filter(|line| line.starts_with(char::is_uppercase));
    variants.filter_map(|line| line.split(|c: char| !c.is_alphanumeric()).next()).collect()
}

fn without_faults<const N: usize>(commands: [Command; N]) -> Vec<Event> {
    commands.map(Event::from).into()
}

/// Returns histories in which no command fails.
fn scripts() -> Vec<Vec<Event>> {
    use Command::{Deploy, Roll, Snapshot, Swarm, Up};
    let power = |machine, power| Command::Power { machine, power, force: true };
    vec![
        // Machines and nodes.
        without_faults([
            Up { managers: 1, workers: 1 },
            Command::Dissolve,
            Command::Init { machine: 0, force_new_cluster: false },
            Command::Join { machine: 1, role: Role::Worker },
            Command::Node { machine: 1, change: Change::Drain },
            Command::Leave { machine: 1, force: false },
            Command::Node { machine: 1, change: Change::Leave },
            Command::Join { machine: 1, role: Role::Worker },
            Command::Leave { machine: 1, force: false },
            Command::Edit(Edit::Nothing),
            power(1, Power::Off),
            power(1, Power::On),
            Command::Stop,
            Command::Start,
            Command::Create,
            Command::Remove { machine: 0, force: false },
            Command::Down,
        ]),
        // A node entry that outlives its machine.
        vec![
            Up { managers: 1, workers: 1 }.into(),
            Command::Remove { machine: 1, force: true }.with(Fault::Silence(0)),
            Command::Edit(Edit::Nothing).into(),
        ],
        // Rolling operations, with a service that has no task to spare.
        without_faults([
            Up { managers: 3, workers: 2 },
            Deploy { replicas: 2 },
            Roll(MachineAction::Power(Power::Again)),
            Roll(MachineAction::Provision),
            Roll(MachineAction::Upgrade),
            Command::Upgrade("new"),
            Roll(MachineAction::RenewCertificates { client: true }),
            Command::Trust { drain: true },
            Command::Distrust,
            Command::Edit(Edit::Certificate(true)),
            Command::Edit(Edit::Certificate(false)),
            Command::Edit(Edit::Engine),
            Command::Edit(Edit::Size),
            Swarm(SwarmCommand::RestartServices),
            Swarm(SwarmCommand::RollBackServices),
            Swarm(SwarmCommand::RemoveServices),
        ]),
        [crate::maintenance::lose_quorum(), vec![Command::Recover.into()]].concat(),
        // The other settings of a cluster file.
        without_faults([
            Up { managers: 1, workers: 1 },
            Command::Edit(Edit::Labels),
            Command::Edit(Edit::Script),
            Command::Edit(Edit::TaskHistory),
            Command::Edit(Edit::Registry(true)),
            Command::Edit(Edit::Registry(false)),
            Command::Edit(Edit::Firewall(true)),
            Command::Edit(Edit::Stack(true)),
            Command::Edit(Edit::Stack(false)),
            Command::Edit(Edit::Stack(true)),
            Swarm(SwarmCommand::RemoveStack),
            Command::Edit(Edit::Firewall(false)),
            Command::Image(ImageCommand::Pull),
            Command::Image(ImageCommand::Remove),
            Command::Image(ImageCommand::Load),
            Command::Image(ImageCommand::Prune),
            Command::Edit(Edit::Image),
        ]),
        // Data.
        without_faults([
            Up { managers: 1, workers: 1 },
            Command::Data(DataCommand::Deploy(0)),
            Command::Data(DataCommand::Copy(0)),
            Command::Data(DataCommand::Import(0)),
            Command::Data(DataCommand::Backup),
            Command::Data(DataCommand::Evacuate(1)),
            Command::Data(DataCommand::RestoreVolume),
            Command::Data(DataCommand::Prune),
            Command::Data(DataCommand::Restore),
        ]),
        without_faults([
            Up { managers: 1, workers: 0 },
            Command::Data(DataCommand::DeployByDocker(MountKind::Anonymous)),
            Command::Data(DataCommand::DeployWith(MountKind::Anonymous, 1)),
        ]),
        // The secrets of a swarm.
        without_faults([
            Up { managers: 1, workers: 0 },
            Swarm(SwarmCommand::RotateCa),
            Swarm(SwarmCommand::RotateJoinToken),
            Swarm(SwarmCommand::Autolock(true)),
            Swarm(SwarmCommand::RotateUnlockKey),
            power(0, Power::Cut),
            power(0, Power::On),
            Swarm(SwarmCommand::Unlock),
            Command::Start,
            Swarm(SwarmCommand::Autolock(false)),
        ]),
        // Virtual machines, and their repair.
        vec![
            Command::UseQemu.into(),
            Up { managers: 1, workers: 1 }.into(),
            Command::Damage { machine: 0, damage: Damage::WrongClock }.into(),
            Command::Damage { machine: 1, damage: Damage::CrashedEngine }.into(),
            Command::Edit(Edit::Nothing).into(),
            Command::Edit(Edit::Nothing).with(Fault::Pause(1, Duration::from_secs(70))),
            Command::Damage { machine: 1, damage: Damage::StuckNode(1) }.into(),
            Command::Edit(Edit::Nothing).into(),
            Snapshot(SnapshotCommand::Save).into(),
            Snapshot(SnapshotCommand::Restore).into(),
            Snapshot(SnapshotCommand::Remove).into(),
        ],
    ]
}

#[test]
fn every_kind_of_operation_occurs() {
    let (mut played, mut failures) = (BTreeSet::new(), Vec::new());
    for script in scripts() {
        match run(&script, false) {
            Ok(one) => {
                played.extend(one.operations);
                failures.extend(one.errors);
            }
            Err(failure) => failures.push(failure),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    let mut kinds = list_kinds();
    for (kind, test) in NOT_SIMULATED.into_iter().chain(PLAYED_APART) {
        assert!(kinds.remove(kind), "{kind}, which {test} covers, is not an operation");
    }
    let mut played: BTreeSet<_> = played.iter().map(String::as_str).collect();
    for (part, whole) in PARTS {
        played.extend(played.contains(whole).then_some(part));
    }
    let different: Vec<_> = kinds.symmetric_difference(&played).collect();
    assert!(different.is_empty(), "add these to a script, or update NOT_SIMULATED: {different:?}");
}

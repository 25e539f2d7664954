//! Histories of a cluster: commands of its user, faults of its host, and kills of skep.

use std::{fmt, time::Duration};

use skep_cluster::{machines::power::Power, plan::MachineAction};
use skep_model::Role;

use crate::random::Random;

pub(crate) const BROKEN_SYSTEM: &str = "broken";

/// A command of skep, or of the user without skep. Machines are numbered in the order of their names.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Command {
    Up {
        managers: usize,
        workers: usize,
    },
    /// `up` with a cluster file.
    Apply {
        managers: usize,
        workers: usize,
    },
    /// As [`Command::Apply`], with a file in which managers have the names of workers, and the reverse.
    Swap {
        managers: usize,
        workers: usize,
    },
    /// `up` with a file that lists the recorded nodes, and has one more setting.
    Edit(Edit),
    Down,
    /// `down --keep-machines`.
    Dissolve,
    Remove {
        machine: usize,
        force: bool,
    },
    Power {
        machine: usize,
        power: Power,
        force: bool,
    },
    /// An action on all machines, such as `machine restart`.
    Roll(MachineAction),
    /// `upgrade` to a guest system; [`BROKEN_SYSTEM`] has an engine that does not start.
    Upgrade(&'static str),
    /// `swarm recover`.
    Recover,
    Stop,
    Start,
    /// `machine create`, as scripts for docker-machine do.
    Create,
    /// `node promote`, `demote`, `drain`, and `rm` for [`Change::Leave`].
    Node {
        machine: usize,
        change: Change,
    },
    /// `swarm init`.
    Init {
        machine: usize,
        force_new_cluster: bool,
    },
    /// `swarm join`.
    Join {
        machine: usize,
        role: Role,
    },
    /// `swarm leave`.
    Leave {
        machine: usize,
        force: bool,
    },
    /// `cert install`.
    Trust {
        drain: bool,
    },
    /// `cert rm`.
    Distrust,
    Swarm(SwarmCommand),
    Image(ImageCommand),
    Snapshot(SnapshotCommand),
    Data(DataCommand),
    /// A command of the docker CLI, without skep.
    Docker {
        machine: usize,
        change: Change,
    },
    /// `docker service create`, and the time until its tasks run.
    Deploy {
        replicas: usize,
    },
    /// Something goes wrong in a machine, and stays so.
    Damage {
        machine: usize,
        damage: Damage,
    },
    /// The cluster is created with virtual machines, not with containers.
    UseQemu,
}

/// Changes of a node.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Change {
    Promote,
    Demote,
    Drain,
    Leave,
}

/// Settings of a cluster file. Those of nodes are for all of them.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Edit {
    Nothing,
    Labels,
    Engine,
    Script,
    Size,
    TaskHistory,
    Image,
    Certificate(bool),
    Firewall(bool),
    Registry(bool),
    Stack(bool),
}

/// Commands that change a swarm through any manager.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum SwarmCommand {
    Autolock(bool),
    RotateCa,
    RotateJoinToken,
    RotateUnlockKey,
    /// Unlocks the first machine.
    Unlock,
    RemoveServices,
    RestartServices,
    RollBackServices,
    RemoveStack,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum ImageCommand {
    Load,
    Pull,
    Remove,
    Prune,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum SnapshotCommand {
    Save,
    Restore,
    Remove,
}

/// Commands about the volume of the only service that has one.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum DataCommand {
    /// `up` with a stack that has this service, in some version.
    Deploy(usize),
    /// `docker service create` with a long restart delay, and without a pin.
    Create,
    /// `up` with a stack whose service has this mount, in some version.
    DeployWith(MountKind, usize),
    /// `docker stack deploy` of version 0 of that stack, which protects nothing.
    DeployByDocker(MountKind),
    /// `docker secret create`.
    CreateSecret(usize),
    /// `volume move` to a machine.
    Move(usize),
    /// `node drain --move-volumes`, without the drain.
    Evacuate(usize),
    /// `volume copy` to another name on a machine.
    Copy(usize),
    /// `volume import` under that name.
    Import(usize),
    /// `volume rm` of all volumes that no service names.
    Prune,
    /// `swarm backup --volumes`.
    Backup,
    /// `swarm restore --force` of the last backup.
    Restore,
    /// `backup restore --volume`.
    RestoreVolume,
}

/// Where a service has its data.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum MountKind {
    Named,
    Anonymous,
    Directory,
    /// A named volume of two replicas.
    Replicated,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Damage {
    CrashedEngine,
    WrongClock,
    /// A manager's node cannot start until it has left its swarm.
    BrokenLog,
    /// Its node is connected, but listed as down until its engine has started so many times.
    StuckNode(usize),
    /// Its node is down, because it cannot reach the managers.
    CutOff(bool),
    /// Its node keeps a manager's certificate after a demotion.
    StaleCertificate(bool),
}

/// A fault before or during a command.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Fault {
    /// skep is killed after some steps of its future.
    Kill(usize),
    /// Ctrl-C after some time.
    Interrupt(Duration),
    /// A machine was deleted outside of skep.
    Lose(usize),
    /// A machine was deleted outside of skep, without its disk.
    Prune(usize),
    /// A machine was switched off outside of skep.
    Cut(usize),
    /// A machine does not respond while the command runs.
    Silence(usize),
    /// A machine does not respond for some time.
    Pause(usize, Duration),
    /// An engine executes requests, but responds late while the command runs.
    Delay(usize, Duration),
    /// An engine does not answer one query, after so many others.
    Miss(usize),
    /// The disk of a machine is full while the command runs.
    Full(usize),
    /// The tasks of a machine have just failed, so their successors are in their restart delay.
    Crash(usize),
    /// Another command holds the quorum's lock.
    LockQuorum,
    /// A second command begins after some time.
    Beside(Command, Duration),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Event {
    pub(crate) command: Command,
    pub(crate) fault: Option<Fault>,
}

impl Command {
    pub(crate) fn with(self, fault: Fault) -> Event {
        Event { command: self, fault: Some(fault) }
    }
}

impl Event {
    /// Returns its command, and the one beside it.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &Command> {
        let second = match &self.fault {
            Some(Fault::Beside(second, _)) => Some(second),
            _ => None,
        };
        [&self.command].into_iter().chain(second)
    }
}

impl From<Command> for Event {
    fn from(command: Command) -> Self {
        Self { command, fault: None }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.command)?;
        self.fault.iter().try_for_each(|fault| write!(f, " with {fault:?}"))
    }
}

/// Generates a random history. Some begin with a cluster that runs a service.
pub(crate) fn history(random: &mut Random) -> Vec<Event> {
    let mut events = Vec::new();
    if random.one_in(3) {
        events.push(Command::Up { managers: 1 + random.below(3), workers: random.below(3) }.into());
        events.push(Command::Deploy { replicas: 2 + random.below(3) }.into());
    }
    for _ in 0..=random.below(5) {
        events.push(Event { command: command(random), fault: choose_fault(random) });
    }
    events
}

/// Generates a random history of a cluster with data.
pub(crate) fn history_with_data(random: &mut Random) -> Vec<Event> {
    let service = if random.one_in(4) { DataCommand::Create } else { DataCommand::Deploy(0) };
    let cluster = Command::Up { managers: random.pick([1, 1, 2, 3]), workers: 1 + random.below(2) };
    let mut events = vec![cluster.into(), Command::Data(service).into()];
    events.extend(random.one_in(2).then(|| Command::Data(DataCommand::Backup).into()));
    for number in 0..=random.below(5) {
        let (machine, command) = (random.below(5), data_command(random, service, number));
        let fault = match random.below(8) {
            0 | 1 => Some(Fault::Miss(random.below(120))),
            2 => Some(random.pick([Fault::Full(machine), Fault::Crash(machine)])),
            3 => Some(Fault::Kill(1 + random.below(120))),
            _ => choose_fault(random),
        };
        events.push(Event { command, fault });
    }
    events
}

fn data_command(random: &mut Random, service: DataCommand, number: usize) -> Command {
    let machine = random.below(5);
    Command::Data(match random.below(16) {
        0..3 => DataCommand::Move(machine),
        3 => DataCommand::Evacuate(machine),
        4 if service != DataCommand::Create => DataCommand::Deploy(number),
        5 => DataCommand::CreateSecret(number),
        6 => random.pick([DataCommand::Copy(machine), DataCommand::Prune]),
        7 => DataCommand::Backup,
        8 | 9 => DataCommand::Restore,
        10 => return Command::Docker { machine: 0, change: Change::Leave },
        11 => return Command::Recover,
        12 => return Command::Upgrade("new"),
        _ => return command(random),
    })
}

fn command(random: &mut Random) -> Command {
    let (managers, workers) = (1 + random.below(3), random.below(3));
    let (machine, force) = (random.below(5), random.one_in(4));
    let change = random.pick([Change::Promote, Change::Demote, Change::Drain, Change::Leave]);
    match random.below(29) {
        0..4 => Command::Up { managers, workers },
        4..6 => Command::Apply { managers, workers },
        6 => Command::Down,
        7 | 8 => Command::Remove { machine, force },
        9 => Command::Stop,
        10 => Command::Start,
        11 => Command::Create,
        12 | 13 => Command::Docker { machine, change },
        14 | 15 => Command::Node { machine, change },
        16 => Command::Swap { managers, workers },
        17 => {
            let power = random.pick([Power::On, Power::Off, Power::Cut, Power::Again]);
            Command::Power { machine, power, force }
        }
        18 => Command::Init { machine, force_new_cluster: force },
        19 => Command::Join { machine, role: random.pick([Role::Manager, Role::Worker]) },
        20 => Command::Leave { machine, force },
        21 => Command::Dissolve,
        22 | 23 => Command::Roll(random.pick([
            MachineAction::Power(Power::Again),
            MachineAction::Provision,
            MachineAction::Upgrade,
            MachineAction::RenewCertificates { client: false },
        ])),
        24 => random.pick([Command::Trust { drain: false }, Command::Distrust]),
        25 | 26 => Command::Upgrade("new"),
        27 => Command::Recover,
        _ => Command::Edit(random.pick([Edit::Labels, Edit::Engine, Edit::Certificate(true)])),
    }
}

pub(crate) fn choose_fault(random: &mut Random) -> Option<Fault> {
    let most = if random.one_in(3) { 20 } else { 300 };
    Some(match random.below(14) {
        0..3 => Fault::Kill(1 + random.below(most)),
        3 => Fault::Interrupt(Duration::from_millis(random.below(20_000) as u64)),
        4 if random.one_in(2) => Fault::Prune(random.below(5)),
        4 => Fault::Lose(random.below(5)),
        5 => Fault::Cut(random.below(5)),
        6 => Fault::Silence(random.below(5)),
        7 => Fault::Delay(random.below(5), Duration::from_millis(100 << random.below(10))),
        8 => Fault::Beside(command(random), Duration::from_millis(1 << random.below(13))),
        9 => Fault::Miss(random.below(most)),
        _ => return None,
    })
}

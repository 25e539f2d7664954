//! Operations: everything that skep does to a cluster or a swarm, as data.
//!
//! A plan is a list of phases, and a phase is a list of operations with their order. An operation states a goal, and
//! skips what is so already. So a plan can run again after an interruption.

mod backups;
mod description;
mod goal;
mod network;
mod options;
mod recovery;
mod service_change;
mod step;

use std::{
    collections::BTreeMap,
    panic::{RefUnwindSafe, UnwindSafe},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use secrecy::SecretString;
use serde_json::{Map, Value};
use skep_access::store::network::{NetworkSettings, PrivateAddresses};
use skep_data::volumes::{Adoption, Volume, VolumeMove, VolumePlace};
use skep_deploy::{
    deployment::{BindCopy, Deployment, ImageBuilds, Preparations, Supplies, VolumePin},
    images::{ImageCopy, ImageSource, ImageTransfer},
    rollout::{DeployPhase, Rollout, ServiceRestart},
};
use skep_lifecycle::machines::drift::HostRepair;
use skep_lifecycle::{
    import::machine::ImportedMachine,
    machines::{NewMachine, switch::Power, switch_all::StandbyMode},
    network::firewall::FirewallUpdate,
    restarts::{RestartOptions, StoppedTasks},
    snapshots::clones::CloneOptions,
    upgrade::NodeUpgrade,
};
use skep_machine::DriverKind;
use skep_model::{ClusterName, MachineName, MachineState, Mount, Role, Size};
use skep_pki::{CaCertificate, Registry};
use skep_recovery::{
    backup::{Backup, BackupRequest, DataRestoration, VolumeRestoration},
    replacement::{Replacement, Stage},
    swarm::Recovery,
};
use skep_service::api::Id;
use skep_swarm::{CaRotation, InitOptions, Node, NodeId, NodeUpdate, Swarm, SwarmUpdate};

pub(crate) use self::{
    description::{Locks, Risk},
    goal::Goal,
    recovery::list_recovery_phases,
    service_change::ServiceAction,
    step::{NEEDS_HOST, RELEASES_HOST},
};
pub use self::{
    options::{Assembly, JoinRequest},
    service_change::ServiceChange,
    step::{Cost, Step},
};
use crate::{images::registry::RegistryRequest, state::Script};

/// One thing that the executor does. Where a field is called `machines` and is empty, it means all.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Operation {
    /// Creates a machine outside of any swarm, with the images that the cluster's services use.
    CreateMachine(Box<NewMachine>),
    /// Makes an existing host a machine of the cluster.
    AdoptHost(Box<NewMachine>),
    ImportMachine(Arc<ImportedMachine>),
    /// With `is_last`, no node remains for its tasks.
    Power {
        machine: MachineName,
        power: Power,
        from: MachineState,
        is_last: bool,
    },
    /// Waits until the tasks that stopped with their machines run again.
    AwaitTasks(StoppedTasks),
    /// Waits for a machine that accepts no login, but whose node is ready.
    AwaitLogin {
        machine: MachineName,
    },
    /// Restarts an engine that does not respond, or its machine.
    Revive {
        machine: MachineName,
    },
    /// Restarts the engine of a node that is connected to its swarm, and still listed as down.
    ReconnectNode {
        machine: MachineName,
    },
    Provision {
        machine: MachineName,
    },
    UpgradeEngine {
        machine: MachineName,
    },
    /// Builds or downloads the guest system with an engine, or with the default one.
    PrepareGuestSystem(Option<skep_model::EngineVersion>),
    /// Waits until the swarm can spare a node, and marks its machine. The next three operations continue with it.
    BeginUpgrade(Box<NodeUpgrade>),
    DrainForUpgrade {
        machine: MachineName,
    },
    /// Replaces a machine's guest system or packages, and restores them if that fails.
    ReplaceSystem {
        machine: MachineName,
    },
    /// Completes the upgrade of a machine: its tasks return. Its steps describe the whole upgrade.
    UpgradeNode(Box<NodeUpgrade>),
    /// Gives services their own placement again, which an unfinished upgrade has limited.
    ReleaseServices {
        names: Vec<String>,
    },
    /// `keys` are those of `settings` that change.
    ConfigureEngine {
        machine: MachineName,
        settings: Map<String, Value>,
        keys: Vec<String>,
    },
    /// Replaces a lost certificate authority, and with `client` the store's client certificate.
    RenewStoreCertificates {
        client: bool,
    },
    /// Renews the certificates of an engine: if they are due, or with `is_forced` in any case.
    RenewCertificates {
        machine: MachineName,
        is_forced: bool,
    },
    RunScript {
        machine: MachineName,
        script: Script,
        text: Vec<u8>,
    },
    Resize {
        machine: MachineName,
        from: Size,
        to: Size,
        driver: Option<DriverKind>,
    },
    /// Restarts a machine with these directories of this host.
    Remount {
        machine: MachineName,
        mounts: Vec<Mount>,
    },
    SetClock {
        machine: MachineName,
    },
    /// With `is_forced`, machines that cannot be removed are still deleted from the store.
    RemoveMachines {
        names: Vec<MachineName>,
        is_last: bool,
        is_forced: bool,
    },

    /// Records the settings of the hosts' network, and the private addresses of the hosts that are not nodes yet.
    #[non_exhaustive]
    ConfigureNetwork {
        settings: NetworkSettings,
        /// Whether no file has asked for the encryption. The plan may have had no login to find its obstacles.
        encrypts_by_default: bool,
        /// Whether a running cluster only gets the firewall because that is the default.
        is_upkeep: bool,
        addresses: PrivateAddresses,
        /// The hosts that are about to join.
        newcomers: Vec<MachineName>,
    },
    UpdateFirewall(Box<FirewallUpdate>),
    /// Gives the engine of an existing host its TLS port, or removes it.
    #[non_exhaustive]
    SetEnginePort {
        machine: MachineName,
        is_open: bool,
    },
    /// Undoes a change that others have made to what is skep's own on an existing host.
    RepairHost(HostRepair),
    /// Tests the overlay traffic between existing hosts, perhaps in a new ingress network.
    #[non_exhaustive]
    ConfigureOverlay {
        replaces_ingress: bool,
    },

    /// Creates and starts machines, and joins each to the swarm as soon as it can.
    Assemble(Box<Assembly>),
    StartCluster {
        states: Vec<(MachineName, MachineState)>,
    },
    StopCluster {
        how: StandbyMode,
        states: Vec<(MachineName, MachineState)>,
    },
    RemoveCluster {
        names: Vec<MachineName>,
    },

    InitSwarm {
        machine: MachineName,
        options: Box<InitOptions>,
    },
    JoinSwarm {
        machine: MachineName,
        request: JoinRequest,
    },
    LeaveSwarm {
        machine: MachineName,
    },
    /// Makes all machines leave the swarm.
    DissolveSwarm,
    /// Unlocks nodes together, because each waits for the quorum. A node without a machine has no name.
    UnlockNodes {
        nodes: Vec<(Option<String>, Swarm)>,
        key: SecretString,
    },
    /// `changes` are the names and new values of the settings that are shown.
    UpdateSwarm {
        update: SwarmUpdate,
        changes: Vec<(&'static str, String)>,
    },
    RotateCa(CaRotation),
    RotateJoinToken(Role),
    RotateUnlockKey,
    /// The nodes of `batch` are updated in the same command, and are guarded and prepared with this one.
    UpdateNode {
        node: Box<Node>,
        update: NodeUpdate,
        batch: Vec<NodeId>,
        machine: Option<MachineName>,
    },
    /// Updates the node of a machine, which need not exist when this is planned.
    UpdateMachineNode {
        machine: MachineName,
        update: NodeUpdate,
    },
    RemoveNode(Box<Node>),
    /// Removes the entries of a machine's former nodes.
    RemoveStaleNodes {
        machine: MachineName,
    },

    BackUpSwarm {
        manager: MachineName,
        request: Box<BackupRequest>,
    },
    /// Runs the job of the off-site backups, and waits for it.
    #[doc(hidden)]
    RunBackup {
        takes_over: bool,
    },
    /// Replaces one volume by that of an off-site backup.
    #[doc(hidden)]
    RestoreVolume(Arc<VolumeRestoration>),
    /// Replaces the volumes of a cluster file's stacks by those of an off-site backup, or then `loads_dumps`.
    #[doc(hidden)]
    RestoreData {
        restoration: Arc<DataRestoration>,
        loads_dumps: bool,
    },
    /// Only shows what a recovery has found, and what it keeps or loses.
    ExplainRecovery(Arc<Recovery>),
    /// Unpacks the volumes of a backup, and records what another run needs to continue.
    BeginRecovery(Arc<Recovery>),
    /// Saves a manager's files on its own disk.
    SaveSwarmState {
        machine: MachineName,
    },
    /// Makes a machine leave its swarm, even if that costs the quorum.
    ResetNode {
        machine: MachineName,
    },
    /// Replaces volumes by the unpacked ones. `machines` has the one for each node of the backup.
    RestoreVolumes {
        backup: Arc<Backup>,
        machines: BTreeMap<String, MachineName>,
    },
    RestartSwarm(Arc<Recovery>),
    /// Joins a machine with the settings of its former node.
    RejoinNode {
        machine: MachineName,
        role: Role,
        manager: MachineName,
    },
    /// Waits for the nodes, and removes the former ones.
    FinishRecovery(Arc<Recovery>),
    /// Gives the machines the images and bound files of a backup's services.
    #[doc(hidden)]
    SupplyMachines(Arc<Supplies>),
    /// Loads the dumps of a backup, and waits for its services. If a dump fails, the swarm before the `recovery` returns.
    #[doc(hidden)]
    ResumeServices {
        backup: Arc<Backup>,
        recovery: Arc<Recovery>,
    },

    /// One stage of the replacement of nodes.
    #[doc(hidden)]
    ReplaceNodes {
        replacement: Arc<Replacement>,
        stage: Stage,
    },

    /// With a `registry`, engines trust the certificates only for it. With `drain`, tasks move before a restart.
    InstallCertificates {
        machines: Vec<String>,
        certificates: Vec<CaCertificate>,
        registry: Option<Registry>,
        drain: bool,
    },
    RemoveCertificates {
        machines: Vec<String>,
        selectors: Vec<String>,
        registry: Option<Registry>,
        drain: bool,
    },

    CreateRegistry(RegistryRequest),
    RemoveRegistry,
    LoadImages {
        machines: Vec<String>,
        sources: Vec<ImageSource>,
    },
    /// Loads the images that a cluster file names. `steps` say which machines lack which.
    LoadNamedImages {
        machines: Vec<String>,
        names: Vec<String>,
        steps: Vec<Step>,
    },
    /// Copies an image between machines. If that `is_optional`, a failure is a warning.
    CopyImage {
        image: String,
        from: MachineName,
        to: Vec<MachineName>,
        is_optional: bool,
    },
    PullImage {
        machines: Vec<String>,
        image: String,
        credentials: SecretString,
    },
    RemoveImage {
        machines: Vec<String>,
        image: String,
    },
    PruneImages {
        machines: Vec<String>,
        all: bool,
    },

    BuildImages(Box<ImageBuilds>),
    SendImage(Box<ImageTransfer>),

    /// Gives the anonymous volumes of a running task names.
    AdoptVolumes(Box<Adoption>),
    PinVolumes(Box<VolumePin>),
    MoveVolumes(VolumeMove),
    CopyVolume {
        from: VolumePlace,
        to: VolumePlace,
    },
    ImportVolume {
        archive: PathBuf,
        to: VolumePlace,
    },
    RemoveVolume(Box<Volume>),
    /// Creates a directory of this host that a service binds.
    CreateDirectory(PathBuf),
    /// Copies files that a service binds to nodes without a mount.
    CopyBind(Box<BindCopy>),
    /// Gives nodes the program that runs the automatic health check, the scheduler and the backups.
    InstallHealthCheck(skep_deploy::node_program::ProgramInstall),
    /// Gives the proxy the host names of the services, and waits for their certificates.
    UpdateRoutes(Box<skep_deploy::proxy::RouteUpdate>),

    /// Creates and updates the objects of a stack.
    ApplyStack(Arc<Rollout>),
    AwaitStack(Arc<Rollout>),
    PruneStack(Arc<Rollout>),
    RestartService(Box<ServiceRestart>),
    /// Observes the swarm, and runs the stack's [phases](DeployPhase) up to `ApplyStack`. `changes` describe those of
    /// its objects.
    DeployStack {
        deployment: Box<Deployment>,
        changes: Vec<String>,
    },
    RemoveStack {
        stack: String,
    },
    /// Removes all objects of stacks, and continues after an error. Waits for their tasks up to `wait`.
    RemoveStacks {
        stacks: Vec<String>,
        wait: Option<Duration>,
    },
    /// Creates, updates or rolls back one service, and does not wait for it.
    ChangeService(Box<ServiceChange>),
    AwaitRollback {
        services: Vec<Id>,
        is_quiet: bool,
    },
    RemoveService {
        id: Id,
        name: String,
    },
    /// Runs `AwaitStack` and `PruneStack` for all deployed stacks at once, because they may need each other. If one does not
    /// converge, or with `is_last`, also waits for the services of `stacks` and those that were `healthy` before.
    AwaitServices {
        stacks: Vec<String>,
        healthy: Vec<Id>,
        is_last: bool,
    },

    /// `now` is the time since 1970.
    SaveSnapshot {
        name: String,
        now: Duration,
    },
    RestoreSnapshot {
        name: String,
        running_too: bool,
        now: Duration,
    },
    RemoveSnapshot {
        name: String,
    },
    /// Clones a snapshot, or the current state.
    CloneCluster {
        snapshot: Option<String>,
        names: Vec<ClusterName>,
        options: CloneOptions,
        now: Duration,
    },
}

// Plans contain operations, and were unwind safe without them. Nothing changes an operation.
impl UnwindSafe for Operation {}
impl RefUnwindSafe for Operation {}

impl Operation {
    pub(crate) fn copy_image(ImageCopy { image, from, to }: ImageCopy, is_optional: bool) -> Self {
        Self::CopyImage { image, from, to, is_optional }
    }

    /// Returns the operations that a stack needs before its objects change.
    pub fn of_preparations(needs: &Preparations) -> Vec<Self> {
        let copies = needs.copies.iter().map(|copy| Self::CopyBind(Box::new(copy.clone())));
        let check = needs.health_check.clone().map(Self::InstallHealthCheck);
        // These restart tasks, so they follow the builds and transfers, which may fail.
        let adoptions = needs.adoptions.iter().map(|one| Self::AdoptVolumes(one.clone().into()));
        let phases = needs.list_phases().into_iter().map(Self::from);
        phases.chain(copies).chain(adoptions).chain(check).collect()
    }

    /// Returns whether only another release of skep causes it.
    #[doc(hidden)]
    pub fn is_upkeep(&self) -> bool {
        match self {
            Self::InstallHealthCheck(install) => install.is_upkeep(),
            Self::PinVolumes(pin) => pin.is_upkeep,
            Self::ConfigureNetwork { is_upkeep, .. } => *is_upkeep,
            Self::UpdateFirewall(update) => update.plan.as_ref().is_some_and(|plan| plan.is_upkeep),
            _ => false,
        }
    }

    /// Returns its steps, such as `~ stop worker1`, each with its consequence, if any. An operation that only waits, or
    /// whose goal was reached when it was planned, has none.
    pub fn steps(&self) -> Vec<(String, &'static str)> {
        self.describe().steps
    }

    /// Returns the machines that it changes, as far as they are known before it runs.
    pub fn machines(&self) -> Vec<MachineName> {
        self.describe().machines
    }
}

impl From<DeployPhase> for Operation {
    fn from(phase: DeployPhase) -> Self {
        match phase {
            DeployPhase::Build(builds) => Self::BuildImages(builds),
            DeployPhase::Send(transfer) => Self::SendImage(transfer),
            DeployPhase::Pin(pin) => Self::PinVolumes(pin),
            DeployPhase::CreateDirectory(path) => Self::CreateDirectory(path),
            DeployPhase::Apply(rollout) => Self::ApplyStack(rollout),
            DeployPhase::Wait(rollout) => Self::AwaitStack(rollout),
            DeployPhase::Prune(rollout) => Self::PruneStack(rollout),
            DeployPhase::Restart(restart) => Self::RestartService(restart),
        }
    }
}

/// Operations that end before the next phase begins.
#[derive(Debug, Clone)]
pub(crate) struct Phase {
    pub(crate) order: Order,
    pub(crate) operations: Vec<Operation>,
}

/// The order of a phase's operations.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Order {
    /// One after the other, until one fails.
    Sequence,
    /// All at once. Each is for one machine.
    Parallel,
    /// In the waves of [`restarts`](crate::restarts), which keep the quorum and the services. Each is for one machine.
    Rolling(RestartOptions),
}

impl Phase {
    pub(crate) fn new(order: Order, operations: impl IntoIterator<Item = Operation>) -> Self {
        Self { order, operations: Vec::from_iter(operations) }
    }

    pub(crate) fn of_deployment(phases: impl IntoIterator<Item = DeployPhase>) -> Self {
        Self::new(Order::Sequence, phases.into_iter().map(Operation::from))
    }
}

impl From<Operation> for Phase {
    fn from(operation: Operation) -> Self {
        Self::new(Order::Sequence, [operation])
    }
}

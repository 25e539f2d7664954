//! Marks of interrupted commands, for what cannot be observed afterwards. Each mark is a file that is written before
//! the change it stands for, and deleted after it.
//!
//! | mark | meaning | used by |
//! |---|---|---|
//! | [`addresses`] | the addresses of a node that leaves to join again | `recovery::addresses` |
//! | `certificate_orders` | the certificates that this store has had Let's Encrypt issue; it stays | `proxy::rate_limit` |
//! | [`clone`] | a clone has not run yet, so its schedules are not suspended | `machines::clone_secrets` |
//! | [`command`] | an `up` or `down` was not completed | `recovery::unfinished` |
//! | [`creation`] | a machine is being created individually | `machines::create` |
//! | [`defaults`] | the cluster has defaults that earlier releases would undo, so they refuse it; it stays | `earlier_releases` |
//! | [`drained`] | the node is drained for a restart, with its previous availability | `restarts::drained` |
//! | [`engine`] | the engine that a machine gets instead of the default; it stays | `machines::engine_versions` |
//! | [`foreign_login`] | the host's login is still that of the colleague who has added it | `machines::attach` |
//! | [`gone`] | the swarm has continued without this manager | `recovery::gone` |
//! | [`isolation`] | the swarm is a restored copy whose containers must not reach the world; it stays | `network::isolation` |
//! | [`issuer`] | the store whose CA a host's engine trusts; it stays | `machines::adopt` |
//! | [`last_backup`] | the file and time of the newest backup; it stays | `backup` |
//! | [`leaks`] | what running stacks leak to existing hosts; it stays | `deployment::leaks` |
//! | [`origin`] | the cluster file that was last applied; it stays | `spec::file::origin` |
//! | [`protection`] | deletions need the cluster's name; it stays | `spec::protection` |
//! | [`recovery`] | the nodes may have left, and the swarm's state is in the attachment or a backup | `recovery::swarm` |
//! | [`registry`] | the registry is being created or removed | `images::registry` |
//! | `replacement` | machines are being replaced, with the place and the source of each volume | `recovery::replacement` |
//! | [`restore`] | a backup is being restored, with the earlier data of its volumes | `backup::restore_mark` |
//! | [`restoration`] | the cluster was restored and has not run since | `snapshots` |
//! | `sources` | the project, the commit and the person that each stack is from; it stays | `ownership` |
//! | [`upgrade`] | the machine may be off or have its new system, and services may be held | `upgrade::node` |
//!
//! A [shared](crate::team) cluster has most of them on its hosts, too.
//!
//! What drivers create and remove is in the journal instead: see [`journal`](super::journal).

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    marker::PhantomData,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use skep_model::{ClusterName, EngineVersion, MachineName, Role};
use skep_store::{
    StoreError,
    layout::{ClusterLayout, MachineLayout},
    read_json, write_json,
};
use skep_swarm::{Availability, NodeId};

use crate::{ClusterError, ClusterRecord, Home, error::RecoveryError};

/// The newest schema of the files.
const SCHEMA: u64 = 1;

/// A file with or without a value.
#[derive(Debug, Clone)]
pub struct Mark<T = Nothing> {
    path: PathBuf,
    value: PhantomData<T>,
}

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    schema: u64,
    #[serde(flatten)]
    value: T,
}

impl<T> Mark<T> {
    pub(crate) fn at(path: PathBuf) -> Self {
        Self { path, value: PhantomData }
    }

    fn in_cluster(home: &Home, cluster: &ClusterName, file: &str) -> Self {
        Self::at(home.layout().cluster(cluster).directory().join(file))
    }

    #[doc(hidden)]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether its file exists.
    pub fn is_set(&self) -> bool {
        self.path.exists()
    }

    /// Returns the path of an archive that is written before the mark.
    pub fn attachment(&self) -> PathBuf {
        self.path.with_extension("tar.gz")
    }

    /// Removes the mark, and the file that belongs to it.
    pub fn clear_with_attachment(&self) -> Result<(), StoreError> {
        self.clear()?;
        skep_store::file::remove(&self.attachment())
    }

    /// Removes the mark, if it is set.
    pub fn clear(&self) -> Result<(), StoreError> {
        skep_store::file::remove(&self.path)
    }
}

impl<T: Serialize + DeserializeOwned> Mark<T> {
    /// Writes the mark atomically.
    pub fn set(&self, value: T) -> Result<(), StoreError> {
        write_json(&self.path, &Stored { schema: SCHEMA, value })
    }

    pub(crate) fn set_or_clear(&self, value: Option<T>) -> Result<(), StoreError> {
        value.map_or_else(|| self.clear(), |value| self.set(value))
    }

    /// Returns the value, if the mark is set.
    pub fn get(&self) -> Result<Option<T>, StoreError> {
        Ok(read_json::<Stored<T>>(&self.path, SCHEMA)?.map(|stored| stored.value))
    }
}

/// The value of a mark without one.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Nothing {}

/// The certificates of the last week.
#[doc(hidden)]
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CertificateOrders {
    /// The times of the orders for each host name, in seconds since 1970.
    pub times: BTreeMap<String, Vec<u64>>,
}

/// Returns the mark with the orders of all clusters of a store.
#[doc(hidden)]
pub fn certificate_orders(home: &Home) -> Mark<CertificateOrders> {
    Mark::at(home.layout().root().join("certificate-orders.json"))
}

/// Returns the mark of a shared cluster whose defaults an earlier release would undo.
pub fn defaults(home: &Home, cluster: &ClusterName) -> Mark {
    Mark::in_cluster(home, cluster, "defaults.json")
}

/// What running stacks leak.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Leaks {
    /// A sentence for each leak of a stack. None has a secret value.
    pub stacks: BTreeMap<String, Vec<String>>,
}

/// Returns the mark with the leaks that deployments have found in unchanged stacks.
pub fn leaks(home: &Home, cluster: &ClusterName) -> Mark<Leaks> {
    Mark::in_cluster(home, cluster, "leaks.json")
}

/// The kind of a command for a whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    Up,
    Down,
}

/// A command for a whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    #[serde(rename = "command")]
    pub verb: Verb,
    /// The number of machines that a `down` removes.
    #[serde(default)]
    pub machines: usize,
    /// Whether an interrupted `down` has removed the swarm with its managers' disks, so that the next
    /// `up` creates another one.
    #[serde(default)]
    pub lost_swarm: bool,
}

/// A node that is drained for a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drained {
    /// Its previous availability.
    pub availability: Availability,
}

/// Returns the mark of a command that changes a whole cluster, from the cluster's directory.
pub fn command(directory: &Path) -> Mark<Command> {
    Mark::at(ClusterLayout::at(directory).unfinished())
}

/// Returns the mark of an individual machine's creation. It is set before the record names the machine.
pub fn creation(home: &Home, cluster: &ClusterName, machine: &MachineName) -> Mark {
    Mark::at(home.layout().cluster(cluster).making(machine))
}

/// The mark of where a cluster's stacks are from. It is named like the mark of a stack, because releases that do not know it
/// then still share the cluster.
#[doc(hidden)]
pub fn sources<T>(home: &Home, cluster: &ClusterName) -> Mark<T> {
    Mark::in_cluster(home, cluster, "stack-skep.sources.json")
}

/// The place and the time of a backup.
#[derive(Debug, Serialize, Deserialize)]
pub struct LastBackup {
    pub path: PathBuf,
    /// Seconds since 1970.
    pub created: u32,
    pub swarm: String,
}

/// The mark of a cluster's last backup.
pub fn last_backup(home: &Home, cluster: &ClusterName) -> Mark<LastBackup> {
    Mark::in_cluster(home, cluster, "last-backup.json")
}

/// A restore that has begun. The command that finishes or abandons it removes the mark.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Restoring {
    /// The absolute path of a file, or the ID of an off-site backup.
    pub backup: PathBuf,
    #[serde(default)]
    pub scope: RestoreScope,
    /// The volumes that the user has named.
    #[serde(default)]
    pub named: BTreeSet<String>,
    /// Whether the user has asked for the dumps.
    #[serde(default)]
    pub uses_dumps: bool,
    /// Whether the swarm has restarted from the backup, or has lost its data to that of the backup.
    #[serde(default)]
    pub has_replaced: bool,
    /// The volumes that go back if the restore fails or is abandoned.
    #[serde(default)]
    pub volumes: Vec<EarlierData>,
    /// The services whose dumps are not loaded yet.
    #[serde(default)]
    pub dumps: BTreeSet<String>,
}

/// What a restore replaces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RestoreScope {
    /// The swarm's state and all volumes.
    #[default]
    Swarm,
    /// The volumes of a cluster file's stacks.
    Data,
    /// Single volumes.
    Volumes,
}

/// A volume before a restore.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EarlierData {
    pub machine: MachineName,
    pub name: String,
    /// The volumes and paths of the machine that cannot get its earlier files, because they existed.
    pub existing: BTreeSet<String>,
    pub has_files: bool,
    /// Whether its services could run: it had files, or they were using it empty.
    pub is_usable: bool,
}

/// The mark of an unfinished restore.
pub fn restore(home: &Home, cluster: &ClusterName) -> Mark<Restoring> {
    Mark::in_cluster(home, cluster, "restore.json")
}

/// Refuses a cluster with an unfinished restore, in which a new task could start on an empty volume.
///
/// # Errors
/// [`RecoveryError::RestoreUnfinished`].
pub fn check_restored(home: &Home, cluster: &ClusterName) -> Result<(), ClusterError> {
    let Some(mark) = restore(home, cluster).get()? else { return Ok(()) };
    let Restoring { backup, scope, named, uses_dumps, .. } = mark;
    let is_data_only = scope == RestoreScope::Data;
    let volumes = Vec::from_iter(named);
    Err(RecoveryError::RestoreUnfinished { backup, is_data_only, uses_dumps, volumes }.into())
}

/// The first form of [`restore`], which only has the backup. The hosts never get it, so it only counts while the swarm
/// confirms it.
pub fn pending_dumps(home: &Home, cluster: &ClusterName) -> Mark<Restoring> {
    Mark::in_cluster(home, cluster, "pending-dumps.json")
}

/// A copy that is isolated.
#[derive(Debug, Serialize, Deserialize)]
pub struct Isolated {
    /// The ID of the swarm in its backup.
    pub swarm: String,
}

/// The mark of a cluster whose machines must have the rules that isolate it.
pub fn isolation(home: &Home, cluster: &ClusterName) -> Mark<Isolated> {
    Mark::in_cluster(home, cluster, "isolation.json")
}

/// The mark of a clone whose swarm does not know yet that it is one.
pub fn clone(home: &Home, cluster: &ClusterName) -> Mark {
    Mark::in_cluster(home, cluster, "clone.json")
}

/// The path of a cluster file.
#[derive(Debug, Serialize, Deserialize)]
pub struct Origin {
    /// An absolute path without links, which need not be UTF-8.
    pub file: OsString,
}

/// The mark of the file that was last applied to a cluster.
pub fn origin(home: &Home, cluster: &ClusterName) -> Mark<Origin> {
    Mark::in_cluster(home, cluster, "origin.json")
}

/// The mark of a cluster whose machines, stacks and data are only deleted by its name.
pub fn protection(home: &Home, cluster: &ClusterName) -> Mark {
    Mark::in_cluster(home, cluster, "protected.json")
}

/// The store that has issued the certificate of an engine.
#[derive(Debug, Serialize, Deserialize)]
pub struct Issuer {
    pub store: String,
}

/// The mark of a host whose engine has got a certificate since its cluster is shared.
pub fn issuer(machine: &MachineLayout) -> Mark<Issuer> {
    Mark::at(machine.directory().join("issuer.json"))
}

/// The mark of a host that this store only knows from the shared state, which has another user's login.
pub fn foreign_login(machine: &MachineLayout) -> Mark {
    Mark::at(machine.directory().join("foreign-login.json"))
}

/// What another run needs to continue a recovery.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Recovering {
    /// The machine that gets the state.
    pub manager: MachineName,
    /// The file that is being restored. Then the attachment has the state before it.
    pub backup: Option<PathBuf>,
    /// The machine's node, if the state is another's.
    pub displaced: Option<NodeId>,
    #[serde(default)]
    pub stage: RecoveryStage,
    /// The ID of the swarm that returns.
    pub swarm: Option<String>,
    /// Nodes that no machine replaces.
    #[serde(default)]
    pub dropped: Vec<NodeId>,
    /// The swarm's Raft settings, which a snapshot changes for a moment.
    pub raft: Option<serde_json::Value>,
    /// Whether pins are compared with the disks once the swarm runs.
    #[serde(default)]
    pub has_unchecked_pins: bool,
    pub replaced: Option<Replaced>,
}

/// What a recovery may be doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RecoveryStage {
    /// A swarm that works is the earlier one.
    Leaving,
    /// All nodes have left, so a swarm that works is the restarted one.
    #[default]
    Restarting,
    /// Any repair of the cluster completes it.
    Joining,
}

/// A cluster before a restoration.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Replaced {
    /// The machine whose state is in the attachment, if there is one.
    pub manager: MachineName,
    pub swarm: Option<String>,
    pub nodes: BTreeMap<MachineName, (Option<Role>, Option<NodeId>)>,
    pub volumes: Vec<ReplacedVolume>,
}

impl Replaced {
    /// Gives a record the swarm, the roles and the nodes that it had before.
    pub fn apply_to(&self, record: &mut ClusterRecord) {
        record.swarm.clone_from(&self.swarm);
        for machine in &mut record.machines {
            if let Some(node) = self.nodes.get(&machine.name) {
                (machine.role, machine.node) = node.clone();
            }
        }
    }
}

/// A volume that a restoration replaces, with those that its machine had before.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReplacedVolume {
    pub machine: MachineName,
    pub name: String,
    /// All volumes of the machine, none of which gets the earlier data.
    pub existing: BTreeSet<String>,
}

/// The addresses with which a node has joined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddresses {
    pub advertise: SocketAddr,
    pub listen: SocketAddr,
    pub data_path: IpAddr,
}

/// The mark of the addresses that a machine's node keeps through a recovery.
pub fn addresses(machine: &MachineLayout) -> Mark<NodeAddresses> {
    Mark::at(machine.directory().join("node-addresses.json"))
}

/// A manager that its swarm has continued without.
#[derive(Debug, Serialize, Deserialize)]
pub struct Gone {
    /// The mark is obsolete once the machine has another node.
    pub node: Option<NodeId>,
    /// Whether the user has said that it never returns.
    pub is_declared: bool,
}

/// The mark of a manager that must not start with its cluster.
pub fn gone(machine: &MachineLayout) -> Mark<Gone> {
    Mark::at(machine.directory().join("gone.json"))
}

/// The mark of a recovery that has begun.
pub fn recovery(home: &Home, cluster: &ClusterName) -> Mark<Recovering> {
    Mark::in_cluster(home, cluster, "recovery.json")
}

/// The mark of a replacement of machines that has begun.
#[doc(hidden)]
pub fn replacement<T>(home: &Home, cluster: &ClusterName) -> Mark<T> {
    Mark::in_cluster(home, cluster, "replacement.json")
}

/// The engine version of a machine's guest system.
#[derive(Debug, Serialize, Deserialize)]
pub struct ChosenEngine {
    pub version: EngineVersion,
}

/// It precedes the machine's directory.
pub fn engine(cluster: &ClusterLayout, machine: &MachineName) -> Mark<ChosenEngine> {
    Mark::at(cluster.directory().join(format!("engine-{machine}.json")))
}

/// A machine before its upgrade.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BeforeUpgrade {
    pub system: String,
    pub version: EngineVersion,
    pub is_node: bool,
    /// Its tasks, and their services with the number of all their tasks.
    pub tasks: Vec<skep_service::api::Id>,
    pub services: BTreeMap<skep_service::api::Id, usize>,
}

/// The mark of a machine whose upgrade has begun.
pub fn upgrade(machine: &MachineLayout) -> Mark<BeforeUpgrade> {
    Mark::at(machine.directory().join("upgrade.json"))
}

/// Returns the mark of a drained node, from its machine's paths.
pub fn drained(machine: &MachineLayout) -> Mark<Drained> {
    Mark::at(machine.availability())
}

/// Returns the mark of an unfinished registry of the cluster in `directory`.
pub fn registry(directory: &Path) -> Mark {
    Mark::at(directory.join("registry"))
}

/// Returns the mark of a restored cluster, from the cluster's directory. While it is set, another restoration keeps the
/// state before the first one.
pub fn restoration(directory: &Path) -> Mark {
    Mark::at(directory.join("unwoken"))
}

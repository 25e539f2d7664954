//! Marks of interrupted commands, for what cannot be observed afterwards. Each mark is a file that is written before
//! the change it stands for, and deleted after it.
//!
//! | mark | meaning | used by |
//! |---|---|---|
//! | [`addresses`] | the addresses of a node that leaves to join again | `recovery::addresses` |
//! | [`command`] | an `up` or `down` was not completed | `recovery::unfinished` |
//! | [`creation`] | a machine is being created individually | `machines::create` |
//! | [`deployment`] | the versions that the last deployment of a stack replaced; it stays | `deployment::history` |
//! | [`drained`] | the node is drained for a restart, with its previous availability | `restarts::drained` |
//! | [`engine`] | the engine that a machine gets instead of the default; it stays | `machines::engine_versions` |
//! | [`gone`] | the swarm has continued without this manager | `recovery::gone` |
//! | [`last_backup`] | the file and time of the newest backup; it stays | `backup` |
//! | [`origin`] | the cluster file that was last applied; it stays | `spec::file::origin` |
//! | [`recovery`] | the nodes may have left, and the swarm's state is in the attachment or a backup | `recovery::swarm` |
//! | [`registry`] | the registry is being created or removed | `images::registry` |
//! | [`restoration`] | the cluster was restored and has not run since | `snapshots` |
//! | [`upgrade`] | the machine may be off or have its new system, and services may be held | `upgrade::node` |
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

use crate::{ClusterRecord, Home};

/// The newest schema of the files.
const SCHEMA: u64 = 1;

/// A file with or without a value.
#[derive(Debug, Clone)]
pub(crate) struct Mark<T = Nothing> {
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
    fn at(path: PathBuf) -> Self {
        Self { path, value: PhantomData }
    }

    pub(crate) fn is_set(&self) -> bool {
        self.path.exists()
    }

    /// Returns the path of an archive that is written before the mark.
    pub(crate) fn attachment(&self) -> PathBuf {
        self.path.with_extension("tar.gz")
    }

    pub(crate) fn clear_with_attachment(&self) -> Result<(), StoreError> {
        self.clear()?;
        skep_store::file::remove(&self.attachment())
    }

    pub(crate) fn clear(&self) -> Result<(), StoreError> {
        skep_store::file::remove(&self.path)
    }
}

impl<T: Serialize + DeserializeOwned> Mark<T> {
    pub(crate) fn set(&self, value: T) -> Result<(), StoreError> {
        write_json(&self.path, &Stored { schema: SCHEMA, value })
    }

    pub(crate) fn set_or_clear(&self, value: Option<T>) -> Result<(), StoreError> {
        value.map_or_else(|| self.clear(), |value| self.set(value))
    }

    /// Returns the value, if the mark is set.
    pub(crate) fn get(&self) -> Result<Option<T>, StoreError> {
        Ok(read_json::<Stored<T>>(&self.path, SCHEMA)?.map(|stored| stored.value))
    }
}

/// The value of a mark without one.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Nothing {}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verb {
    Up,
    Down,
}

/// A command for a whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Command {
    #[serde(rename = "command")]
    pub(crate) verb: Verb,
    /// The number of machines that a `down` removes.
    #[serde(default)]
    pub(crate) machines: usize,
    /// Whether an interrupted `down` has removed the swarm with its managers' disks, so that the next
    /// `up` creates another one.
    #[serde(default)]
    pub(crate) lost_swarm: bool,
}

/// A node that is drained for a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Drained {
    /// Its previous availability.
    pub(crate) availability: Availability,
}

/// Returns the mark of a command that changes a whole cluster, from the cluster's directory.
pub(crate) fn command(directory: &Path) -> Mark<Command> {
    Mark::at(ClusterLayout::at(directory).unfinished())
}

/// Returns the mark of an individual machine's creation. It is set before the record names the machine.
pub(crate) fn creation(home: &Home, cluster: &ClusterName, machine: &MachineName) -> Mark {
    Mark::at(home.layout().cluster(cluster).making(machine))
}

/// The last deployment of a stack.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Deployed {
    /// Digests of the services' specifications before it.
    pub(crate) replaced: Vec<String>,
}

pub(crate) fn deployment(home: &Home, cluster: &ClusterName, stack: &str) -> Mark<Deployed> {
    Mark::at(home.layout().cluster(cluster).directory().join(format!("stack-{stack}.json")))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LastBackup {
    pub(crate) path: PathBuf,
    /// Seconds since 1970.
    pub(crate) created: u32,
    pub(crate) swarm: String,
}

pub(crate) fn last_backup(home: &Home, cluster: &ClusterName) -> Mark<LastBackup> {
    Mark::at(home.layout().cluster(cluster).directory().join("last-backup.json"))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// An absolute path without links, which need not be UTF-8.
    pub(crate) file: OsString,
}

pub(crate) fn origin(home: &Home, cluster: &ClusterName) -> Mark<Origin> {
    Mark::at(home.layout().cluster(cluster).directory().join("origin.json"))
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Recovering {
    /// The machine that gets the state.
    pub(crate) manager: MachineName,
    /// The file that is being restored. Then the attachment has the state before it.
    pub(crate) backup: Option<PathBuf>,
    /// The machine's node, if the state is another's.
    pub(crate) displaced: Option<NodeId>,
    #[serde(default)]
    pub(crate) stage: RecoveryStage,
    /// The ID of the swarm that returns.
    pub(crate) swarm: Option<String>,
    /// Nodes that no machine replaces.
    #[serde(default)]
    pub(crate) dropped: Vec<NodeId>,
    /// The swarm's Raft settings, which a snapshot changes for a moment.
    pub(crate) raft: Option<serde_json::Value>,
    /// Whether pins are compared with the disks once the swarm runs.
    #[serde(default)]
    pub(crate) has_unchecked_pins: bool,
    pub(crate) replaced: Option<Replaced>,
}

/// What a recovery may be doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RecoveryStage {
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
pub(crate) struct Replaced {
    /// The machine whose state is in the attachment, if there is one.
    pub(crate) manager: MachineName,
    pub(crate) swarm: Option<String>,
    pub(crate) nodes: BTreeMap<MachineName, (Option<Role>, Option<NodeId>)>,
    pub(crate) volumes: Vec<ReplacedVolume>,
}

impl Replaced {
    pub(crate) fn apply_to(&self, record: &mut ClusterRecord) {
        record.swarm.clone_from(&self.swarm);
        for machine in &mut record.machines {
            if let Some(node) = self.nodes.get(&machine.name) {
                (machine.role, machine.node) = node.clone();
            }
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReplacedVolume {
    pub(crate) machine: MachineName,
    pub(crate) name: String,
    /// All volumes of the machine, none of which gets the earlier data.
    pub(crate) existing: BTreeSet<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeAddresses {
    pub(crate) advertise: SocketAddr,
    pub(crate) listen: SocketAddr,
    pub(crate) data_path: IpAddr,
}

pub(crate) fn addresses(machine: &MachineLayout) -> Mark<NodeAddresses> {
    Mark::at(machine.directory().join("node-addresses.json"))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Gone {
    /// The mark is obsolete once the machine has another node.
    pub(crate) node: Option<NodeId>,
    /// Whether the user has said that it never returns.
    pub(crate) is_declared: bool,
}

pub(crate) fn gone(machine: &MachineLayout) -> Mark<Gone> {
    Mark::at(machine.directory().join("gone.json"))
}

pub(crate) fn recovery(home: &Home, cluster: &ClusterName) -> Mark<Recovering> {
    Mark::at(home.layout().cluster(cluster).directory().join("recovery.json"))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ChosenEngine {
    pub(crate) version: EngineVersion,
}

/// It precedes the machine's directory.
pub(crate) fn engine(cluster: &ClusterLayout, machine: &MachineName) -> Mark<ChosenEngine> {
    Mark::at(cluster.directory().join(format!("engine-{machine}.json")))
}

/// A machine before its upgrade.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct BeforeUpgrade {
    pub(crate) system: String,
    pub(crate) version: EngineVersion,
    pub(crate) is_node: bool,
    /// Its tasks, and their services with the number of all their tasks.
    pub(crate) tasks: Vec<skep_service::api::Id>,
    pub(crate) services: BTreeMap<skep_service::api::Id, usize>,
}

pub(crate) fn upgrade(machine: &MachineLayout) -> Mark<BeforeUpgrade> {
    Mark::at(machine.directory().join("upgrade.json"))
}

/// Returns the mark of a drained node, from its machine's paths.
pub(crate) fn drained(machine: &MachineLayout) -> Mark<Drained> {
    Mark::at(machine.availability())
}

/// Returns the mark of an unfinished registry of the cluster in `directory`.
pub(crate) fn registry(directory: &Path) -> Mark {
    Mark::at(directory.join("registry"))
}

/// Returns the mark of a restored cluster, from the cluster's directory. While it is set, another restoration keeps the
/// state before the first one.
pub(crate) fn restoration(directory: &Path) -> Mark {
    Mark::at(directory.join("unwoken"))
}

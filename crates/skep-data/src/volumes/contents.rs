//! The data on one node: its volumes, and the directories that its tasks write to.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::future::join_all;
use serde_json::Value;
use skep_access::{Cluster, ClusterError, MachineRecord};
use skep_context::scaled;
use skep_engine::{Engine, EngineError};
use skep_model::{MachineName, MachineState};
use skep_service::{
    api::{Container, Volume},
    storage::{self, Storage},
    writers::describe_source,
};
use tokio_util::sync::CancellationToken;

/// An engine reads the size of every file for it.
pub(super) const SIZE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// A warning about data does not wait longer for an engine.
pub const WARNING_TIMEOUT: Duration = Duration::from_secs(3);

/// Where data is, and who finds it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DataKind {
    /// A volume in the engine's directory.
    Named,
    /// The same, but of one container. The next task gets an empty one.
    Anonymous,
    /// A volume whose options name a directory or disk of its node.
    Device,
    /// A directory or file of the node that a task binds, and may write to.
    Directory,
    /// A volume or directory that is not on the node's disks: of another driver, a server, this host, or in memory.
    Remote,
}

/// A volume or bound directory on a node. It is displayed without the node: `volume shop_data`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Data {
    pub kind: DataKind,
    /// The path of a directory.
    pub name: String,
    pub node: String,
    /// The services that mount this copy, or would on its node.
    pub services: BTreeSet<String>,
    /// Whether its node has the [label](skep_service::pins) for it.
    pub is_pinned: bool,
    /// The tasks that mount it and have not ended.
    pub mounts: BTreeSet<TaskMount>,
    pub(crate) is_mounted: bool,
    /// Whether any container has it, except the stopped ones of tasks.
    pub(crate) has_container: bool,
    /// The engine's description of a volume.
    pub details: Value,
}

/// Where a service's tasks have some data.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskMount {
    pub service: String,
    pub target: String,
}

impl Data {
    /// Returns data that nothing is known to use.
    pub(super) fn new(kind: DataKind, name: &str, node: &str, details: Value) -> Self {
        Self {
            kind,
            name: name.into(),
            node: node.into(),
            services: BTreeSet::new(),
            is_pinned: false,
            mounts: BTreeSet::new(),
            is_mounted: false,
            has_container: false,
            details,
        }
    }

    /// Whether it is lost with its node's disks, and worth a word: the anonymous volumes of ended tasks are not.
    pub fn is_stored(&self) -> bool {
        match self.kind {
            DataKind::Named | DataKind::Device | DataKind::Directory => true,
            DataKind::Anonymous => self.has_container,
            DataKind::Remote => false,
        }
    }

    /// Whether a service finds it again, but only on this node.
    pub fn needs_its_node(&self) -> bool {
        matches!(self.kind, DataKind::Named | DataKind::Device | DataKind::Directory)
    }

    /// Returns its path on the node, unless it is in the engine's directory.
    pub fn find_path(&self) -> Option<&str> {
        match self.kind {
            DataKind::Directory => Some(&self.name),
            _ => self.details["Options"]["device"].as_str(),
        }
    }

    /// `shop_db, shop_web`
    pub fn format_services(&self) -> String {
        Vec::from_iter(self.services.iter().map(String::as_str)).join(", ")
    }

    pub(super) fn size(&self) -> Option<u64> {
        Volume::read(&self.details).size()
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            DataKind::Anonymous => {
                write!(f, "anonymous volume {:.12}", self.name)?;
                self.mounts.first().map_or(Ok(()), |mount| write!(f, " at {}", mount.target))
            }
            _ => f.write_str(&describe_source(&self.name)),
        }
    }
}

/// Whether an engine has chosen the name of a volume.
pub fn is_anonymous(name: &str) -> bool {
    skep_node::backup::groups::is_anonymous(name)
}

/// Whether a path of a machine is below one of the `shared` directories of this host.
pub(super) fn is_shared(path: &str, shared: &[PathBuf]) -> bool {
    shared.iter().any(|directory| Path::new(path).starts_with(directory))
}

/// Returns the kind of a volume, from the engine's description.
pub fn classify_volume(name: &str, details: &Value, shared: &[PathBuf]) -> DataKind {
    let volume = Volume::read(details);
    match (storage::classify_volume(&volume.driver, volume.device()), volume.device()) {
        (Storage::Data, None) if is_anonymous(name) => DataKind::Anonymous,
        (Storage::Data, None) => DataKind::Named,
        (Storage::Data, Some(path)) if !is_shared(path, shared) => DataKind::Device,
        _ => DataKind::Remote,
    }
}

/// Returns an engine's volumes by name.
pub async fn list_of_engine(
    engine: &Engine,
    with_sizes: bool,
    cancel: &CancellationToken,
) -> Result<BTreeMap<String, Value>, EngineError> {
    let mut answers: Vec<Value> = vec![engine.get_json("/volumes", &[], cancel).await?];
    if with_sizes {
        answers.push(
            engine
                .with_deadline(scaled(SIZE_TIMEOUT))
                .get_json("/system/df", &[("type", "volume")], cancel)
                .await?,
        );
    }
    let lists = answers.iter().filter_map(|answer| {
        answer["Volumes"].as_array().or(answer["VolumeUsage"]["Items"].as_array())
    });
    Ok(lists
        .flatten()
        .filter_map(|one| Some((one["Name"].as_str()?.to_owned(), one.clone())))
        .collect())
}

/// Returns the directories of this host in a machine.
pub(super) fn list_shared(cluster: &Cluster, machine: &MachineRecord) -> Vec<PathBuf> {
    cluster.record().mounts_of(machine).iter().map(|mount| mount.machine.clone()).collect()
}

/// Reads the data of an engine. It knows no pins, and only the services of tasks that have not ended.
pub(super) async fn read_engine(
    node: &str,
    engine: &Engine,
    shared: &[PathBuf],
    with_sizes: bool,
    cancel: &CancellationToken,
) -> Result<Vec<Data>, EngineError> {
    let containers = engine.get_json::<Vec<Container>>("/containers/json", &[("all", "1")], cancel);
    let (volumes, containers) =
        tokio::try_join!(list_of_engine(engine, with_sizes, cancel), containers)?;
    Ok(collect_data(node, volumes, &containers, shared))
}

pub(super) fn collect_data(
    node: &str,
    volumes: BTreeMap<String, Value>,
    containers: &[Container],
    shared: &[PathBuf],
) -> Vec<Data> {
    let create = |kind, name: &str, details| Data::new(kind, name, node, details);
    // The name of a volume has no slash, so it cannot clash with a directory.
    let mut all = BTreeMap::new();
    for (name, details) in volumes {
        all.insert(name.clone(), create(classify_volume(&name, &details, shared), &name, details));
    }
    for container in containers {
        let is_live = container.is_live();
        let service = container.service().filter(|_| is_live);
        for mount in &container.mounts {
            let source = mount.source.as_str();
            let is_written = mount.kind == "bind" && mount.is_writable;
            let is_on_disk = !storage::is_system_path(source) && !is_shared(source, shared);
            if is_written && service.is_some() && is_on_disk {
                all.entry(source.into())
                    .or_insert_with(|| create(DataKind::Directory, source, Value::Null));
            }
            let Some(data) = all.get_mut(mount.name_or_path()) else {
                continue;
            };
            data.is_mounted |= is_live;
            data.has_container |= is_live || !container.is_task();
            if let Some(service) = service {
                data.services.insert(service.into());
                data.mounts.insert(TaskMount {
                    service: service.into(),
                    target: mount.destination.clone(),
                });
            }
        }
    }
    all.into_values().collect()
}

/// Reads the data of a machine without asking a manager, so it knows no pins.
pub async fn read_machine(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Result<Vec<Data>, ClusterError> {
    let engine = cluster.engine(machine, cancel).await?;
    let shared = list_shared(cluster, machine);
    Ok(read_engine(machine.name.as_str(), &engine, &shared, false, cancel).await?)
}

/// Returns the data of the machines that exist: `None` for one that is off, or does not respond at once.
pub async fn read_machines(
    cluster: &Cluster,
    machines: &[MachineName],
    cancel: &CancellationToken,
) -> Vec<(MachineName, Option<Vec<Data>>)> {
    let record = cluster.record();
    let states = &cluster.query_states().await;
    let machines = machines.iter().filter_map(|name| record.machine(name.as_str()));
    let each = machines.map(|machine| async move {
        let data = match states.as_ref().map(|states| states.get(&machine.name)) {
            Ok(None | Some(MachineState::Absent)) => return None,
            Ok(Some(MachineState::Running)) => {
                let read = read_machine(cluster, machine, cancel);
                // The result says that the data is unknown.
                tokio::time::timeout(scaled(WARNING_TIMEOUT), read).await.ok().and_then(Result::ok)
            }
            _ => None,
        };
        Some((machine.name.clone(), data))
    });
    join_all(each).await.into_iter().flatten().collect()
}

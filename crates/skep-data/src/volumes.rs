//! The volumes of all nodes. Each node has its own volumes, so one name can have several copies with different data.

mod adoption;
mod archive_kind;
mod contents;
mod data;
mod gaps;
mod inventory;
mod moving;
mod paths;
mod probe;
mod safekeeping;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::Value;
use skep_access::{
    Cluster, ClusterError,
    connect::nodes::{Silence, SwarmAccess},
};
use skep_context::scaled;
use skep_engine::{Engine, EngineError, filters_json};
use skep_model::MachineName;
use skep_service::{
    api::{self, Container, Id},
    pins::format_pin,
    storage::is_path,
};
use skep_swarm::{NodeId, NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

#[doc(hidden)]
pub use self::archive_kind::{ArchiveKind, refuse_backup};
use self::contents::SIZE_TIMEOUT;
#[doc(hidden)]
pub use self::contents::WARNING_TIMEOUT;
#[doc(hidden)]
pub use self::data::moment::SharedVolumes;
pub use self::{
    adoption::Adoption,
    contents::{
        Data, DataKind, TaskMount, classify_volume, is_anonymous, list_of_engine, read_machine,
        read_machines,
    },
    data::{BUFFER, VolumeFiles, check_archive, copy_volume, export_volume, import_volume},
    gaps::DataGap,
    inventory::{Depth, Inventory},
    moving::{VolumeMove, plan_moves},
    safekeeping::{Safekeeping, adopt_volumes_on, plan_protection, protect_ending_tasks},
};

/// A volume of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Volume {
    pub name: String,
    pub node: String,
    /// Bytes, if they were requested and the driver knows them.
    pub size: Option<u64>,
    /// The services that mount this copy, or would on its node.
    pub services: Vec<String>,
    /// Whether a running container mounts it.
    pub is_mounted: bool,
    /// Whether any container has it, except the stopped ones of tasks.
    pub has_container: bool,
    /// Whether its node has the [label](skep_service::pins) for it.
    pub is_pinned: bool,
    /// The engine's description.
    pub details: Value,
}

impl Volume {
    /// Whether the engine has named it.
    pub fn is_anonymous(&self) -> bool {
        is_anonymous(&self.name)
    }

    /// Whether its data is on the disk of its node.
    pub fn is_local(&self) -> bool {
        api::Volume::read(&self.details).is_local()
    }

    /// Whether it is local, and neither a container nor a service has it.
    pub fn is_unused(&self) -> bool {
        self.is_local() && !self.has_container && self.services.is_empty()
    }
}

impl From<Data> for Volume {
    fn from(data: Data) -> Self {
        Self {
            size: data.size(),
            name: data.name,
            node: data.node,
            services: Vec::from_iter(data.services),
            is_mounted: data.is_mounted,
            has_container: data.has_container,
            is_pinned: data.is_pinned,
            details: data.details,
        }
    }
}

/// The place of a volume, which need not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumePlace {
    pub node: String,
    pub name: String,
}

impl std::fmt::Display for VolumePlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.node, self.name)
    }
}

impl From<&Volume> for VolumePlace {
    fn from(volume: &Volume) -> Self {
        Self { node: volume.node.clone(), name: volume.name.clone() }
    }
}

/// Lists the volumes of the nodes that are reached, by name and node. [`SwarmAccess::list_unreached`] has the others.
///
/// # Errors
/// [`ClusterError::Engine`], [`ClusterError::Service`].
pub async fn list_volumes(
    access: &SwarmAccess,
    with_sizes: bool,
    cancel: &CancellationToken,
) -> Result<Vec<Volume>, ClusterError> {
    let depth = if with_sizes { Depth::Sizes } else { Depth::Names };
    let Inventory { data, silent, .. } = Inventory::take(access, depth, cancel).await?;
    for node in silent {
        if let Silence::Failed(error) = node.silence {
            return Err(*error);
        }
    }
    let volumes = data.into_iter().filter(|(_, data)| !is_path(&data.name));
    Ok(volumes.map(|(_, data)| data.into()).collect())
}

/// Returns the copies that `[NODE:]NAME` selects.
///
/// # Errors
/// [`ClusterError::Request`] if there is none.
pub fn select_copies<'v>(all: &'v [Volume], text: &str) -> Result<Vec<&'v Volume>, ClusterError> {
    let (node, name) = text.split_once(':').unwrap_or(("", text));
    let found: Vec<_> = all
        .iter()
        .filter(|one| one.name == name && (node.is_empty() || one.node.eq_ignore_ascii_case(node)))
        .collect();
    if found.is_empty() {
        Err(ClusterError::request(format!("volume {text} not found")))
    } else {
        Ok(found)
    }
}

/// Returns the one copy that `[NODE:]NAME` selects: the only one, or the pinned one.
///
/// # Errors
/// [`ClusterError::Request`].
pub fn select_copy<'v>(all: &'v [Volume], text: &str) -> Result<&'v Volume, ClusterError> {
    let copies = select_copies(all, text)?;
    copies.iter().copied().find(|one| one.is_pinned || copies.len() == 1).ok_or_else(|| {
        let places: Vec<_> = copies.iter().map(|one| VolumePlace::from(*one).to_string()).collect();
        ClusterError::request(format!(
            "volume {text} is on several nodes: use one of {}",
            places.join(", ")
        ))
    })
}

/// Returns the named volumes on the disks of machines. Omits machines that have none, or do not respond at once.
#[deprecated(note = "use `read_machines`, which tells unknown from empty")]
pub async fn list_stored(
    cluster: &Cluster,
    machines: &[MachineName],
    cancel: &CancellationToken,
) -> Vec<(MachineName, Vec<String>)> {
    let all = read_machines(cluster, machines, cancel).await.into_iter();
    let named = all.filter_map(|(machine, data)| {
        let named = data?.into_iter().filter(|data| data.kind == DataKind::Named);
        Some((machine, Vec::from_iter(named.map(|data| data.name))))
    });
    named.filter(|(_, names)| !names.is_empty()).collect()
}

/// Sets or removes the labels of volumes on a node, in one update.
pub async fn label_node(
    manager: &Engine,
    node: &NodeId,
    volumes: &BTreeSet<String>,
    value: Option<&str>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let labels = volumes.iter().map(|volume| format_pin(volume));
    let mut update = NodeUpdate::default();
    match value {
        Some(value) => update.label_add = labels.map(|label| (label, value.to_owned())).collect(),
        None => update.label_rm = labels.collect(),
    }
    Ok(Swarm::new(manager).update(node, &update, cancel).await.map(drop)?)
}

/// Returns the containers that mount a volume or a path of the node: the running ones, or `all`.
async fn list_containers(
    engine: &Engine,
    volume: &str,
    all: bool,
    cancel: &CancellationToken,
) -> Result<Vec<Container>, EngineError> {
    let filters = filters_json(&[("volume", volume)]);
    let query = [("all", if all { "1" } else { "0" }), ("filters", &filters)];
    if !is_path(volume) {
        return engine.get_json("/containers/json", &query, cancel).await;
    }
    // The filter takes a path for one in the container.
    let mut found: Vec<Container> =
        engine.get_json("/containers/json", &query[..1], cancel).await?;
    found.retain(|container| container.mounts.iter().any(|mount| mount.name_or_path() == volume));
    Ok(found)
}

/// Whether a container is a task of one of these services.
fn is_of_services(container: &Container, services: &[Id]) -> bool {
    services.iter().any(|id| container.service_id() == Some(id.as_str()))
}

/// Removes a volume with the stopped containers of tasks, which a swarm keeps for their logs.
async fn delete_volume(
    engine: &Engine,
    name: &str,
    cancel: &CancellationToken,
) -> Result<(), EngineError> {
    for container in list_containers(engine, name, true, cancel).await? {
        if container.is_task() {
            // The swarm may remove it, too. If it stays, the next request says so.
            let _ = engine.delete(&format!("/containers/{}", container.id), &[], cancel).await;
        }
    }
    engine
        .with_deadline(scaled(SIZE_TIMEOUT))
        .delete(&format!("/volumes/{name}"), &[("force", "1")], cancel)
        .await
}

/// Removes a volume, and its pin unless a service still needs a node.
pub async fn remove_volume(
    access: &SwarmAccess,
    volume: &Volume,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let node = access.find_node(&volume.node)?;
    delete_volume(&node.engine, &volume.name, cancel).await?;
    if volume.is_pinned && volume.services.is_empty() {
        label_node(&access.manager, &node.id, &[volume.name.clone()].into(), None, cancel).await?;
    }
    Ok(())
}

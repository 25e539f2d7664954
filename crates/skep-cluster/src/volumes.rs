//! The volumes of all nodes. Each node has its own volumes, so one name can have several copies with different data.

mod data;
mod moving;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::{join_all, try_join_all};
use serde_json::Value;
use skep_context::scaled;
use skep_engine::{Engine, EngineError, filters_json};
use skep_model::MachineName;
use skep_service::pins::{format_label, is_pinned, uses_volume};
use skep_swarm::{NodeId, NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

pub use self::{data::export_volume, moving::VolumeMove};
pub(crate) use self::{
    data::{VolumeFiles, copy_volume, import_volume},
    moving::plan_moves,
};
use crate::{Cluster, ClusterError, connect::nodes::SwarmAccess};

/// An engine reads the size of every file for it.
const SIZE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// A warning about volumes does not wait longer for an engine.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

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
        is_local(&self.details)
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

fn is_anonymous(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_of_task(container: &Value) -> bool {
    container["Labels"].get("com.docker.swarm.task.id").is_some()
}

fn is_local(details: &Value) -> bool {
    details["Driver"] == "local"
        && details["Options"].as_object().is_none_or(|options| options.is_empty())
}

/// Returns an engine's volumes by name.
async fn list_of_engine(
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

/// Lists the volumes of the nodes that are reached, by name and node.
///
/// # Errors
/// [`ClusterError::Engine`], [`ClusterError::Service`].
pub async fn list_volumes(
    access: &SwarmAccess,
    with_sizes: bool,
    cancel: &CancellationToken,
) -> Result<Vec<Volume>, ClusterError> {
    let services = &access.services().list(cancel).await?;
    let each = access.reached.iter().map(|node| async move {
        let containers =
            node.engine.get_json::<Vec<Value>>("/containers/json", &[("all", "1")], cancel);
        let (volumes, containers) =
            tokio::try_join!(list_of_engine(&node.engine, with_sizes, cancel), containers)?;
        let (stopped, running): (Vec<_>, Vec<_>) = containers
            .into_iter()
            .partition(|one| matches!(one["State"].as_str(), Some("exited" | "dead")));
        let describe = |(name, details): (String, Value)| {
            let has_label = access
                .nodes
                .iter()
                .any(|one| one.id == node.id && one.labels.contains_key(&format_label(&name)));
            let specs = services.iter().map(|service| &service.spec);
            let users = specs
                .filter(|spec| uses_volume(spec, &name) && (has_label || !is_pinned(spec, &name)));
            let mounts = |one: &&Value| {
                one["Mounts"]
                    .as_array()
                    .is_some_and(|all| all.iter().any(|mount| mount["Name"] == *name))
            };
            let of_tasks = running
                .iter()
                .filter(mounts)
                .filter_map(|one| one["Labels"]["com.docker.swarm.service.name"].as_str());
            let services: BTreeSet<_> =
                users.map(|spec| spec.name.clone()).chain(of_tasks.map(Into::into)).collect();
            Volume {
                node: node.name.clone(),
                size: details["UsageData"]["Size"].as_u64(),
                services: Vec::from_iter(services),
                is_mounted: running.iter().any(|one| mounts(&one)),
                has_container: running
                    .iter()
                    .chain(stopped.iter().filter(|one| !is_of_task(one)))
                    .any(|one| mounts(&one)),
                is_pinned: has_label,
                name,
                details,
            }
        };
        Ok::<Vec<_>, EngineError>(volumes.into_iter().map(describe).collect())
    });
    let mut all = try_join_all(each).await?.concat();
    all.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(all)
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
pub async fn list_stored(
    cluster: &Cluster,
    machines: &[MachineName],
    cancel: &CancellationToken,
) -> Vec<(MachineName, Vec<String>)> {
    let states = cluster
        .home()
        .provider(cluster.record().driver)
        .states(&cluster.record().name)
        .await
        .unwrap_or_default();
    let running = machines
        .iter()
        .filter(|name| states.get(*name) == Some(&skep_model::MachineState::Running));
    let each = running.map(async |name| {
        let listed = async {
            list_of_engine(
                &cluster.engine(cluster.machine(name.as_str()).ok()?, cancel).await.ok()?,
                false,
                cancel,
            )
            .await
            .ok()
        };
        let mut volumes = tokio::time::timeout(scaled(QUERY_TIMEOUT), listed).await.ok()??;
        volumes.retain(|name, details| is_local(details) && !is_anonymous(name));
        (!volumes.is_empty()).then(|| (name.clone(), volumes.into_keys().collect()))
    });
    join_all(each).await.into_iter().flatten().collect()
}

/// Returns the nodes of each local volume, and the names of the other volumes.
pub(crate) async fn find_copies(
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<(BTreeMap<String, BTreeSet<NodeId>>, BTreeSet<String>), ClusterError> {
    let lists =
        try_join_all(access.reached.iter().map(|node| list_of_engine(&node.engine, false, cancel)))
            .await?;
    let (mut copies, mut remote) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeSet::new());
    for (node, volumes) in access.reached.iter().zip(lists) {
        for (name, details) in volumes {
            match is_local(&details) {
                true => copies.entry(name).or_default().insert(node.id.clone()),
                false => remote.insert(name),
            };
        }
    }
    Ok((copies, remote))
}

/// Sets or removes the labels of volumes on a node, in one update.
pub(crate) async fn label_node(
    manager: &Engine,
    node: &NodeId,
    volumes: &BTreeSet<String>,
    value: Option<&str>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let (labels, mut update) =
        (volumes.iter().map(|volume| format_label(volume)), NodeUpdate::default());
    match value {
        Some(value) => update.label_add = labels.map(|label| (label, value.to_owned())).collect(),
        None => update.label_rm = labels.collect(),
    }
    Ok(Swarm::new(manager).update(node, &update, cancel).await.map(drop)?)
}

/// Returns the containers that mount a volume: the running ones, or `all`.
async fn list_containers(
    engine: &Engine,
    volume: &str,
    all: bool,
    cancel: &CancellationToken,
) -> Result<Vec<Value>, EngineError> {
    let filters = filters_json(&[("volume", volume)]);
    engine
        .get_json(
            "/containers/json",
            &[("all", if all { "1" } else { "0" }), ("filters", &filters)],
            cancel,
        )
        .await
}

/// Removes a volume with the stopped containers of tasks, which a swarm keeps for their logs.
async fn delete_volume(
    engine: &Engine,
    name: &str,
    cancel: &CancellationToken,
) -> Result<(), EngineError> {
    for container in list_containers(engine, name, true, cancel).await? {
        if let Some(id) = container["Id"].as_str().filter(|_| is_of_task(&container)) {
            // The swarm may remove it, too. If it stays, the next request says so.
            let _ = engine.delete(&format!("/containers/{id}"), &[], cancel).await;
        }
    }
    engine
        .with_deadline(scaled(SIZE_TIMEOUT))
        .delete(&format!("/volumes/{name}"), &[("force", "1")], cancel)
        .await
}

/// Removes a volume, and its pin unless a service still needs a node.
pub(crate) async fn remove_volume(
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

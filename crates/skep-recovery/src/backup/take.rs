//! Takes a backup of a running swarm.

use std::{
    ops::ControlFlow,
    path::PathBuf,
    time::{Duration, UNIX_EPOCH},
};

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    connect::nodes::{NodeEngine, SwarmAccess},
    error::RecoveryError,
    store::marks,
};
use skep_context::{Context, deadline_after, poll_for, scaled};
use skep_data::manager_state::ManagerState;
use skep_deploy::backups::DEFAULT_MAX_PAUSE;
use skep_model::{MachineName, Role};
use skep_swarm::{Node, Swarm};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    BackupKey,
    contents::Contents,
    file::{Entry, MANIFEST, STATE, check_target, write_file},
    health::check_resumed,
    manifest::{FORMAT, Manifest, Objects, SavedNode, list_objects},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The time in which a manager must have caught up with the leader.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The options of a backup.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct BackupRequest {
    pub path: PathBuf,
    pub key: BackupKey,
    /// Whether it includes the local volumes of all nodes: the named ones, and the anonymous ones of tasks.
    pub volumes: bool,
    /// The limit for a pause of the containers that write to a volume; 30 seconds by default. With `None`, nothing
    /// pauses, and files may be of different moments.
    pub max_pause: Option<Duration>,
}

impl BackupRequest {
    /// Requests a backup with the volumes.
    pub fn new(path: impl Into<PathBuf>, key: BackupKey) -> Self {
        Self { path: path.into(), key, volumes: true, max_pause: Some(DEFAULT_MAX_PAUSE) }
    }
}

/// Checks a request, and returns the manager to read from: the leader only if there is no other.
pub fn choose_manager(
    cluster: &Cluster,
    access: &SwarmAccess,
    request: &BackupRequest,
) -> Result<MachineName, ClusterError> {
    if request.path.exists() && !request.path.is_file() {
        return Err(ClusterError::request(format!(
            "{} is not a regular file",
            request.path.display()
        )));
    }
    check_target(&request.path, &request.key)?;
    marks::check_restored(cluster.home(), &cluster.record().name)?;
    let unreached = access.list_unreached();
    if let Some(node) = unreached.first().filter(|_| request.volumes) {
        return Err(ClusterError::refusal(
            format!("cannot read the volumes of node {}", node.called()),
            "start its machine, remove the node, or use --state-only",
        ));
    }
    let managers =
        access.nodes.iter().filter(|node| node.is_reachable_manager() && !unreached.contains(node));
    let chosen =
        managers.min_by_key(|node| node.manager.as_ref().is_some_and(|status| status.leader));
    let machine = chosen.and_then(|node| cluster.machine_of(node));
    machine
        .map(|machine| machine.name.clone())
        .ok_or_else(|| ClusterError::refusal("no machine is a reachable manager", ""))
}

/// Writes a backup from a manager's state, and records it as the cluster's last one.
pub async fn take_backup(
    cluster: &Cluster,
    manager: &MachineName,
    request: &BackupRequest,
    context: Context<'_>,
) -> Result<Manifest, ClusterError> {
    let path = std::path::absolute(&request.path)
        .map_err(ClusterError::of_file("write", &request.path))?;
    let manager = cluster.machine(manager.as_str())?;
    let (manifest, paused) = write_file(&path, &request.key, |sender| {
        Box::pin(send_entries(cluster, manager, request, sender, context))
    })
    .await?;
    let last = marks::LastBackup { path, created: manifest.created, swarm: manifest.swarm.clone() };
    marks::last_backup(cluster.home(), &cluster.record().name).set(last)?;
    check_resumed(&paused, context).await;
    Ok(manifest)
}

/// Also returns the containers that have paused. Ignores that the receiver has stopped, because it reports why.
async fn send_entries(
    cluster: &Cluster,
    manager: &MachineRecord,
    request: &BackupRequest,
    sender: mpsc::Sender<Entry>,
    context: Context<'_>,
) -> Result<(Manifest, Vec<(NodeEngine, String)>), ClusterError> {
    let Context { events, cancel, .. } = context;
    let access =
        SwarmAccess::connect(&cluster.engine(manager, cancel).await?, Some(cluster), cancel)
            .await?;
    let swarm = Swarm::new(&access.manager);
    let step = events.step(&manager.name, "copying the swarm's state");
    let (mut state, objects) = step.end_with(copy_state(cluster, manager, &swarm, cancel).await)?;
    if state.is_locked() {
        state.unlock(&swarm.unlock_key(cancel).await?.ok_or(RecoveryError::NeedsUnlockKey)?)?;
    }
    let contents = match request.volumes {
        true => Box::pin(Contents::select(&access, cancel)).await?,
        false => Contents::default(),
    };
    let now = cluster.home().now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let manifest = Manifest {
        format: FORMAT,
        created: now.as_secs().try_into().unwrap_or(u32::MAX),
        swarm: swarm.local(cancel).await?.cluster.unwrap_or_default(),
        engine: access.manager.release().into(),
        nodes: list_nodes(cluster, &access),
        objects,
        volumes: contents.volumes.clone(),
        dumps: contents.describe_dumps(),
        omitted: contents.omitted.clone(),
    };
    manifest.warn_of_omitted(events);
    let _ = sender.send((MANIFEST.into(), serde_json::json!(manifest).to_string().into())).await;
    let _ = sender.send((STATE.into(), state.pack()?)).await;
    let paused = Box::pin(contents.send(&access, request.max_pause, &sender, context)).await?;
    Ok((manifest, paused))
}

/// Lists one node for each name, and prefers those that are reached to stale entries.
fn list_nodes(cluster: &Cluster, access: &SwarmAccess) -> Vec<SavedNode> {
    let save = |node: &Node| SavedNode {
        id: node.id.clone(),
        name: cluster
            .machine_of(node)
            .map_or(node.called(), |machine| machine.name.as_str())
            .into(),
        role: node.role.known().unwrap_or(Role::Worker),
    };
    let mut nodes: Vec<_> = access.nodes.iter().map(save).collect();
    nodes
        .retain(|node| access.reached.iter().all(|one| one.name != node.name || one.id == node.id));
    nodes.dedup_by(|one, other| one.name == other.name);
    nodes
}

/// Returns a copy, and the objects that it has in at least these versions.
async fn copy_state(
    cluster: &Cluster,
    manager: &MachineRecord,
    swarm: &Swarm,
    cancel: &CancellationToken,
) -> Result<(ManagerState, Objects), ClusterError> {
    let mut objects = list_objects(swarm.engine(), cancel).await?;
    let newest = objects.values().map(|one| one.version).max().unwrap_or_default();
    let polled = poll_for(
        "a complete Raft log",
        cancel,
        POLL_INTERVAL,
        deadline_after(scaled(REPLICATION_TIMEOUT)),
        move || async move {
            match ManagerState::read_from(cluster, manager, cancel).await {
                Ok(state) if state.position().1 >= newest => Ok(ControlFlow::Break(state)),
                Ok(_) => {
                    Ok(ControlFlow::Continue(RecoveryError::damaged("it is behind the leader's")))
                }
                // Entries that are appended during a copy can leave a gap in it.
                Err(ClusterError::Recovery(error)) => Ok(ControlFlow::Continue(error)),
                Err(error) => Err(error),
            }
        },
    );
    let state = polled.await?.met()?;
    let remaining = list_objects(swarm.engine(), cancel).await?;
    objects.retain(|id, _| remaining.contains_key(id));
    Ok((state, objects))
}

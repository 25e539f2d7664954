//! Keeps scheduled jobs and backups from running on data that is incomplete, or is only a copy.

use std::collections::BTreeSet;

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess, error::RecoveryError};
use skep_context::Context;
use skep_data::manager_state::{ManagerState, NodeLabels};
use skep_deploy::backups::{BACKUP_JOB, BACKUP_STACK, Repository, Restic};
use skep_node::{
    alerts::WATCHER_SERVICE,
    backup::owner::{begin_generation, read_generation},
    schedule::COPY,
};
use skep_service::{
    Services,
    make::Resolve,
    schedule::{HOLD_LABEL, RESTORING, SCHEDULER_SERVICE},
    spec::ServiceUpdate,
    stack::NAMESPACE_LABEL,
};
use skep_swarm::{Node, NodeId, NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

use super::manifest::Manifest;

/// Returns whether the swarm of a backup starts scheduled jobs or sends alerts.
pub(super) fn needs_hold(manifest: &Manifest) -> bool {
    manifest.objects.values().any(|one| {
        one.kind == "service" && [SCHEDULER_SERVICE, WATCHER_SERVICE].contains(&&*one.name)
    })
}

/// Labels the nodes of a state, so that the hold precedes the scheduler's first task.
pub(crate) fn hold_in_state(state: &mut ManagerState, is_copy: bool) -> Result<(), ClusterError> {
    let mut nodes = read_labels(state)?;
    for labels in nodes.values_mut() {
        if is_copy || !labels.contains_key(HOLD_LABEL) {
            labels.insert(HOLD_LABEL.into(), if is_copy { COPY } else { RESTORING }.into());
        }
    }
    Ok(state.set_labels(&nodes)?)
}

/// Returns whether these are the nodes of a copy.
pub(super) fn has_copy_hold(nodes: &[Node]) -> bool {
    nodes.iter().any(|node| node.labels.get(HOLD_LABEL).is_some_and(|value| value == COPY))
}

/// Returns whether a restore holds the schedules.
pub(crate) fn has_restore_hold(nodes: &[Node]) -> bool {
    nodes.iter().any(|node| node.labels.get(HOLD_LABEL).is_some_and(|value| value == RESTORING))
}

/// Fails for a state whose nodes cannot get the hold.
pub(super) fn read_labels(state: &ManagerState) -> Result<NodeLabels, RecoveryError> {
    let labels = state.read_objects()?.list_labels();
    labels.ok_or_else(|| RecoveryError::damaged("its nodes have an unknown format"))
}

/// Ends the holds of all restores.
pub(crate) async fn release_holds(
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let swarm = Swarm::new(&access.manager);
    let update = NodeUpdate { label_rm: [HOLD_LABEL.into()].into(), ..NodeUpdate::default() };
    for node in swarm.nodes(cancel).await? {
        if node.labels.get(HOLD_LABEL).is_some_and(|value| value.starts_with(RESTORING)) {
            swarm.update(&node.id, &update, cancel).await?;
        }
    }
    Ok(())
}

/// Edits the volumes for whose restores a node holds the schedules. A hold with another reason stays as it is.
pub(super) async fn edit_held_volumes(
    access: &SwarmAccess,
    node: &NodeId,
    edit: impl FnOnce(&BTreeSet<String>) -> BTreeSet<String>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let swarm = Swarm::new(&access.manager);
    let nodes = swarm.nodes(cancel).await?;
    let value = nodes.iter().find(|one| one.id == *node).and_then(|one| one.labels.get(HOLD_LABEL));
    let held = match value.map(|value| value.split_once(' ')) {
        None => BTreeSet::new(),
        Some(Some((RESTORING, names))) => names.split(' ').map(String::from).collect(),
        Some(_) => return Ok(()),
    };
    let mut update = NodeUpdate::default();
    match Vec::from_iter(edit(&held)).join(" ").as_str() {
        "" => update.label_rm.extend(value.map(|_| HOLD_LABEL.to_owned())),
        names => update.label_add = [(HOLD_LABEL.into(), format!("{RESTORING} {names}"))].into(),
    }
    Ok(swarm.update(node, &update, cancel).await.map(drop)?)
}

/// Tells a swarm that has restarted from the managers that it has left behind, which have the same swarm ID.
pub(crate) async fn begin_backup_generation(
    cluster: &Cluster,
    swarm: &Swarm,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let manager = swarm.engine();
    if Services::new(manager).list(cancel).await?.iter().any(|one| one.spec.name == BACKUP_JOB) {
        let now = cluster.home().now().try_into().unwrap_or_default();
        begin_generation(manager, now, 0, cancel).await?;
    }
    Ok(())
}

/// Writes the swarm's generation to the repository, so that a replaced host is refused before the next backup too. A
/// restore also works with a read-only login, so a failure is a warning.
pub(super) async fn claim_repository(
    access: &SwarmAccess,
    repository: &Repository,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let generation = read_generation(&access.manager, context.cancel).await?;
    let Some(cluster) = access.cluster.as_ref().filter(|_| generation > 0) else { return Ok(()) };
    let claim = async {
        let manager = Box::pin(cluster.manager(context.cancel)).await?.1;
        Restic::connect(repository, cluster, manager, context)
            .await?
            .claim(generation, context.cancel)
            .await
    };
    match Box::pin(claim).await {
        Err(error) if !error.is_cancelled() => {
            let text = format!(
                "until the next backup, a replaced host that returns can write to the backups: {error}"
            );
            context.events.warn("", text);
            Ok(())
        }
        claimed => claimed,
    }
}

/// A copy loses the services that take backups, and is marked in case they are deployed again. Elsewhere, the job
/// is updated, so that the run during which the state was saved does not count as failed.
pub(super) async fn reset_backups(
    access: &SwarmAccess,
    is_copy: bool,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let client = access.services();
    let services = client.list(cancel).await?;
    let Some(job) = services.iter().find(|one| one.spec.name == BACKUP_JOB) else { return Ok(()) };
    if !is_copy {
        let update = ServiceUpdate { force: true, ..ServiceUpdate::default() };
        return Ok(client.update(job, &update, Resolve::Never, cancel).await.map(drop)?);
    }
    client.mark_as_copy(cancel).await?;
    for service in &services {
        if service.spec.labels.get(NAMESPACE_LABEL).is_some_and(|stack| stack == BACKUP_STACK) {
            client.remove(&service.id, cancel).await?;
        }
    }
    Ok(())
}

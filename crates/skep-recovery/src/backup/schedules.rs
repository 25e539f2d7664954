//! Keeps scheduled jobs and backups from running on data that is incomplete, or is only a copy.

use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_data::manager_state::ManagerState;
use skep_deploy::backups::{BACKUP_JOB, BACKUP_STACK};
use skep_service::{
    make::Resolve,
    schedule::{HOLD_LABEL, RESTORING, SCHEDULER_SERVICE},
    spec::ServiceUpdate,
    stack::NAMESPACE_LABEL,
};
use skep_swarm::{NodeId, NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

/// The value of the label in a copy, where it stays.
const COPY: &str = "copy";

/// Returns whether the swarm of a state starts scheduled jobs.
pub(super) fn has_scheduler(state: &ManagerState) -> bool {
    let services = state.read_objects().ok().and_then(|all| all.list_services());
    services.is_some_and(|all| all.iter().any(|one| one.name == SCHEDULER_SERVICE))
}

/// Labels the nodes of a state, so that the hold precedes the scheduler's first task.
pub(crate) fn hold_in_state(state: &mut ManagerState, is_copy: bool) -> Result<(), ClusterError> {
    if !has_scheduler(state) {
        return Ok(());
    }
    let mut nodes = state.read_objects()?.list_labels().unwrap_or_default();
    for labels in nodes.values_mut() {
        labels.entry(HOLD_LABEL.into()).or_insert(if is_copy { COPY } else { RESTORING }.into());
    }
    Ok(state.set_labels(&nodes)?)
}

/// Labels a node of a running swarm, unless it has the label for another reason.
pub(super) async fn hold_on_node(
    access: &SwarmAccess,
    node: &NodeId,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    if access.nodes.iter().any(|one| one.id == *node && one.labels.contains_key(HOLD_LABEL)) {
        return Ok(());
    }
    let label_add = [(HOLD_LABEL.into(), RESTORING.into())].into();
    let update = NodeUpdate { label_add, ..NodeUpdate::default() };
    Ok(Swarm::new(&access.manager).update(node, &update, cancel).await.map(drop)?)
}

/// Ends the hold of a restore, on one node or on all.
pub(super) async fn release_hold(
    access: &SwarmAccess,
    only: Option<&NodeId>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let swarm = Swarm::new(&access.manager);
    let update = NodeUpdate { label_rm: [HOLD_LABEL.into()].into(), ..NodeUpdate::default() };
    for node in swarm.nodes(cancel).await? {
        if only.is_none_or(|id| *id == node.id)
            && node.labels.get(HOLD_LABEL).is_some_and(|value| value == RESTORING)
        {
            swarm.update(&node.id, &update, cancel).await?;
        }
    }
    Ok(())
}

/// A copy loses the services that take backups, because its user may end the hold to try a job. Elsewhere, the job is
/// updated, so that the run during which the state was saved does not count as failed.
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
    for service in &services {
        if service.spec.labels.get(NAMESPACE_LABEL).is_some_and(|stack| stack == BACKUP_STACK) {
            client.remove(&service.id, cancel).await?;
        }
    }
    Ok(())
}

//! Nodes that are connected to their swarm, and still listed as down.
//!
//! A leader only marks a node as ready when it connects, never for a heartbeat. If the timer of the node's last session
//! expires at that moment, the node stays down until it connects again (`register` in swarmkit's `dispatcher.go`).

use skep_context::Context;
use skep_guest::{Command, certificate::restart_engine};
use skep_model::{MachineName, event::RECONNECT_STEP};
use skep_store::{Lock, StoreError};
use skep_swarm::{NodeState, quorum::needed};
use tokio_util::sync::CancellationToken;

use super::obstacle::Obstacle;
use crate::{
    Cluster, ClusterError,
    state::survey::{Survey, survey},
    store::locks,
};

/// `$1` matches remote ports in hexadecimal. The state 01 is `ESTABLISHED`.
const IS_CONNECTED: &str = r#"grep -qsE ":($1) 01 " /proc/net/tcp /proc/net/tcp6"#;

/// Returns the step that makes a node connect again, as a plan shows it.
pub fn describe_reconnection(machine: &MachineName) -> String {
    format!("~ restart the engine of {machine}")
}

/// Whether a node is down although it is connected, and the swarm can spare its engine for a restart. A restart would
/// not help a node that is cut off, and would stop the containers that still run there.
pub async fn is_stuck(
    cluster: &Cluster,
    survey: &Survey,
    machine: &MachineName,
    cancel: &CancellationToken,
) -> bool {
    let is_down = Obstacle::find(survey, machine) == Some(Obstacle::Listed(NodeState::Down));
    let Some(local) = survey.local(machine).filter(|_| is_down) else { return false };
    if local.is_manager {
        let nodes = survey.swarm_of(machine).and_then(|swarm| swarm.nodes.as_ref());
        let mut managers = nodes.into_iter().flatten().filter(|node| node.manager.is_some());
        let has_leader = |name| survey.local(name).is_some_and(|local| local.cluster.is_some());
        // With autolock, the manager would return locked.
        return !local.auto_lock
            && managers.all(|node| {
                node.is_reachable_manager()
                    && cluster.machine_of(node).is_none_or(|own| has_leader(&own.name))
            });
    }
    let ports =
        local.managers.iter().filter_map(|one| one.address.rsplit(':').next()?.parse().ok());
    let ports = Vec::from_iter(ports.map(|port: u16| format!("{port:04X}"))).join("|");
    let check =
        Command::script("looking for a connection to the managers", IS_CONNECTED).arg(ports);
    let checked = async {
        let guest = cluster.guest(cluster.machine(machine.as_str())?, cancel).await?;
        Ok::<_, ClusterError>(guest.run(&check, cancel).await?)
    };
    checked.await.is_ok()
}

/// Takes the quorum's lock for the restart of a manager. Returns `None` if another command holds the lock, or has
/// stopped a manager since the last survey.
pub(super) async fn lock_if_stuck(
    cluster: &Cluster,
    manager: &MachineName,
    cancel: &CancellationToken,
) -> Result<Option<Lock>, ClusterError> {
    let lock = match locks::try_quorum(cluster.home(), &cluster.record().name) {
        Err(StoreError::Locked { .. }) => return Ok(None),
        taken => taken?,
    };
    let found = survey(cluster, cancel).await?;
    Ok(is_stuck(cluster, &found, manager, cancel).await.then_some(lock))
}

/// Restarts the engine of a stuck node. It first announces the restart unless a plan has shown it, and warns if the quorum
/// needs that engine.
pub(super) async fn reconnect_node(
    cluster: &Cluster,
    survey: &Survey,
    machine: &MachineName,
    is_shown: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let guest = cluster.guest(cluster.machine(machine.as_str())?, context.cancel).await?;
    let step = context.events.step(machine, RECONNECT_STEP);
    if !is_shown {
        context.events.announce_steps(&[describe_reconnection(machine)]);
    }
    let managed = survey.swarm_of(machine).filter(|swarm| swarm.managers.contains(machine));
    if managed.map(|swarm| swarm.quorum().members).is_some_and(|all| needed(all) == all) {
        let text = "the swarm cannot be changed while its engine restarts; tasks on other nodes keep running";
        context.events.warn(machine, text);
    }
    Ok(step.end_with(restart_engine(&guest, context.cancel).await)?)
}

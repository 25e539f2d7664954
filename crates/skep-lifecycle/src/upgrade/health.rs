//! Whether a swarm can spare a node, and the key that the node needs to return.

use std::{ops::ControlFlow, time::Duration};

use secrecy::SecretString;
use skep_access::{
    Cluster, ClusterError,
    error::UpgradeError,
    state::{
        readiness::Obstacle,
        survey::{ELECTION_TIMEOUT, Survey},
    },
};
use skep_context::{Context, deadline_after, poll_for, scaled};
use skep_model::MachineName;
use skep_swarm::{LocalNodeState, Swarm};

use crate::guard::survey_after_role_changes;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns why a machine's node or a manager of its swarm is not ready.
pub(super) fn find_obstacle(
    cluster: &Cluster,
    survey: &Survey,
    machine: &MachineName,
) -> Option<String> {
    match Obstacle::find(survey, machine) {
        Some(Obstacle::Outside) => return None,
        Some(obstacle) => return Some(format!("{machine}: {obstacle}")),
        None => {}
    }
    let mut managers =
        survey.swarm_of(machine)?.nodes.iter().flatten().filter(|node| node.manager.is_some());
    managers.find_map(|node| {
        let obstacle = match cluster.machine_of(node) {
            _ if !node.is_reachable_manager() => Obstacle::Unreachable,
            // The machine has joined again, and the list does not show yet that its former node is lost.
            Some(own) if survey.node_of(&own.name).is_some_and(|now| now.id != node.id) => {
                Obstacle::Unreachable
            }
            own => Obstacle::find(survey, &own?.name)?,
        };
        Some(format!("manager {}: {obstacle}", node.called()))
    })
}

/// Waits until a machine has no obstacle, and returns the survey that shows it.
pub(super) async fn await_ready(
    cluster: &Cluster,
    machine: &MachineName,
    context: Context<'_>,
) -> Result<Survey, ClusterError> {
    let polled = poll_for(
        "a swarm that can spare a node",
        context.cancel,
        POLL_INTERVAL,
        deadline_after(2 * scaled(ELECTION_TIMEOUT)),
        || async {
            let (survey, changing) =
                survey_after_role_changes(cluster, std::slice::from_ref(machine), context.cancel)
                    .await?;
            let changing = changing.first().map(|name| format!("the role of {name} is changing"));
            match changing.or_else(|| find_obstacle(cluster, &survey, machine)) {
                None => Ok(ControlFlow::Break(survey)),
                Some(reason) if survey.locked().is_empty() => Ok(ControlFlow::Continue(reason)),
                Some(reason) => Err(ClusterError::from(UpgradeError::NotReady { reason })),
            }
        },
    );
    Ok(polled.await?.met().map_err(|reason| UpgradeError::NotReady { reason })?)
}

/// Returns the key of a swarm with autolock, if a manager can provide it.
pub(super) async fn read_unlock_key(
    survey: &Survey,
    context: Context<'_>,
) -> Result<Option<SecretString>, ClusterError> {
    let mut locking =
        survey.parts.iter().filter(|(_, part)| part.local().is_some_and(|local| local.auto_lock));
    let Some(manager) = locking.find_map(|(name, _)| survey.engine(name)) else { return Ok(None) };
    Ok(Swarm::new(manager).unlock_key(context.cancel).await?)
}

/// Unlocks a machine's node, if it is locked.
pub(super) async fn unlock_node(
    cluster: &Cluster,
    machine: &MachineName,
    key: Option<&SecretString>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let swarm =
        Swarm::new(&cluster.engine(cluster.machine(machine.as_str())?, context.cancel).await?);
    let local = swarm.local(context.cancel).await?;
    if local.state == LocalNodeState::Locked {
        let key = key.ok_or_else(|| ClusterError::NotManager {
            machine: machine.clone(),
            local: Box::new(local),
        })?;
        let step = context.events.step(machine, "unlocking");
        step.end_with(swarm.unlock(key, scaled(ELECTION_TIMEOUT), context.cancel).await)?;
    }
    Ok(())
}

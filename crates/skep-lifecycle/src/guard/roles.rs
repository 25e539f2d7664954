//! Waits for changes of roles before machines stop, also for those of the docker CLI.
//!
//! A promoted node is listed without a manager's status until it has joined the Raft group, and may do so at any moment.
//! A demoted node that stops with a manager's certificate joins the group again when it starts, and then ends its
//! manager: the group has a member that never votes.

use std::time::Duration;

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError, MachineRecord,
    connect::demotion::ROLE_CHANGE_TIMEOUT,
    state::survey::{self, Part, Survey},
};
use skep_context::{Unmet, deadline_after, poll_for, scaled};
use skep_model::{MachineName, Role};
use skep_swarm::NodeState;
use tokio_util::sync::CancellationToken;

use super::node_lookup::{MachineMembership, membership_of};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns a survey from after the role changes of `targets`, and the targets whose change did not end in time.
pub(crate) async fn survey_after_role_changes(
    cluster: &Cluster,
    targets: &[MachineName],
    cancel: &CancellationToken,
) -> Result<(Survey, Vec<MachineName>), ClusterError> {
    let machines = cluster.machines(targets)?;
    let polled = poll_for(
        "the end of role changes",
        cancel,
        POLL_INTERVAL,
        deadline_after(scaled(ROLE_CHANGE_TIMEOUT)),
        async || {
            let found = survey::survey_once_led(cluster, cancel).await?;
            let changing = machines.iter().map(async |machine| {
                is_changing_role(cluster, &found, machine, cancel)
                    .await
                    .then(|| machine.name.clone())
            });
            let changing: Vec<_> = join_all(changing).await.into_iter().flatten().collect();
            let reason = changing.first().map(|name| format!("the role of {name} is changing"));
            Ok::<_, ClusterError>(Unmet::continue_if(reason, (found, changing)))
        },
    );
    let ended = polled.await?.met().unwrap_or_else(|late| late.seen);
    if cancel.is_cancelled() { Err(ClusterError::Cancelled) } else { Ok(ended) }
}

async fn is_changing_role(
    cluster: &Cluster,
    survey: &Survey,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> bool {
    let MachineMembership::Listed(place, ids) = membership_of(cluster.record(), survey, machine)
    else {
        return false;
    };
    let mut nodes = survey.swarms[place].nodes.iter().flatten();
    // A member of the group is judged as a manager, also while it is being demoted.
    let node = nodes.find(|node| ids.first() == Some(&node.id) && node.manager.is_none());
    let Some(node) = node.filter(|node| node.state != NodeState::Down) else { return false };
    match survey.part(&machine.name) {
        Some(Part::Off(_)) | None => false,
        Some(Part::Silent(_)) => node.role == Role::Manager,
        Some(Part::Known(local)) if local.node.as_ref() != Some(&node.id) => false,
        Some(Part::Known(local)) => {
            node.role == Role::Manager
                || local.is_manager
                // Without an answer, the word of its engine and of the managers counts.
                || matches!(cluster.has_manager_certificate(machine, cancel).await, Ok(true))
        }
    }
}

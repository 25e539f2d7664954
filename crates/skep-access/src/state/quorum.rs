//! A swarm without a leader: whether it will elect one, and whether starting machines can restore its quorum.

use std::{collections::BTreeMap, time::Duration};

use skep_context::{Unmet, deadline_after, poll_for, scaled};
use skep_model::{MachineName, MachineState, Role};
use skep_swarm::{LocalNodeState, quorum::needed};
use tokio_util::sync::CancellationToken;

use crate::{
    Cluster, ClusterError, ClusterRecord, MachineRecord,
    state::{
        participation::is_on_its_way,
        survey::{ELECTION_TIMEOUT, ObservedSwarm, Part, Survey, survey, survey_with},
    },
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Queries all engines. Waits for a leader if all machines respond, and enough managers are among them.
pub async fn survey_after_election(
    cluster: &Cluster,
    states: &BTreeMap<MachineName, MachineState>,
    cancel: &CancellationToken,
) -> Result<Survey, ClusterError> {
    let record = cluster.record();
    let polled = poll_for(
        "an election",
        cancel,
        POLL_INTERVAL,
        deadline_after(scaled(ELECTION_TIMEOUT)),
        async || {
            let survey = survey_with(cluster, states, cancel).await?;
            let is_electing = survey.parts.iter().all(|(_, part)| part.local().is_some())
                && survey.locked().is_empty()
                && match survey.swarm_of_cluster(record) {
                    Some(swarm) => {
                        swarm.nodes.is_none() && can_elect(record, &survey, swarm, |_| false)
                    }
                    None => {
                        record.machines.iter().any(|machine| is_starting_manager(&survey, machine))
                    }
                };
            if is_electing {
                cluster.home().renew_observation();
            }
            let reason = is_electing.then_some("no manager lists the nodes");
            Ok::<_, ClusterError>(Unmet::continue_if(reason, survey))
        },
    );
    // A late survey has no list of nodes, which its readers report as a swarm without a leader.
    let survey = polled.await?.met().unwrap_or_else(|late| late.seen);
    if cancel.is_cancelled() { Err(ClusterError::Cancelled) } else { Ok(survey) }
}

impl Cluster {
    /// Returns whether managers remain, but too few for a quorum even if all machines start.
    ///
    /// # Errors
    /// As [`survey`].
    pub async fn has_lost_quorum(&self, cancel: &CancellationToken) -> Result<bool, ClusterError> {
        match refuse_lost_quorum(self, &survey(self, cancel).await?).await {
            Err(ClusterError::NoSwarm { .. }) => Ok(true),
            other => other.map(|()| false),
        }
    }
}

/// Returns an error if managers remain, but too few have the swarm's state for a quorum.
pub async fn refuse_lost_quorum(cluster: &Cluster, survey: &Survey) -> Result<(), ClusterError> {
    let record = cluster.record();
    let swarm = without_leader(record, survey).filter(|swarm| !swarm.managers.is_empty());
    let Some(swarm) = swarm else { return Ok(()) };
    let disks = cluster.home().provider(record.driver).disks(&record.name).await?;
    let has_state = |name: &MachineName| {
        disks.contains(name) || !matches!(survey.part(name), Some(Part::Off(MachineState::Absent)))
    };
    if can_elect(record, survey, swarm, has_state) {
        return Ok(());
    }
    Err(ClusterError::no_swarm(&record.name, survey.doubt(swarm)))
}

/// Returns the cluster's swarm if no manager lists its nodes.
pub fn without_leader<'s>(record: &ClusterRecord, survey: &'s Survey) -> Option<&'s ObservedSwarm> {
    survey.swarm_of_cluster(record).filter(|swarm| swarm.nodes.is_none())
}

/// Returns whether a manager has not read its node's ID yet.
fn is_starting_manager(survey: &Survey, machine: &MachineRecord) -> bool {
    machine.role == Some(Role::Manager)
        && machine.node.is_some()
        && survey.local(&machine.name).is_some_and(|local| local.state == LocalNodeState::Pending)
}

/// Returns whether enough managers can vote. `may_return` decides for machines that do not respond.
fn can_elect(
    record: &ClusterRecord,
    survey: &Survey,
    swarm: &ObservedSwarm,
    may_return: impl Fn(&MachineName) -> bool,
) -> bool {
    let can_vote = |machine: &&MachineRecord| {
        let address = record.address(machine).map(|address| address.to_string());
        let was_manager = machine.role == Some(Role::Manager)
            || address.is_some_and(|address| swarm.manager_hosts.contains(&address));
        match survey.local(&machine.name) {
            Some(local) if local.is_manager || local.state == LocalNodeState::Locked => true,
            Some(local) => was_manager && is_on_its_way(local),
            None => was_manager && may_return(&machine.name),
        }
    };
    record.machines.iter().filter(can_vote).count() >= needed(swarm.known_managers)
}

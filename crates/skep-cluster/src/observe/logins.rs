//! What logins to the running machines of a cluster show: wrong clocks, stuck nodes, and machines that only this host
//! cannot reach.

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError, ClusterRecord, MachineRecord,
    state::{
        problems::{MachineProblem, find_problems},
        readiness::is_stuck,
        survey::{Part, Survey, query_timeout},
    },
};
use skep_model::{Advice, MachineName};
use skep_spec::{ClusterSpec, Nodes};
use skep_swarm::NodeState;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The machines whose logins need an operation of their own.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    pub(crate) wrong_clocks: Vec<MachineName>,
    /// Machines that accept no login, but whose nodes are ready. A restart would stop tasks that work.
    pub(crate) failing: Vec<MachineName>,
    /// Machines whose nodes are connected, and still listed as down.
    pub(crate) stuck: Vec<MachineName>,
}

impl Logins {
    /// Checks the machines that the cluster keeps.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] for a machine whose keys are lost, which no operation repairs.
    pub(super) async fn check(
        cluster: &Cluster,
        target: &ClusterRecord,
        spec: &ClusterSpec,
        survey: &Survey,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let record = cluster.record();
        let is_kept = |one: &&MachineRecord| match &spec.nodes {
            Nodes::Exactly(nodes) => nodes.iter().any(|node| node.name == one.name),
            _ => target.machine(one.name.as_str()).is_some(),
        };
        let nodes = || survey.swarms.iter().flat_map(|swarm| swarm.nodes.iter().flatten());
        let mut checks = Vec::new();
        for machine in record.machines.iter().filter(is_kept) {
            let is_ready = nodes().any(|node| {
                Some(&node.id) == machine.node.as_ref() && node.state == NodeState::Ready
            });
            let part = survey.part(&machine.name);
            if matches!(part, Some(Part::Known(_) | Part::Silent(_)))
                && let Some(lost) = cluster.find_lost_key(machine)
            {
                let fix = Advice::RemoveMachine(machine.name.clone());
                return Err(ClusterError::Guarded { reason: lost.to_string().into(), fix });
            }
            checks.push(async move {
                let has_wrong_clock = matches!(part, Some(Part::Known(_)))
                    && record.driver.features().has_own_clock()
                    && find_problems(cluster, machine, cancel)
                        .await
                        .iter()
                        .any(|one| matches!(one, MachineProblem::Clock { .. }));
                let is_failing = matches!(part, Some(Part::Silent(_)))
                    && is_ready
                    && !matches!(
                        timeout(query_timeout(record), cluster.guest(machine, cancel)).await,
                        Ok(Ok(_))
                    );
                let is_stuck = is_stuck(cluster, survey, &machine.name, cancel).await;
                (&machine.name, has_wrong_clock, is_failing, is_stuck)
            });
        }
        let mut logins = Self::default();
        for (name, has_wrong_clock, is_failing, is_stuck) in join_all(checks).await {
            logins.stuck.extend(is_stuck.then(|| name.clone()));
            logins.wrong_clocks.extend(has_wrong_clock.then(|| name.clone()));
            logins.failing.extend(is_failing.then(|| name.clone()));
        }
        Ok(logins)
    }
}

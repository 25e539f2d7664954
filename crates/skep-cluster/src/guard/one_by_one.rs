//! Runs work that interrupts machines' engines: for managers one by one.

use std::time::Duration;

use futures_util::future::join_all;
use skep_context::{Context, after, poll_until, scaled, when};
use skep_model::MachineName;
use skep_swarm::{Expected, LocalNodeState, Node, NodeId, Swarm, SwarmError};
use tokio::time::Instant;

use super::{
    standing::{Standing, corrected, standing},
    verdict::Loss,
};
use crate::{Cluster, ClusterError, MachineFailure, MachineRecord, state::survey::Survey};

/// Timeout for a manager to rejoin the others. Emulated engines take half a minute to elect a leader.
const BACK: Duration = Duration::from_secs(60);
/// Interval between queries whether a manager has found its swarm.
const INTERVAL: Duration = Duration::from_millis(50);

/// Runs `work` for machines. Active managers follow one by one, each after the previous one has
/// rejoined the swarm, so that a swarm that can spare one manager keeps its quorum. The leader is
/// last, because the others need 10 s to elect a new one. All other machines are processed
/// meanwhile, in parallel. If a manager does not return, the remaining ones are skipped. If the
/// machines are not expected to return, all are processed in parallel.
pub(crate) async fn one_by_one<'m, F: Future<Output = Result<(), ClusterError>>>(
    cluster: &Cluster,
    survey: &Survey,
    loss: Option<Loss>,
    machines: &[&'m MachineRecord],
    context: Context<'_>,
    work: impl Fn(&'m MachineRecord) -> F,
) -> Vec<MachineFailure> {
    let failed =
        |machine: &MachineRecord, error| MachineFailure { machine: machine.name.clone(), error };
    let (mut managers, others): (Vec<_>, Vec<_>) = machines
        .iter()
        .map(|machine| {
            let comes_back = loss == Some(Loss::Restart);
            let node = comes_back.then(|| taking_part(cluster, survey, machine));
            (*machine, node.flatten())
        })
        .partition(|(_, node)| node.is_some());
    managers.sort_by_key(|(_, node)| node.as_ref().is_some_and(Node::is_leader));
    let managers = async {
        let mut failures = Vec::new();
        let mut gone: Option<&MachineName> = None;
        let mut left = managers.into_iter().peekable();
        while let Some((machine, node)) = left.next() {
            if let Some(gone) = gone {
                let manager = gone.clone();
                failures.push(failed(machine, ClusterError::LeftAsItIs { manager }));
                continue;
            }
            if let Err(error) = work(machine).await {
                gone = Some(&machine.name);
                failures.push(failed(machine, error));
                continue;
            }
            let locks = survey.local(&machine.name).is_some_and(|local| local.auto_lock);
            if let (Some(node), true, false) = (node, left.peek().is_some(), locks)
                && let Err(error) = see_back(cluster, machine, &node.id, context).await
            {
                gone = Some(&machine.name);
                failures.push(failed(machine, error));
            }
        }
        failures
    };
    let others =
        join_all(others.into_iter().map(|(machine, _)| async {
            work(machine).await.map_err(|error| failed(machine, error))
        }));
    let (mut failures, others) = tokio::join!(managers, others);
    failures.extend(others.into_iter().filter_map(Result::err));
    let place = |name: &MachineName| machines.iter().position(|machine| machine.name == *name);
    failures.sort_by_key(|failure| place(&failure.machine));
    failures
}

/// Returns a machine's node if it is an active manager.
fn taking_part(cluster: &Cluster, survey: &Survey, machine: &MachineRecord) -> Option<Node> {
    let Standing::Listed(place, ids) = standing(cluster.record(), survey, machine) else {
        return None;
    };
    let nodes = corrected(cluster.record(), survey, place);
    let own = nodes.into_iter().find(|node| ids.first() == Some(&node.id))?;
    own.is_reachable_manager().then_some(own)
}

/// Waits until a manager has rejoined its swarm. Queries the manager itself first, because the
/// others notice its absence only after some seconds, and list it as reachable until then.
async fn see_back(
    cluster: &Cluster,
    machine: &MachineRecord,
    node: &NodeId,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Context { events, cancel, .. } = context;
    let end = after(scaled(BACK));
    let swarm = Swarm::new(&cluster.engine(machine, cancel).await?);
    let step = events.step(&machine.name, "waiting for it to rejoin the swarm");
    let back = async {
        // After the timeout, the list of nodes decides.
        let _ = poll_until(cancel, INTERVAL, end, async || {
            let local = swarm.local(cancel).await?;
            Ok::<_, SwarmError>(when(local.is_manager || local.state == LocalNodeState::Locked))
        })
        .await?;
        let left = end.saturating_duration_since(Instant::now()).max(INTERVAL);
        let expected = [Expected::id(node).as_manager()];
        swarm.wait_until_ready(&expected, left, cancel).await
    };
    step.end_with(back.await)?;
    Ok(())
}

//! Managers that a swarm has continued without. Their disks have its old state, with which enough of them would elect a
//! leader of their own. So none starts with the others, and one that the user starts loses its node.

use skep_access::{
    Cluster, ClusterError, ClusterRecord,
    error::RecoveryError,
    state::survey::{Part, Survey, survey},
    store::{locks, marks},
};
use skep_context::Context;
use skep_model::{Advice, MachineName, MachineState, Reason, Role};
use skep_swarm::{Node, NodeState};
use tokio_util::sync::CancellationToken;

use crate::machines::reset::{reset_node, save_state};

/// Returns the managers that the swarm has continued without, which do not start with their cluster. There are none
/// once all other managers are removed.
///
/// # Errors
/// [`ClusterError::Store`].
pub fn list_gone(cluster: &Cluster) -> Result<Vec<MachineName>, ClusterError> {
    let mut gone = Vec::new();
    let mut has_successor = false;
    for machine in &cluster.record().machines {
        let shares_node = machine.node.is_some()
            && cluster.record().machines.iter().filter(|one| one.node == machine.node).count() > 1;
        match marks::gone(&cluster.files(&machine.name)).get()? {
            Some(mark) if mark.node == machine.node || shares_node => {
                gone.push(machine.name.clone());
            }
            _ => has_successor |= machine.role == Some(Role::Manager),
        }
    }
    gone.retain(|_| has_successor);
    Ok(gone)
}

/// Marks the managers that did not respond when another one became the only manager.
pub fn mark_missing(cluster: &Cluster, survey: &Survey) -> Result<(), ClusterError> {
    for machine in &cluster.record().machines {
        let mark = marks::gone(&cluster.files(&machine.name));
        let is_missing = machine.node.is_some() && survey.local(&machine.name).is_none();
        if machine.role == Some(Role::Manager) && is_missing && !mark.is_set() {
            mark.set(marks::Gone { node: machine.node.clone(), is_declared: false })?;
        }
    }
    Ok(())
}

/// Clears the marks of machines that no longer have the old state, or that the swarm has accepted again.
pub fn clear_returned(cluster: &Cluster, survey: &Survey) -> Result<(), ClusterError> {
    let mark = |name| marks::gone(&cluster.files(name));
    // The old swarm would not reach a manager of the new one.
    let is_successor =
        |name| !mark(name).is_set() && survey.node_of(name).is_some_and(Node::is_reachable_manager);
    for (name, part) in survey.parts.iter().filter(|(name, _)| mark(name).is_set()) {
        let is_accepted = has_ready_node(survey, name)
            && part.local().is_some_and(|local| local.cluster.is_some())
            && survey.swarm_of(name).is_some_and(|swarm| swarm.managers.iter().any(is_successor));
        if is_accepted || part.local().is_some_and(|local| !local.may_be_manager()) {
            mark(name).clear()?;
        }
    }
    Ok(())
}

/// Whether a machine's node is ready, and its own. If a backup was taken on it, another machine has restarted with its ID.
fn has_ready_node(survey: &Survey, name: &MachineName) -> bool {
    survey.node_of(name).is_some_and(|node| {
        let locals = survey.parts.iter().filter_map(|(_, part)| part.local());
        let holders = locals.filter(|local| local.node.as_ref() == Some(&node.id));
        node.state == NodeState::Ready && holders.count() == 1
    })
}

/// Whether a manager that is not gone has a quorum: only then does it know its swarm's ID.
fn has_working_swarm(survey: &Survey, gone: &[MachineName]) -> bool {
    let mut others = survey.parts.iter().filter(|(name, _)| !gone.contains(name));
    others.any(|(_, part)| part.local().is_some_and(|local| local.cluster.is_some()))
}

/// Refuses a repair of the cluster that would start or revive machines that are gone. `stays` tells which are kept.
pub async fn check_repair(
    cluster: &Cluster,
    survey: &Survey,
    stays: impl Fn(&MachineName) -> bool,
) -> Result<(), ClusterError> {
    let gone = list_gone(cluster)?;
    let mut machines = Vec::new();
    let ClusterRecord { name: cluster_name, driver, .. } = cluster.record();
    let works = has_working_swarm(survey, &gone);
    for name in gone {
        let has_state = match survey.part(&name) {
            // One that only failed to respond still runs, with the old state.
            Some(Part::Known(local)) => local.may_be_manager() && !has_ready_node(survey, &name),
            Some(Part::Off(MachineState::Absent)) => {
                cluster.home().provider(*driver).disks(cluster_name).await?.contains(&name)
            }
            _ => true,
        };
        let is_declared =
            marks::gone(&cluster.files(&name)).get()?.is_some_and(|mark| mark.is_declared);
        if has_state && (!works || is_declared && stays(&name)) {
            machines.push(name);
        }
    }
    if machines.is_empty() { Ok(()) } else { Err(RecoveryError::Gone { machines }.into()) }
}

/// Refuses to start machines that are gone, unless their nodes are reset afterwards and the swarm works without them.
pub async fn check_start(
    cluster: &Cluster,
    names: &[MachineName],
    resets: bool,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let gone = list_gone(cluster)?;
    let machines: Vec<_> = names.iter().filter(|name| gone.contains(name)).cloned().collect();
    if machines.is_empty() || resets && has_working_swarm(&survey(cluster, cancel).await?, &gone) {
        return Ok(());
    }
    Err(RecoveryError::Gone { machines }.into())
}

/// Runs `start`. A machine that is gone then saves its old state and leaves, before the next one starts.
pub(crate) async fn start_alone(
    cluster: &Cluster,
    name: &MachineName,
    start: impl Future<Output = Result<(), ClusterError>>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if list_gone(cluster)?.contains(name) {
        let _lock = locks::quorum(cluster.home(), &cluster.record().name, context).await?;
        start.await?;
        clear_returned(cluster, &survey(cluster, context.cancel).await?)?;
        if marks::gone(&cluster.files(name)).is_set() {
            save_state(cluster, name, context).await?;
            reset_node(cluster, name, context).await?;
            let advice = Advice::JoinAgain(cluster.record().name.clone());
            let text = "it has left the old swarm, and keeps its volumes";
            context.events.warn(name, Reason::new(text, advice));
        }
    } else {
        start.await?;
    }
    Ok(marks::gone(&cluster.files(name)).clear()?)
}

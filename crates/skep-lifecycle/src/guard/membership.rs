//! Protects swarms from commands that initialize, leave or dissolve one.

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    connect::engines::swarm_part,
    error::RecoveryError,
    state::survey::{Part, Survey, survey},
};
use skep_context::Context;
use skep_data::manager_state::ManagerState;
use skep_model::{Advice, MachineName, Reason, Role};
use skep_swarm::{LocalNodeState, LocalState};
use tokio_util::sync::CancellationToken;

use super::{decision::GuardDecision, guard_leaving_with, survey_after_role_changes};

/// Refuses a second swarm, and a new one on a machine that may have the last copy of another.
pub async fn guard_initialization(
    cluster: &Cluster,
    machine: &MachineName,
    force_new_cluster: bool,
    force: bool,
    context: Context<'_>,
) -> Result<Survey, ClusterError> {
    let found = survey(cluster, context.cancel).await?;
    // A manager that only misses the others can continue alone.
    let is_stuck = |local: &&LocalState| {
        is_inactive_manager(local) && !(force_new_cluster && local.is_manager)
    };
    if let Some(local) = found.local(machine).filter(is_stuck) {
        return Err(ClusterError::NotManager {
            machine: machine.clone(),
            local: Box::new(local.clone()),
        });
    }
    if !force_new_cluster || !force && is_empty(cluster, machine, &found, context.cancel).await? {
        return found.may_found(machine, cluster.record()).map(|()| found);
    }
    if has_autolock(cluster, machine, &found, context).await? {
        return Err(RecoveryError::Autolock { machine: machine.clone() }.into());
    }
    let others = |is_wanted: &dyn Fn(&MachineName, &Part) -> bool| -> Vec<&str> {
        let others =
            found.parts.iter().filter(|(other, part)| other != machine && is_wanted(other, part));
        others.map(|(other, _)| other.as_str()).collect()
    };
    let running = others(&|other, part| {
        let is_manager =
            |local: &LocalState| local.is_manager || local.state == LocalNodeState::Locked;
        part.local().is_some_and(is_manager) || found.role_of(other) == Some(Role::Manager)
    });
    if !running.is_empty() {
        let verb = if running.len() == 1 { "is a manager" } else { "are managers" };
        let text =
            format!("{} {verb} too and would keep running as a second swarm", running.join(", "));
        let fix = Advice::First(vec!["start or unlock the missing managers".into()]);
        GuardDecision::refuse(text, fix).enforce(force, context.events)?;
    }
    let missing = others(&|other, part| {
        part.local().is_none()
            && cluster.machine(other.as_str()).is_ok_and(|one| one.role == Some(Role::Manager))
    });
    if !missing.is_empty() {
        let missing = missing.join(", ");
        let text = format!(
            "{missing} did not respond and will still belong to the old swarm when they return"
        );
        context.events.warn("", text);
    }
    Ok(found)
}

/// Whether a machine has no state to continue with, so that a forced new cluster would be an empty swarm.
async fn is_empty(
    cluster: &Cluster,
    name: &MachineName,
    found: &Survey,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    if found.local(name).is_none_or(|local| local.state != LocalNodeState::Inactive) {
        return Ok(false);
    }
    let machine = cluster.machine(name.as_str())?;
    match machine.system().has_login() {
        true => Ok(!has_manager_files(cluster, machine, cancel).await?),
        false => Ok(machine.role != Some(Role::Manager)),
    }
}

/// Returns whether a machine's disk has the files of a manager. Its engine reports no swarm all the same if the node has
/// failed to restart.
///
/// # Errors
/// Those of the machine's engine and of its shell.
pub async fn has_manager_files(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    let engine = cluster.engine(machine, cancel).await?;
    Ok(cluster.has_identity(machine, &engine, cancel).await?
        && cluster.has_manager_certificate(machine, cancel).await?)
}

/// Whether a manager's key is encrypted. Its engine only reports the setting while it has a quorum.
async fn has_autolock(
    cluster: &Cluster,
    name: &MachineName,
    found: &Survey,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    let machine = cluster.machine(name.as_str())?;
    let local = match found.local(name) {
        Some(local) => local.clone(),
        None => swarm_part(cluster, name.as_str(), context.cancel).await?,
    };
    if !local.is_manager || local.auto_lock || local.cluster.is_some() {
        return Ok(local.auto_lock);
    }
    // A damaged state is an error as well: the engine could not restart with it.
    Ok(Box::pin(ManagerState::read_from(cluster, machine, context.cancel)).await?.is_locked())
}

/// Refuses that machines leave if the swarm loses its quorum, or its latest state.
pub async fn guard_departure(
    cluster: &Cluster,
    names: &[MachineName],
    force: bool,
    context: Context<'_>,
) -> Result<Survey, ClusterError> {
    let (found, changing) = survey_after_role_changes(cluster, names, context.cancel).await?;
    for name in names {
        let Some(local) = found.local(name) else {
            // Fails with the reason, before another machine has left.
            cluster.engine(cluster.machine(name.as_str())?, context.cancel).await?;
            continue;
        };
        // The engine lets a node in state `error` leave without force, even with the only copy of the swarm's state.
        if is_inactive_manager(local) && !force {
            return Err(refuse_lost_state(cluster, name, local));
        }
    }
    guard_leaving_with(cluster, &found, &changing, names, force, context.events).map(|()| found)
}

fn is_inactive_manager(local: &LocalState) -> bool {
    local.state != LocalNodeState::Active && local.may_be_manager()
}

fn refuse_lost_state(cluster: &Cluster, name: &MachineName, local: &LocalState) -> ClusterError {
    let cluster = cluster.record().name.clone();
    let (is, first) = match (local.state, local.problem().as_str()) {
        (LocalNodeState::Locked, _) => {
            ("is locked, so it is a manager".to_owned(), Advice::Unlock(cluster))
        }
        (state, "") => (format!("may be a manager (state {state})"), Advice::LookAt(cluster)),
        (state, error) => {
            (format!("may be a manager (state {state}: {error})"), Advice::LookAt(cluster))
        }
    };
    let reason = format!("{name} {is}; its copy of the swarm's state would be lost").into();
    ClusterError::Guarded { reason, fix: Advice::First(vec![first]) }
}

/// Refuses to dissolve a swarm with managers outside the cluster, or with a machine that does not respond.
pub async fn guard_dissolution(
    cluster: &Cluster,
    context: Context<'_>,
) -> Result<Survey, ClusterError> {
    let record = cluster.record();
    let name = &cluster.record().name;
    let found = survey(cluster, context.cancel).await?;
    found.only_one_swarm(record)?;
    let is_away = |one: &&MachineRecord| one.node.is_some() && found.local(&one.name).is_none();
    let away: Vec<_> = record.machines.iter().filter(is_away).map(|one| one.name.clone()).collect();
    if let Some(first) = away.first() {
        let text =
            format!("{first} does not respond and would return as a node of a deleted swarm");
        return Err(ClusterError::Request { reason: Reason::new(text, Advice::Start(away)) });
    }
    if found.swarms.iter().any(|swarm| !swarm.has_own_managers(&record.addresses())) {
        let text = format!("the swarm has managers outside cluster {name}");
        return Err(ClusterError::Request { reason: text.into() });
    }
    Ok(found)
}

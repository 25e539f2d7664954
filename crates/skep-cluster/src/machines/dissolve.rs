//! Dissolves a cluster's swarm with all its services. The machines remain, with their images and volumes.

use skep_context::Context;
use skep_model::{Advice, ClusterName, MachineName, Reason};
use skep_swarm::Swarm;

use crate::{
    Cluster, ClusterError, Home, MachineRecord,
    machines::power::all_at_once,
    state::survey::{Survey, survey},
    store::locks,
};

/// Makes every machine of a cluster leave its swarm, managers last. Returns the number of machines.
///
/// # Errors
/// [`ClusterError::Request`] before anything changes, if the swarm has managers outside the
/// cluster, or if a machine does not respond, which would later return as a node of the dissolved
/// swarm; [`ClusterError::Partly`] with the machines that did not leave: repeat the command to
/// resume.
pub async fn dissolve(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<usize, ClusterError> {
    // Before the lock, which would create a directory for an unknown name.
    Cluster::open(home, name)?;
    let _lock = home.lock(name)?;
    let cluster = Cluster::open(home, name)?;
    let record = cluster.record();
    let _machines = locks::machines(home, name, record.machines.iter().map(|one| &one.name))?;
    let found = check(&cluster, context).await?;
    let is_node =
        |one: &&MachineRecord| found.local(&one.name).is_some_and(|local| local.node.is_some());
    let is_manager =
        |one: &&MachineRecord| found.local(&one.name).is_some_and(|local| local.is_manager);
    let (managers, workers): (Vec<_>, Vec<_>) =
        record.machines.iter().filter(is_node).partition(is_manager);
    for leaving in [workers, managers] {
        all_at_once(&leaving, context, async |machine| {
            let step = context.events.step(&machine.name, "leaving the swarm");
            let left = async {
                let engine = cluster.engine(machine, context.cancel).await?;
                Swarm::new(&engine).leave(true, context.cancel).await?;
                Ok::<_, ClusterError>(())
            };
            step.end_with(left.await)
        })
        .await?;
    }
    found.save_in(home, name, |record| {
        record.swarm = None;
        record.stacks.clear();
        record.machines.iter_mut().for_each(|machine| machine.node = None);
    })?;
    Ok(record.machines.len())
}

/// Queries the engines, and refuses as [`dissolve`] does.
pub(crate) async fn check(cluster: &Cluster, context: Context<'_>) -> Result<Survey, ClusterError> {
    let (record, name) = (cluster.record(), &cluster.record().name);
    let found = survey(cluster, context.cancel).await?;
    found.only_one_swarm(record)?;
    refuse(record.machines.as_slice(), &found)?;
    if found.swarms.iter().any(|swarm| !swarm.has_own_managers(&record.addresses())) {
        let text = format!("the swarm has managers outside cluster {name}");
        return Err(ClusterError::Request { reason: text.into() });
    }
    Ok(found)
}

/// Returns an error if a machine that was a node cannot be queried.
fn refuse(machines: &[MachineRecord], found: &Survey) -> Result<(), ClusterError> {
    let away = |one: &&MachineRecord| one.node.is_some() && found.local(&one.name).is_none();
    let away: Vec<&MachineName> = machines.iter().filter(away).map(|one| &one.name).collect();
    let [first, ..] = away[..] else { return Ok(()) };
    let text = format!("{first} does not respond and would return as a node of a deleted swarm");
    let reason = Reason::new(text, Advice::Start(away.into_iter().cloned().collect()));
    Err(ClusterError::Request { reason })
}

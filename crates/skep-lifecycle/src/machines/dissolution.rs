//! Dissolves a cluster's swarm with all its services. The machines remain, with their images and volumes.

use skep_access::{Cluster, ClusterError, MachineRecord, state::survey::Survey};
use skep_context::Context;
use skep_swarm::Swarm;

use crate::machines::switch::all_at_once;

/// Makes every machine of a cluster leave its swarm, managers last. Returns the number of machines.
pub async fn dissolve_swarm(
    cluster: &Cluster,
    found: &Survey,
    context: Context<'_>,
) -> Result<usize, ClusterError> {
    let home = cluster.home();
    let record = cluster.record();
    let name = &cluster.record().name;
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

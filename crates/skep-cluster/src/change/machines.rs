//! Changes of single machines, and of all machines of a cluster.

use std::sync::Arc;

use skep_access::{Cluster, ClusterError, Home};
use skep_context::Context;
use skep_lifecycle::{
    import::machine::ImportedMachine,
    machines::{NewMachine, Stage, down::Removed, switch_all::StandbyMode},
};
use skep_model::{ClusterName, MachineName};

use super::{
    action::{ClusterAction, MachineAction, plan_removal},
    planned::Change,
};
use crate::{
    executor::Executor,
    operation::{Locks, Operation},
};

/// Creates a machine outside of any swarm, as [`create`](crate::machines::create()) does. Also copies the images to it
/// that the cluster's services use, and that no registry has.
pub fn create_machine<'a>(
    home: &'a Home,
    machine: &'a NewMachine,
    on_stage: impl Fn(Stage) + Send + Sync + 'a,
    context: Context<'a>,
) -> Change<'a, Cluster> {
    let executor = Executor::new(home, &machine.default_cluster, context).with_stages(on_stage);
    Change::of_phase(executor, Operation::CreateMachine(Box::new(machine.clone())))
}

pub(crate) fn import_machine<'a>(
    home: &Home,
    machine: ImportedMachine,
    context: Context<'a>,
) -> Change<'a, ()> {
    let executor = Executor::new(home, machine.cluster(), context);
    Change::of_phase(executor, Operation::ImportMachine(Arc::new(machine)))
}

/// Applies an action to existing machines. Unless forced, it is refused if their swarm would lose its quorum.
pub fn machines<'a>(
    cluster: &'a Cluster,
    names: &'a [String],
    action: MachineAction,
    force: bool,
    context: Context<'a>,
) -> Change<'a, ()> {
    let executor = Executor::of_cluster(cluster, context).with_force(force);
    Change::new(executor, move || action.plan_phases(cluster, names, force, context.cancel))
        .claiming(action.claim(cluster, names))
}

/// As [`MachineAction::Remove`], for callers that ask for confirmation: the effects on services are only in the plan,
/// not in warnings. Results in the machines that their swarm still lists, because no manager responded.
///
/// # Errors
/// As [`guard`](crate::guard::guard()).
pub async fn remove_machines<'a>(
    cluster: &'a Cluster,
    names: &[MachineName],
    force: bool,
    context: Context<'a>,
) -> Result<Change<'a, Vec<MachineName>>, ClusterError> {
    let removal = plan_removal(cluster, &cluster.machine_names(names)?, force);
    Change::of_phase(Executor::of_cluster(cluster, context).with_force(force), removal)
        .planned_now()
        .await
}

/// Starts or resumes all machines. Results in whether any was not running.
pub fn start<'a>(cluster: &'a Cluster, context: Context<'a>) -> Change<'a, bool> {
    Change::new(Executor::of_cluster(cluster, context), || {
        ClusterAction::Start.plan_phases(cluster)
    })
    .claiming(Locks::Cluster { waits: true })
}

/// Stops or suspends all machines.
pub fn stop<'a>(cluster: &'a Cluster, how: StandbyMode, context: Context<'a>) -> Change<'a, ()> {
    Change::new(Executor::of_cluster(cluster, context), move || {
        ClusterAction::Rest(how).plan_phases(cluster)
    })
    .claiming(Locks::Cluster { waits: true })
}

/// Removes a cluster with everything in it. Only the plan needs its record.
pub fn down<'a>(
    home: &'a Home,
    name: &'a ClusterName,
    context: Context<'a>,
) -> Change<'a, Removed> {
    Change::new(Executor::new(home, name, context), move || async move {
        match Cluster::open(home, name) {
            Ok(cluster) => ClusterAction::Remove.plan_phases(&cluster).await,
            Err(_) => Ok(vec![Operation::RemoveCluster { names: Vec::new() }.into()]),
        }
    })
}

/// Removes a cluster's swarm with its services. Results in the number of machines, which remain.
pub fn dissolve<'a>(
    home: &'a Home,
    name: &'a ClusterName,
    context: Context<'a>,
) -> Change<'a, usize> {
    Change::new(Executor::new(home, name, context), move || async move {
        Cluster::open(home, name).map(|_| vec![Operation::DissolveSwarm.into()])
    })
}

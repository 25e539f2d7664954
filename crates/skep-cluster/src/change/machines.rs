//! Changes of single machines, and of all machines of a cluster.

use skep_context::Context;
use skep_model::{ClusterName, MachineName};

use super::Change;
use crate::{
    Cluster, ClusterError, Home,
    guard::{Loss, guard},
    machines::{
        self, NewMachine, Stage,
        down::Removed,
        standby::{Rest, rest, wake},
    },
    planner::{ActionPlan, ClusterAction, MachineAction},
};

/// Creates a machine outside of any swarm: see [`machines::create`].
pub fn create_machine<'a>(
    home: &'a Home,
    machine: &'a NewMachine,
    on_stage: impl Fn(Stage) + Send + Sync + 'a,
    context: Context<'a>,
) -> Change<'a, Cluster> {
    let plan = move || async move {
        let (cluster, driver) = machines::can_take(home, machine, context).await?;
        let step = format!("+ create {}, with driver {driver}", machine.name);
        Ok(ActionPlan::of(&cluster, [(step, "")]))
    };
    Change::new(plan, machines::create(home, machine.clone(), on_stage, context))
}

/// Applies an action to existing machines. Unless forced, it is refused if their swarm would lose its quorum.
pub fn machines<'a>(
    cluster: &'a Cluster,
    names: &'a [String],
    action: MachineAction,
    force: bool,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(move || action.plan(cluster, names, force, context), async move {
        match action {
            MachineAction::Power(to) => machines::power(cluster, names, to, force, context).await,
            MachineAction::Provision => machines::provision(cluster, names, force, context).await,
            MachineAction::Upgrade => machines::upgrade(cluster, names, force, context).await,
            MachineAction::RenewCertificates { client } => {
                machines::regenerate_certificates(cluster, names, client, force, context).await
            }
            MachineAction::Remove => {
                let names = cluster.machine_names(names)?;
                let cleared = guard(cluster, &names, Loss::Remove, force, context).await?;
                Box::pin(machines::remove(cluster, &cleared, force, context)).await
            }
        }
    })
}

/// As [`MachineAction::Remove`], for callers that ask for confirmation: the effects on services are only in the plan,
/// not in warnings. Results in the machines that their swarm still lists, because no manager responded.
///
/// # Errors
/// As [`guard`].
pub async fn remove_machines<'a>(
    cluster: &'a Cluster,
    names: &[MachineName],
    force: bool,
    context: Context<'a>,
) -> Result<Change<'a, Vec<MachineName>>, ClusterError> {
    let mut cleared = guard(cluster, names, Loss::Remove, force, context).await?;
    let plan = ActionPlan::of_removal(cluster, &mut cleared, context).await;
    Ok(Change::planned(plan, async move {
        machines::remove_and_report(cluster, &cleared, force, context).await
    }))
}

/// Starts or resumes all machines. Results in whether any was not running.
pub fn start<'a>(cluster: &'a Cluster, context: Context<'a>) -> Change<'a, bool> {
    Change::new(move || ClusterAction::Start.plan(cluster), wake(cluster, context))
}

/// Stops or suspends all machines.
pub fn stop<'a>(cluster: &'a Cluster, how: Rest, context: Context<'a>) -> Change<'a, ()> {
    Change::new(move || ClusterAction::Rest(how).plan(cluster), rest(cluster, how, context))
}

/// Removes a cluster with everything in it. Only the plan needs its record.
pub fn down<'a>(
    home: &'a Home,
    name: &'a ClusterName,
    context: Context<'a>,
) -> Change<'a, Removed> {
    let plan = move || async move { ClusterAction::Remove.plan(&Cluster::open(home, name)?).await };
    Change::new(plan, machines::down(home, name, context))
}

/// Removes a cluster's swarm with its services. Results in the number of machines, which remain.
pub fn dissolve<'a>(
    home: &'a Home,
    name: &'a ClusterName,
    context: Context<'a>,
) -> Change<'a, usize> {
    let plan = move || async move {
        let found = machines::dissolve::check(&Cluster::open(home, name)?, context).await?;
        let step = ("- remove the swarm".to_owned(), "its services stop");
        Ok(ActionPlan::of(name, (!found.swarms.is_empty()).then_some(step)))
    };
    Change::new(plan, machines::dissolve::dissolve(home, name, context))
}

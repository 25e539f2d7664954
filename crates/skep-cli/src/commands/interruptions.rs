//! Warnings of interrupted services and of lost volumes, when nodes are drained or removed.

use skep_cluster::{
    Cluster, ClusterError, Home, change,
    connect::nodes::SwarmAccess,
    file::Availability,
    plan::{Plan, Step},
    volumes::{Volume, list_stored, list_volumes},
};
use skep_model::{Events, MachineName};
use skep_service::drain::DrainPlan;
use skep_terminal::cluster::plan::describe_interruptions;

use crate::context::Context;

/// Warns of services that lose all running tasks briefly, or some permanently.
pub(super) fn warn(context: &Context, plan: &DrainPlan) {
    for text in describe_interruptions(plan) {
        context.events.warn("", text);
    }
}

/// Names the volumes that are deleted with machines, or stay on hosts.
pub(super) async fn warn_of_volumes(
    context: &Context,
    cluster: &Cluster,
    machines: &[MachineName],
) {
    let fate = if cluster.record().driver.features().makes_machines {
        "also deletes its volumes"
    } else {
        "leaves its volumes behind"
    };
    for (machine, volumes) in Box::pin(list_stored(cluster, machines, &context.cancel)).await {
        context.events.warn("", format!("removing {machine} {fate}: {}", volumes.join(", ")));
    }
}

/// Names the volumes of services that stay on drained nodes.
pub(super) async fn warn_of_stranded(
    context: &Context,
    access: &SwarmAccess,
    nodes: &[&str],
    moved: &[&String],
) {
    for volume in list_volumes(access, false, &context.cancel).await.unwrap_or_default() {
        let Volume { name, node, services, .. } = &volume;
        if nodes.contains(&node.as_str())
            && volume.is_local()
            && !volume.is_anonymous()
            && !services.is_empty()
            && !moved.contains(&name)
        {
            let effect =
                if volume.is_pinned { "wait for it" } else { "lack its data on other nodes" };
            let text = format!(
                "volume {name} stays on {node}, and the tasks of {} {effect}; `skep node drain --move-volumes {node}` moves those of services with one task",
                services.join(", ")
            );
            context.events.warn("", text);
        }
    }
}

/// Warns for the machines that a plan drains or removes. Where it also changes what nodes or services there are, the tasks'
/// new places are not known before.
pub(super) async fn warn_of_removals(
    context: &Context,
    home: &Home,
    plan: &Plan,
) -> Result<(), ClusterError> {
    let going = plan.steps.iter().filter_map(|step| match step {
        Step::Remove { machine, .. } => Some(machine.clone()),
        _ => None,
    });
    let going: Vec<_> = going.collect();
    let stays = |step: &Step| {
        matches!(step, Step::Remove { .. } | Step::Demote { .. } | Step::Promote { .. })
    };
    let drained = plan.steps.iter().filter_map(|step| match step {
        Step::Availability { machine, to: Availability::Drain } => Some(machine.as_str()),
        _ => None,
    });
    let drained: Vec<_> = drained.collect();
    let Ok(cluster) = Cluster::open(home, &plan.cluster) else { return Ok(()) };
    if !drained.is_empty()
        && let Ok(access) = SwarmAccess::of_cluster(&cluster, &context.cancel).await
    {
        warn_of_stranded(context, &access, &drained, &[]).await;
    }
    if going.is_empty() {
        return Ok(());
    }
    warn_of_volumes(context, &cluster, &going).await;
    if !plan.steps.iter().all(stays) {
        return Ok(());
    }
    // What the guard has to say is in the plan.
    let quiet = Events::none();
    let operation = skep_context::Context::new(&quiet, &context.cancel);
    let removal = change::remove_machines(&cluster, &going, true, operation).await?;
    warn(context, &removal.plan().await?.effects);
    Ok(())
}

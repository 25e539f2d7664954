//! Warnings of interrupted services and of lost data, when nodes are drained or removed, or tasks are replaced.

use skep_cluster::{
    Cluster, ClusterError, Home, change,
    connect::nodes::SwarmAccess,
    file::Availability,
    plan::{Plan, Step},
    volumes::{Data, DataGap, DataKind, Inventory, read_machines},
};
use skep_model::{Events, MachineName};
use skep_service::{Services, api::Service, drain::DrainPlan, stack::NAMESPACE_LABEL};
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
    let mut unknown = Vec::new();
    for (machine, data) in Box::pin(read_machines(cluster, machines, &context.cancel)).await {
        let Some(data) = data else {
            let is_node = cluster.machine(machine.as_str()).is_ok_and(|own| own.node.is_some());
            unknown.extend(is_node.then(|| machine.to_string()));
            continue;
        };
        let names = data.iter().filter(|one| one.is_stored()).map(|one| match one.kind {
            DataKind::Anonymous | DataKind::Directory if one.services.is_empty() => one.to_string(),
            DataKind::Anonymous | DataKind::Directory => {
                format!("{one} of {}", one.format_services())
            }
            _ => one.name.clone(),
        });
        let names: Vec<_> = names.collect();
        if !names.is_empty() {
            context.events.warn("", format!("removing {machine} {fate}: {}", names.join(", ")));
        }
    }
    if !unknown.is_empty() && cluster.record().driver.features().makes_machines {
        let names = unknown.join(", ");
        let text = format!(
            "any volumes of {names} are deleted too, but cannot be listed: no engine responds there"
        );
        context.events.warn("", text);
    }
}

/// Returns the inventory for a warning. If there is none, it warns of that.
async fn take_inventory(context: &Context, access: &SwarmAccess) -> Option<Inventory> {
    match Box::pin(Inventory::take_briefly(access, &context.cancel)).await {
        Ok(inventory) => Some(inventory),
        Err(error) if error.is_cancelled() => None,
        Err(error) => {
            warn_of_unknown(context, error);
            None
        }
    }
}

fn warn_of_unknown(context: &Context, reason: impl std::fmt::Display) {
    context.events.warn("", format!("cannot check which data the tasks leave behind: {reason}"));
}

/// Names the data of services that stays on drained nodes.
pub(super) async fn warn_of_stranded(
    context: &Context,
    access: &SwarmAccess,
    nodes: &[&str],
    moved: &[&String],
) {
    let Some(inventory) = take_inventory(context, access).await else { return };
    for reason in nodes.iter().filter_map(|node| inventory.explain_silence(node)) {
        warn_of_unknown(context, reason);
    }
    for data in inventory.list_data() {
        let is_used = data.is_stored() && !data.services.is_empty();
        if is_used && nodes.contains(&data.node.as_str()) && !moved.contains(&&data.name) {
            context.events.warn("", describe_stranded(data));
        }
    }
}

/// `volume shop_data stays on worker1, and the tasks of shop_db wait for it`
pub(super) fn describe_stranded(data: &Data) -> String {
    let (node, services) = (&data.node, data.format_services());
    let effect = match data.kind {
        DataKind::Anonymous => "start with an empty one; only a named volume can be moved",
        _ if data.is_pinned => "wait for it",
        _ => "lack its data on other nodes",
    };
    let text = format!("{data} stays on {node}, and the tasks of {services} {effect}");
    match data.kind {
        DataKind::Named => format!(
            "{text}; `skep node drain --move-volumes {node}` moves those of services with one task"
        ),
        _ => text,
    }
}

/// Names the data that new tasks of services would lack. With `replace`, they take the place of the present ones.
pub(super) async fn warn_of_new_tasks(
    context: &Context,
    manager: &Services,
    services: &[&Service],
    replace: bool,
) {
    warn_of_gaps(context, manager, |inventory| {
        services.iter().flat_map(|service| inventory.list_gaps(service, replace)).collect()
    })
    .await;
}

/// Names the data that is deleted with services.
pub(super) async fn warn_of_removed_services(
    context: &Context,
    manager: &Services,
    is_removed: impl Fn(&Service) -> bool,
) {
    warn_of_gaps(context, manager, |inventory| inventory.list_deleted_with(is_removed)).await;
}

/// Whether a service belongs to one of the stacks.
pub(super) fn is_of_stacks(service: &Service, stacks: &[String]) -> bool {
    service.spec.labels.get(NAMESPACE_LABEL).is_some_and(|stack| stacks.contains(stack))
}

async fn warn_of_gaps(
    context: &Context,
    manager: &Services,
    list: impl FnOnce(&Inventory) -> Vec<DataGap>,
) {
    // Another swarm's nodes are out of reach, and its commands stay those of docker.
    let Ok(Some(cluster)) = context.own_cluster() else { return };
    match SwarmAccess::connect(manager.engine(), Some(&cluster), &context.cancel).await {
        Ok(access) => warn_with_access(context, &access, list).await,
        Err(error) => warn_of_unknown(context, error),
    }
}

async fn warn_with_access(
    context: &Context,
    access: &SwarmAccess,
    list: impl FnOnce(&Inventory) -> Vec<DataGap>,
) {
    let gaps = take_inventory(context, access).await.as_ref().map(list);
    gaps.iter().flatten().for_each(|gap| context.events.warn("", gap.to_string()));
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
    if !drained.is_empty() && cluster.record().swarm.is_some() {
        match SwarmAccess::of_cluster(&cluster, &context.cancel).await {
            Ok(access) => warn_of_stranded(context, &access, &drained, &[]).await,
            Err(error) => warn_of_unknown(context, error),
        }
    }
    let stacks = plan.steps.iter().filter_map(|step| match step {
        Step::RemoveStack { stack } => Some(stack.clone()),
        _ => None,
    });
    let stacks: Vec<_> = stacks.collect();
    if !stacks.is_empty() {
        match SwarmAccess::of_cluster(&cluster, &context.cancel).await {
            Ok(access) => {
                let list =
                    |all: &Inventory| all.list_deleted_with(|one| is_of_stacks(one, &stacks));
                warn_with_access(context, &access, list).await;
            }
            Err(error) => warn_of_unknown(context, error),
        }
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

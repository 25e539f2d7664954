//! `skep node drain`: as docker's `node update --availability drain`, with a warning about
//! interrupted services, and with `--wait`.

use skep_cluster::{
    connect::nodes::SwarmAccess,
    plan::{ActionPlan, Operation},
};
use skep_service::{
    Services,
    api::{Id, Service},
};
use skep_terminal::reports::services::explain_drain;

use super::change::select_nodes;
use crate::{
    args::{DrainArgs, service::Wait},
    commands::{dry_run, service::watch::all_converged},
    context::Context,
    failure::Failure,
};

pub(super) async fn drain_nodes(context: &Context, args: &DrainArgs) -> Result<(), Failure> {
    let selected = select_nodes(context, &args.nodes).await?;
    let services = Services::new(selected.swarm().engine());
    let targets: Vec<_> =
        selected.nodes().iter().map(|(_, one)| Id::new(one.id.as_str())).collect();
    let (mut plan, before) = services.before_drain(&targets, &context.cancel).await?;
    let cluster = context.own_cluster()?;
    let access = SwarmAccess::connect(services.engine(), cluster.as_ref(), &context.cancel).await?;
    let operation = context.operation().within(args.timeout);
    let drain = selected.drain(args.move_volumes.then_some(&access), args.nodes.force, operation);
    let is_previewed = args.move_volumes || args.nodes.dry.dry_run;
    let preview = if is_previewed {
        dry_run::plan_with_consent(context, &drain).await?
    } else {
        ActionPlan::default()
    };
    let moved = list_moved(&preview);
    plan.unplaceable.retain(|one| moved.iter().all(|service| service.spec.name != one.service));
    context.session().warn_of_interruptions(&plan);
    if args.nodes.dry.dry_run {
        return context.session().show_plan(&preview);
    }
    let line = |operation: &Operation, has_changed| {
        let Operation::UpdateNode { node, .. } = operation else { return None };
        let (name, _) = selected.nodes().iter().find(|(_, one)| one.id == node.id)?;
        Some(drained_line(name, has_changed))
    };
    dry_run::execute_and_print(context, args.nodes.dry, drain, line).await?;
    if !args.wait && !args.move_volumes {
        return Ok(());
    }
    let watched = services.until_drained(&before, operation).await;
    explain_drain(context.session(), &args.nodes.nodes, watched)?;
    let ids: Vec<_> = moved.iter().map(|service| service.id.clone()).collect();
    let wait = Wait { detach: false, quiet: false, timeout: args.timeout };
    all_converged(context, &services, &ids, &wait).await
}

/// The services whose volumes a drain moves.
fn list_moved(preview: &ActionPlan) -> Vec<&Service> {
    let groups = preview.operations.iter().filter_map(|operation| match operation {
        Operation::MoveVolumes(one) => Some(&one.group),
        _ => None,
    });
    groups.flat_map(|group| &group.services).collect()
}

fn drained_line(name: &str, changed: bool) -> String {
    if changed {
        format!("Node {name} is drained.")
    } else {
        format!("Node {name} was drained already.")
    }
}

//! `skep node drain`: as docker's `node update --availability drain`, with a warning about
//! interrupted services, and with `--wait`.

use skep_cluster::{
    connect::nodes::SwarmAccess,
    plan::{ActionPlan, Operation},
};
use skep_service::{Services, api::Id, drain::DrainOutcome};

use super::change::select_nodes;
use crate::{
    args::{DrainArgs, service::Wait},
    commands::{dry_run, service::watch::all_converged},
    context::Context,
    failure::{Exit, Failure},
};

pub(super) async fn drain_nodes(context: &Context, args: &DrainArgs) -> Result<(), Failure> {
    let selected = select_nodes(context, &args.nodes).await?;

    let services = Services::new(selected.swarm().engine());
    let targets: Vec<_> =
        selected.nodes().iter().map(|(_, one)| Id::new(one.id.as_str())).collect();
    let (mut plan, before) = services.before_drain(&targets, &context.cancel).await?;

    let access =
        SwarmAccess::connect(services.engine(), context.own_cluster()?.as_ref(), &context.cancel)
            .await?;
    let operation = context.operation().within(args.timeout);
    let drain = selected.drain(args.move_volumes.then_some(&access), args.nodes.force, operation);
    let is_previewed = args.move_volumes || args.nodes.dry.dry_run;
    let preview = if is_previewed { drain.plan().await? } else { ActionPlan::default() };
    let groups = preview.operations.iter().filter_map(|operation| match operation {
        Operation::MoveVolumes(one) => Some(&one.group),
        _ => None,
    });
    let moved: Vec<_> = groups.flat_map(|group| &group.services).collect();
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
    let names = args.nodes.nodes.join(" ");
    let option = context.session().selecting_options();
    match watched {
        Ok(DrainOutcome::Drained) => {
            let ids: Vec<_> = moved.iter().map(|service| service.id.clone()).collect();
            all_converged(
                context,
                &services,
                &ids,
                &Wait { detach: false, quiet: false, timeout: args.timeout },
            )
            .await
        }
        Ok(DrainOutcome::NotDrained(stuck)) => {
            let text = format!("{names}: drained, but some tasks were not placed on other nodes");
            let mut failure = Failure::new(Exit::NotConverged, text);
            failure.causes = stuck.iter().map(|one| one.to_string().into()).collect();
            Err(failure.with_fix(format!(
                "run the command again to keep waiting, or use `skep node activate{option} \
                 {names}` to undo"
            )))
        }
        Err(error) if error.is_cancelled() => Err(Failure::new(
            Exit::Interrupted,
            format!("interrupted; {names} stays drained, and tasks keep moving"),
        )
        .with_fix(format!(
            "keep waiting with `skep node drain{option} --wait {names}`, or undo with `skep node \
             activate{option} {names}`"
        ))),
        Err(error) => Err(error.into()),
    }
}

fn drained_line(name: &str, changed: bool) -> String {
    if changed {
        format!("Node {name} is drained.")
    } else {
        format!("Node {name} was drained already.")
    }
}

//! `skep node drain`: as docker's `node update --availability drain`, with a warning about
//! interrupted services, and with `--wait`.

use skep_service::{Services, api::Id, drain::DrainOutcome};
use skep_swarm::{NodeId, NodeUpdate};

use super::change::{execute, select};
use crate::{
    args::DrainArgs,
    commands::{interruptions, service::watch::options},
    context::Context,
    failure::{Exit, Failure},
};

pub(super) async fn drain(context: &Context, args: &DrainArgs) -> Result<(), Failure> {
    let (selected, update) = (select(context, &args.nodes).await?, NodeUpdate::drain());
    let services = Services::new(selected.swarm().engine());
    let targets: Vec<_> =
        selected.nodes().iter().map(|(_, one)| Id::new(one.id.as_str())).collect();
    let (plan, before) = services.before_drain(&targets, &context.cancel).await?;
    interruptions::warn(context, &plan);
    let changes = selected.update(&update, args.nodes.force, context.operation())?;
    execute(context, &selected, changes, args.nodes.dry, drained).await?;
    if !args.wait || args.nodes.dry.dry_run {
        return Ok(());
    }
    let watched = services.until_drained(&before, context.operation().within(args.timeout)).await;
    let names = args.nodes.nodes.join(" ");
    let option = options(context);
    match watched {
        Ok(DrainOutcome::Drained) => Ok(()),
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

fn drained(name: &str, _: &NodeId, changed: bool) -> String {
    if changed {
        format!("Node {name} is drained.")
    } else {
        format!("Node {name} was drained already.")
    }
}

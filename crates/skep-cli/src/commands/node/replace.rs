//! `skep node replace`

use skep_cluster::{
    hosts,
    plan::ActionPlan,
    recovery::{ReplacementOptions, describe_key},
};

use crate::{
    args::node::ReplaceArgs,
    commands::{
        backup, confirmation::confirm_plan, replacement::replace_nodes,
        swarm::recovery::read_secret,
    },
    context::Context,
    failure::Failure,
};

pub(super) async fn run(context: &Context, args: &ReplaceArgs) -> Result<(), Failure> {
    context.selection.needs_no_engine()?;
    if !Box::pin(find_cluster(context, args)).await? {
        return Ok(());
    }
    let mut options = ReplacementOptions::default();
    options.with.clone_from(&args.with);
    options.accepts_data_loss = args.accept_data_loss;
    options.uses_dumps = args.dump;
    options.deletes_disks = args.force;
    options.keep.clone_from(&args.keep);
    options.restore.clone_from(&args.restore);
    if let Some(file) = &args.unlock_key_file {
        options.unlock_key = Some(read_secret(context, file).await?);
    }
    Box::pin(replace_nodes(context, &args.nodes, options, args.dry, args.yes)).await
}

/// Adds the cluster to a store that lacks it. If none of the hosts has it, all are lost: then the last backup is restored,
/// and the result is `false`.
async fn find_cluster(context: &Context, args: &ReplaceArgs) -> Result<bool, Failure> {
    let found = context.selection.find_file(None)?;
    let Some(found) = found.filter(|_| context.cluster().is_err()) else { return Ok(true) };
    let (home, name) = found.select_target()?;
    let user = context.selection.user();
    let operation = context.operation();
    let new = hosts::NewHosts { home: &home, name: &name, file: &found.file, user };
    let Some(visited) = Box::pin(new.attach_or_visit(&args.nodes, operation)).await? else {
        return Ok(true);
    };
    let mut plan = ActionPlan::default();
    plan.cluster = Some(name.clone());
    plan.steps = visited.iter().map(describe_key).collect();
    plan.steps.push((
        format!("+ restore the newest backup, unless these hosts have cluster {name} already"),
        "later changes are lost",
    ));
    context.session().show_plan(&plan)?;
    if args.dry.dry_run {
        return Ok(false);
    }
    confirm_plan(context, args.yes).await?;
    if Box::pin(new.trust_and_attach(&visited, operation)).await? {
        return Ok(true);
    }
    Box::pin(backup::restore_on_new_hosts(context)).await.map(|()| false)
}

//! `skep node replace`

use std::{
    io::{self, IsTerminal as _},
    sync::Arc,
};

use skep_cluster::{
    Cluster, ClusterError, change,
    error::RecoveryError,
    file::ClusterFile,
    hosts,
    plan::ActionPlan,
    recovery::{ReplacementOptions, ReplacementReport, ReplacementRequest, describe_key},
};
use skep_terminal::reports::replacement::{describe_replacement, repeat_replacement};

use crate::{
    args::{DryRun, node::ReplaceArgs},
    commands::{
        backup,
        confirmation::{ask_yes_no, confirm_plan},
        file::{MovedKeys, deploy_file},
        keys::unlock_file,
        stack::{say_all_urls, say_entrance},
        swarm::recovery::{explain_error, read_secret},
    },
    context::Context,
    failure::Failure,
    timeouts::read_convergence_timeout,
};

pub(super) async fn run(context: &Context, args: &ReplaceArgs) -> Result<(), Failure> {
    context.selection.needs_no_engine()?;
    if !Box::pin(find_cluster(context, args)).await? {
        return Ok(());
    }
    let mut options = ReplacementOptions::default();
    options.with.clone_from(&args.with);
    options.accepts_data_loss = args.accept_data_loss;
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

/// Shows the plan, asks, and replaces the nodes.
pub(in crate::commands) async fn replace_nodes(
    context: &Context,
    names: &[String],
    mut options: ReplacementOptions,
    dry: DryRun,
    yes: bool,
) -> Result<(), Failure> {
    let operation = context.operation().within(read_convergence_timeout());
    let (cluster, file) = context.selection.cluster_with_file(None)?;
    let file = match file {
        Some(file) => Some(unlock_file(context, file).await?),
        None => None,
    };
    let report = loop {
        let request = read_request(context, &cluster, names, file.as_ref(), &options).await?;
        let change = change::replace_nodes(&cluster, &request, operation);
        let mut plan = match change.plan().await {
            Err(ClusterError::Recovery(error))
                if !yes && ask_about(context, &error, &mut options).await? =>
            {
                continue;
            }
            plan => plan?,
        };
        let moved = MovedKeys::plan(context, &mut plan).await;
        context.session().show_plan(&plan)?;
        if dry.dry_run {
            return Ok(());
        }
        confirm_plan(context, yes).await?;
        moved.write(context).await?;
        match change.execute().await {
            Ok(report) if report.is_preliminary && options.only_prepares => return Ok(()),
            Ok(report) if report.is_preliminary => {}
            Ok(report) => break report,
            Err(error) => {
                let failure = Box::pin(explain_error(context, error)).await;
                return Err(repeat_replacement(&cluster, failure));
            }
        }
    };
    Box::pin(finish(context, file.as_ref(), &report)).await
}

async fn read_request(
    context: &Context,
    cluster: &Cluster,
    names: &[String],
    file: Option<&ClusterFile>,
    options: &ReplacementOptions,
) -> Result<Arc<ReplacementRequest>, ClusterError> {
    let user = context.selection.user();
    let request =
        ReplacementRequest::read(cluster, names, file, user, options.clone(), context.operation());
    Ok(Box::pin(request).await?.into())
}

/// Asks which copy of a volume is the newest, if that is the `error`. Returns whether the user has answered.
async fn ask_about(
    context: &Context,
    error: &RecoveryError,
    options: &mut ReplacementOptions,
) -> Result<bool, Failure> {
    let RecoveryError::UncertainVolume { volume, holders } = error else { return Ok(false) };
    if !io::stdin().is_terminal() {
        return Ok(false);
    }
    context.events.warn("", error.to_string());
    for holder in holders {
        let question = format!("Keep the copy on {holder}, instead of the backup's? [y/N] ");
        match ask_yes_no(context, &question).await? {
            Some(true) => options.keep.push(format!("{holder}:{volume}")),
            Some(false) => continue,
            None => return Ok(false),
        }
        return Ok(true);
    }
    options.restore.push(volume.clone());
    Ok(true)
}

async fn finish(
    context: &Context,
    file: Option<&ClusterFile>,
    report: &ReplacementReport,
) -> Result<(), Failure> {
    if report.needs_new_swarm {
        Box::pin(deploy_file(context, file, true)).await?;
    }
    let cluster = context.cluster()?;
    say_all_urls(context, &cluster).await;
    for line in describe_replacement(&cluster, report, file.map(ClusterFile::path)) {
        context.say(&line);
    }
    if report.moves_proxy { say_entrance(context).await } else { Ok(()) }
}

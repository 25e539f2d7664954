//! The dialog of a replacement of nodes, which `node replace` and `backup restore` share.

use std::{
    io::{self, IsTerminal as _},
    sync::Arc,
};

use skep_cluster::{
    Cluster, ClusterError, change,
    error::RecoveryError,
    file::ClusterFile,
    recovery::{ReplacementOptions, ReplacementReport, ReplacementRequest},
};
use skep_terminal::reports::replacement::{describe_replacement, repeat_replacement};

use super::{
    confirmation::{ask_yes_no, confirm_plan},
    file::{MovedKeys, deploy_file},
    keys::unlock_file,
    stack::{say_all_urls, say_entrance},
    swarm::recovery::explain_error,
};
use crate::{args::DryRun, context::Context, failure::Failure, timeouts::read_convergence_timeout};

/// Shows the plan, asks, and replaces the nodes.
pub(super) async fn replace_nodes(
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

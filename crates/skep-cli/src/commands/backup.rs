//! `skep backup …`: off-site backups.

use std::sync::Arc;

use jiff::{Timestamp, tz::TimeZone};
use skep_cluster::{
    Cluster,
    backup::{Backup, VolumeRestoration},
    backups::{Repository, Restic, Selector},
    change::{self, FileOptions},
    file::ClusterFile,
    hosts::{find_replaced, forget_lost},
    recovery::{becomes_copy, needs_machines},
};
use skep_service::logs::since::since;
use skep_terminal::cluster::backup_ls;

use super::{
    confirmation::confirm_plan, dry_run, keys::unlock_file, print_list, print_text,
    swarm::recovery::confirm_and_execute,
};
use crate::{
    args::backup::{Backup as Verb, RestoreArgs, Source},
    context::Context,
    failure::Failure,
    timeouts::read_convergence_timeout,
};

pub(super) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    context.selection.needs_no_engine()?;
    match verb {
        Verb::Now { take_over, dry } => {
            let cluster = context.cluster()?;
            let change = change::run_backup(&cluster, take_over, context.operation());
            let report = dry_run::execute(context, dry, change).await?;
            report
                .and_then(|report| report.backup)
                .map_or(Ok(()), |id| print_text(&format!("Saved backup {id:.8}.\n")))
        }
        Verb::Ls { source, listing } => {
            let repository = read_repository(context, &source).await?;
            let restic =
                Restic::connect_to_any(&repository, &context.cluster()?, context.operation())
                    .await?;
            let all = restic.list_backups(&context.cancel).await?;
            print_list(&backup_ls::LIST, &listing, &all, backup_ls::row_fields, backup_ls::row_json)
        }
        Verb::Restore(args) => {
            let selector = match (&args.backup, &args.at) {
                (Some(id), _) => Selector::Id(id.clone()),
                (_, Some(time)) => Selector::At(parse_time(context, time)?),
                _ => Selector::Newest,
            };
            let repository = read_repository(context, &args.source).await?;
            match args.volume.is_empty() {
                false => Box::pin(restore_volumes(context, &repository, &selector, &args)).await,
                true => Box::pin(restore_cluster(context, &repository, &selector, &args)).await,
            }
        }
    }
}

/// Takes the formats of `service logs --since`.
fn parse_time(context: &Context, text: &str) -> Result<Timestamp, Failure> {
    let now = context.now().try_into().unwrap_or_default();
    let seconds = since(text, now, &TimeZone::system())
        .map_err(|error| Failure::usage(format!("--at: {error}")))?;
    let time = seconds
        .split('.')
        .next()
        .and_then(|whole| Timestamp::from_second(whole.parse().ok()?).ok());
    time.ok_or_else(|| Failure::usage(format!("--at: invalid time `{text}`")))
}

async fn read_repository(context: &Context, source: &Source) -> Result<Repository, Failure> {
    let file = match &source.from {
        Some(path) => ClusterFile::read(path)?,
        None => context.selection.require_file(None)?.file,
    };
    Ok(unlock_file(context, file).await?.read_repository(context.selection.user())?)
}

async fn restore_volumes(
    context: &Context,
    repository: &Repository,
    selector: &Selector,
    args: &RestoreArgs,
) -> Result<(), Failure> {
    let cluster = context.cluster()?;
    let operation = context.operation().within(read_convergence_timeout());
    let restoration = Box::pin(VolumeRestoration::plan_all(
        &cluster,
        repository,
        selector,
        &args.volume,
        operation,
    ))
    .await?;
    let places = restoration.list_places();
    let change = change::restore_volume(&cluster, restoration, operation);
    context.session().show_plan(&change.plan().await?)?;
    if args.dry.dry_run {
        return Ok(());
    }
    confirm_plan(context, args.yes).await?;
    let restored = change.execute().await;
    restored.map_err(|error| {
        Failure::from(error).or_fix("correct the cause, and run the command again")
    })?;
    for place in places {
        context.say(&format!("Restored volume {place}."));
    }
    Ok(())
}

async fn restore_cluster(
    context: &Context,
    repository: &Repository,
    selector: &Selector,
    args: &RestoreArgs,
) -> Result<(), Failure> {
    let operation = context.operation().within(read_convergence_timeout());
    let found = context.selection.require_file(None)?;
    let (home, name) = found.select_target()?;
    found.may_change(&home, &name)?;
    let user = context.selection.user();
    let restoring = format!("+ restore a backup from {}\n", repository.target);
    if let Some(lost) = Box::pin(find_replaced(&home, &name, &found.file, user, operation)).await? {
        if args.dry.dry_run {
            return print_text(&format!(
                "~ replace the lost hosts by those of the file\n{restoring}"
            ));
        }
        Box::pin(forget_lost(&lost, operation)).await?;
    }
    let is_new = needs_machines(&home, &name);
    if is_new {
        let machines = found.file.clone().without_stacks();
        let mut options = FileOptions::default();
        options.is_attached = true;
        let creation = change::apply_file(&home, &name, &machines, user, options, operation);
        if dry_run::execute(context, args.dry, creation).await?.is_none() {
            return print_text(&restoring);
        }
    }
    let cluster = Cluster::open(&home, &name)?;
    let is_copy =
        !args.take_over && becomes_copy(&cluster, &found.file, args.source.from.as_deref());
    let restic = Restic::connect_to_any(repository, &cluster, operation).await?;
    let backup = Arc::new(Box::pin(Backup::fetch(&restic, selector, is_copy, operation)).await?);
    let change = change::restore_swarm(&cluster, &backup, args.force, operation);
    let plan = change.plan().await?;
    confirm_and_execute(
        context,
        &cluster,
        change,
        &plan,
        true,
        args.dry,
        args.yes || is_new && !args.force,
    )
    .await
}

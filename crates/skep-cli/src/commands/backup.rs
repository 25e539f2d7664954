//! `skep backup …`: off-site backups.

mod whole;

use jiff::{Timestamp, tz::TimeZone};
use skep_cluster::{
    ClusterError,
    backup::VolumeRestoration,
    backups::{ListedBackup, Repository, Restic, Selector},
    change,
    file::ClusterFile,
    hosts::NewHosts,
};
use skep_service::logs::since::since;
use skep_terminal::cluster::backup_ls;

use super::{
    confirmation::confirm_plan, dry_run, keys::unlock_file, print_list, print_text,
    stack::say_all_urls, swarm::recovery::explain_error,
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
            let all = Box::pin(list_backups(context, &repository)).await?;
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
                true => {
                    Box::pin(whole::restore_cluster(context, &repository, &selector, &args)).await
                }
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
    let restoration = Box::pin(VolumeRestoration::plan(
        &cluster,
        repository,
        selector,
        &args.volume,
        args.dump,
        operation,
    ));
    let restoration = match restoration.await {
        Ok(restoration) => restoration,
        Err(error) => return Err(context.explain(error).await),
    };
    let mut places = restoration.list_places();
    places.retain(|place| restoration.is_requested(&place.name));
    let change = change::restore_volume(&cluster, restoration, operation);
    context.session().show_plan(&change.plan().await?)?;
    if args.dry.dry_run {
        return Ok(());
    }
    confirm_plan(context, args.yes).await?;
    let restored = change.execute().await;
    if let Err(error) = restored {
        let failure = Box::pin(explain_error(context, error)).await;
        return Err(failure.or_fix("correct the cause, and run the command again"));
    }
    say_all_urls(context, &cluster).await;
    for place in places {
        context.say(&format!("Restored volume {place}."));
    }
    Ok(())
}

async fn list_backups(
    context: &Context,
    repository: &Repository,
) -> Result<Vec<ListedBackup>, Failure> {
    let Some(found) = context.selection.find_file(None)? else {
        let restic =
            Restic::connect_to_any(repository, &context.cluster()?, context.operation()).await?;
        return Ok(restic.list_backups(&context.cancel).await?);
    };
    let home = context.home()?;
    let name =
        context.cluster().map_or_else(|_| found.cluster(&home), |one| one.record().name.clone());
    let hosts =
        NewHosts { home: &home, name: &name, file: &found.file, user: context.selection.user() };
    hosts.list_backups(repository, context.operation()).await.map_err(|error| match error {
        ClusterError::Guest(_) => Failure::from(error).or_fix(
            "if all hosts are lost, point their names at new servers, and run `skep file pin`",
        ),
        error => error.into(),
    })
}

/// Restores the newest backup on hosts that have no cluster, which the user has confirmed.
pub(super) async fn restore_on_new_hosts(context: &Context) -> Result<(), Failure> {
    let args = RestoreArgs { yes: true, ..RestoreArgs::default() };
    let repository = read_repository(context, &args.source).await?;
    whole::restore_cluster(context, &repository, &Selector::Newest, &args).await
}

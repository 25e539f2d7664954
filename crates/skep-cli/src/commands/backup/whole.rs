//! `skep backup restore` for a whole cluster.

use std::sync::Arc;

use skep_cluster::{
    Cluster, ClusterError,
    backup::{Backup, Permissions},
    backups::{Repository, Restic, Selector},
    change::{self, FileOptions},
    file::ClusterFile,
    hosts::{NewHosts, find_replaced, forget_lost},
    recovery::{ReplacementOptions, becomes_copy, check_replaced, list_unfinished, needs_machines},
};
use skep_terminal::{advice::name_option, reports::replacement::explain_lost_hosts};

use crate::{
    args::backup::RestoreArgs,
    commands::{
        confirmation::confirm_plan,
        dry_run,
        file::deploy_file,
        keys::unlock_file,
        print_text,
        replacement::replace_nodes,
        stack::{say_all_urls, say_entrance},
        swarm::recovery::{confirm_and_execute, explain_error},
    },
    context::Context,
    failure::Failure,
    timeouts::read_convergence_timeout,
};

/// What the cluster was before the restore has prepared its machines.
enum Prepared {
    New,
    Existing,
    /// With the machines that have new hosts.
    PartlyLost(Vec<String>),
}

pub(super) async fn restore_cluster(
    context: &Context,
    repository: &Repository,
    selector: &Selector,
    args: &RestoreArgs,
) -> Result<(), Failure> {
    let operation = context.operation().within(read_convergence_timeout());
    let found = context.selection.require_file(None)?;
    let (home, name) = found.select_target()?;
    found.may_change(&home, &name)?;
    let mut file = found.file.clone();
    let user = context.selection.user();
    let mut stacks = Vec::new();
    if args.data_only {
        // A missing secret file must be noticed before a machine is created.
        file = unlock_file(context, file).await?;
        stacks = Box::pin(file.to_spec(&home, &name, user, operation)).await?.deployments;
    }
    let hosts = NewHosts { home: &home, name: &name, file: &file, user };
    let Some(prepared) =
        Box::pin(prepare_machines(context, hosts, repository, selector, args)).await?
    else {
        return Ok(());
    };
    let cluster = Cluster::open(&home, &name)?;
    let is_copy = !args.take_over && becomes_copy(&cluster, &file, args.source.from.as_deref());
    let restic = Restic::connect_to_any(repository, &cluster, operation).await?;
    let mut backup = Box::pin(Backup::fetch(&restic, selector, is_copy, operation)).await?;
    backup.allows_outgoing = args.allow_outgoing;
    if args.dump {
        backup.use_dumps()?;
    }
    let backup = Arc::new(backup);
    let yes = args.yes || matches!(prepared, Prepared::New) && !args.force;
    if args.data_only {
        let permissions = Permissions { force: args.force, takes_over: args.take_over };
        let change = change::restore_data(&cluster, &backup, &stacks, permissions, operation);
        let lacks_backups = !is_copy && !args.take_over;
        return Box::pin(restore_data(context, change, &file, args, yes, lacks_backups)).await;
    }
    if matches!(prepared, Prepared::New) {
        Box::pin(obtain_engines(context, &cluster, &backup)).await?;
    }
    let change = change::restore_swarm(&cluster, &backup, args.force, operation);
    let mut plan = match change.plan().await {
        Ok(plan) => plan,
        Err(error) => return Err(explain_lost_hosts(&cluster, error).await),
    };
    if let Prepared::PartlyLost(names) = &prepared {
        plan.steps.insert(0, (describe_alternative(names), ""));
    }
    confirm_and_execute(context, &cluster, change, &plan, true, args.dry, yes).await?;
    if !args.dry.dry_run && !is_copy {
        say_entrance(context).await?;
    }
    Ok(())
}

fn describe_alternative(lost: &[String]) -> String {
    format!("! `skep node replace {}` would keep the newer data of the other hosts", lost.join(" "))
}

/// Gives the cluster the machines of its file. Returns `None` if nothing is left to do.
async fn prepare_machines(
    context: &Context,
    hosts: NewHosts<'_>,
    repository: &Repository,
    selector: &Selector,
    args: &RestoreArgs,
) -> Result<Option<Prepared>, Failure> {
    let NewHosts { home, name, file, user } = hosts;
    let operation = context.operation().within(read_convergence_timeout());
    let restoring = format!("+ restore a backup from {}\n", repository.target);
    if let Some(lost) = Box::pin(find_replaced(home, name, file, user, operation)).await? {
        if args.dry.dry_run {
            return print_text(&format!(
                "~ replace the lost hosts by those of the file\n{restoring}"
            ))
            .map(|()| None);
        }
        Box::pin(forget_lost(&lost, operation)).await?;
    }
    let machines = file.clone().without_stacks();
    if needs_machines(home, name) {
        let mut options = FileOptions::default();
        options.is_attached = true;
        let creation = change::apply_file(home, name, &machines, user, options, operation);
        return match dry_run::execute(context, args.dry, creation).await? {
            Some(_) => Ok(Some(Prepared::New)),
            None => print_text(&restoring).map(|()| None),
        };
    }
    let mut names = list_unfinished(&Cluster::open(home, name)?)?;
    names.extend(Box::pin(hosts.list_replaced(operation)).await?);
    names.sort();
    names.dedup();
    if names.is_empty() {
        return Ok(Some(Prepared::Existing));
    }
    let mut options = ReplacementOptions::default();
    options.selector = Some(selector.clone());
    options.uses_dumps = args.dump;
    options.only_prepares = args.force || args.data_only || args.source.from.is_some();
    if !options.only_prepares {
        return replace_nodes(context, &names, options, args.dry, args.yes).await.map(|()| None);
    }
    replace_nodes(context, &names, options, args.dry, args.yes).await?;
    if args.dry.dry_run {
        return print_text(&format!("{}\n{restoring}", describe_alternative(&names)))
            .map(|()| None);
    }
    if args.data_only && check_replaced(&Cluster::open(home, name)?).is_err() {
        let text = "The data needs a new swarm. The services of the surviving hosts stop, and their volumes stay.";
        context.say(text);
        confirm_plan(context, args.yes).await?;
        deploy_file(context, Some(&machines), true).await?;
    }
    Ok(Some(Prepared::PartlyLost(names)))
}

/// Gives new local machines the engine of the backup, if theirs is older. Otherwise the plan names the alternative.
async fn obtain_engines(
    context: &Context,
    cluster: &Cluster,
    backup: &Backup,
) -> Result<(), Failure> {
    let engines = backup.needed_engines(cluster.home());
    if engines.is_empty() || !cluster.record().driver.features().makes_machines {
        return Ok(());
    }
    match change::upgrade(cluster, &engines, context.operation()).execute().await {
        Err(error) if error.is_cancelled() => return Err(error.into()),
        Err(error) => {
            context.events.warn("", format!("cannot obtain the backup's engine: {error}"));
        }
        Ok(_) => {}
    }
    Ok(())
}

async fn restore_data(
    context: &Context,
    change: change::Change<'_, ()>,
    file: &ClusterFile,
    args: &RestoreArgs,
    yes: bool,
    lacks_backups: bool,
) -> Result<(), Failure> {
    let mut plan = change.plan().await?;
    plan.steps.push((format!("+ deploy the stacks of {}", file.path().display()), ""));
    context.session().show_plan(&plan)?;
    if args.dry.dry_run {
        return Ok(());
    }
    confirm_plan(context, yes).await?;
    if let Err(error) = change.execute().await {
        let is_of_command = matches!(error, ClusterError::RestoreCommand { .. });
        let failure = Box::pin(explain_error(context, error)).await;
        let fix = failure.fix.clone().filter(|_| is_of_command);
        let fix = fix.unwrap_or("correct the cause, and run the command again".into());
        return Err(Failure::partly(failure, 1).with_fix(fix));
    }
    context.say("The data is restored. If the deployment fails, `skep up` continues it.");
    deploy_file(context, Some(file), false).await?;
    say_all_urls(context, &context.cluster()?).await;
    if lacks_backups {
        let option = name_option(&context.cluster()?.record().name);
        context.say(&format!(
            "If this swarm is new, its backups fail until you run `skep backup now{option} --take-over`."
        ));
    }
    say_entrance(context).await
}

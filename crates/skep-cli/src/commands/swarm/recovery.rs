//! `skep swarm backup`, `restore` and `recover`.

use std::{
    io::{self, IsTerminal as _},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use secrecy::{ExposeSecret as _, SecretString};
use skep_cluster::{
    Cluster, ClusterError, ClusterSpec,
    backup::{Backup, BackupKey, BackupRequest},
    change::{self, Change},
    deployment::Deployment,
    error::RecoveryError,
    execute::up,
    plan::{ActionPlan, Operation, preview},
    recovery::{RecoveryOptions, is_restoring, needs_new_cluster},
    volumes::ArchiveKind,
};
use skep_docker_machine::args::parse_driver;
use skep_machine::subnet::MAX_MACHINES;
use skep_read::limit;
use skep_service::Services;
use skep_terminal::cluster::plan::render_plan;
use skep_terminal::reports::{archives::explain_archive, services::explain_shortfalls};

use crate::{
    advice::name_option,
    args::{
        DryRun,
        recovery::{BackupArgs, KeyArgs, NewMachineArgs, RecoverArgs, RestoreArgs},
    },
    commands::{
        confirmation::confirm_plan, dry_run, file::MovedKeys, keys::unlock_file, print_text,
        stack::say_all_urls,
    },
    context::Context,
    failure::{Exit, Failure},
    input,
    timeouts::read_convergence_timeout,
};

pub(super) async fn back_up_swarm(context: &Context, args: &BackupArgs) -> Result<(), Failure> {
    if args.verify {
        let backup = open_backup(context, &args.file, &args.key).await?;
        let spec = describe_machines(context, &backup, &args.machines)?;
        backup.manifest().warn_of_omitted(&context.events);
        change::verify_backup(&context.home()?, &backup, spec, context.operation()).await?;
        return print_text(&format!("Verified {}: {}.\n", args.file.display(), backup.manifest()));
    }
    let cluster = context.cluster()?;
    let key = match &args.key.passphrase_file {
        _ if args.no_encryption => BackupKey::None,
        Some(file) => BackupKey::Passphrase(read_secret(context, file).await?),
        // A preview asks no question.
        None if args.recipient.is_empty() && args.dry.dry_run => BackupKey::None,
        None if args.recipient.is_empty() => {
            BackupKey::Passphrase(choose_passphrase(context).await?)
        }
        None => BackupKey::Recipients(args.recipient.clone()),
    };
    let mut request = BackupRequest::new(&args.file, key);
    request.volumes = !args.state_only;
    request.max_pause = (!args.no_pause).then_some(args.max_pause);
    let saved = dry_run::execute(
        context,
        args.dry,
        change::back_up_swarm(&cluster, &request, context.operation()),
    )
    .await?;
    saved.map_or(Ok(()), |manifest| {
        print_text(&format!("Saved {}: {manifest}.\n", args.file.display()))
    })
}

pub(super) async fn restore_swarm(context: &Context, args: &RestoreArgs) -> Result<(), Failure> {
    context.selection.needs_no_engine()?;
    let home = context.home()?;
    let name = context.selection.cluster_name(&home)?;
    let mut backup = open_backup(context, &args.file, &args.key).await?;
    Arc::make_mut(&mut backup).allows_outgoing = args.allow_outgoing;
    if args.dump {
        Arc::make_mut(&mut backup).use_dumps()?;
    }
    let is_new = needs_new_cluster(&home, &name);
    let nodes = backup.manifest().nodes.len();
    if is_new && nodes > MAX_MACHINES {
        let text = format!("the backup has {nodes} nodes; a cluster has up to {MAX_MACHINES}");
        return Err(Failure::usage(text));
    }
    let spec = describe_machines(context, &backup, &args.machines)?;
    if is_new && args.dry.dry_run {
        let plan = preview(&home, &name, &spec, context.operation()).await?.plan;
        return print_text(&format!(
            "{}+ restore {}\n",
            render_plan(&plan, &[], &[], ""),
            backup.manifest()
        ));
    }
    if is_new {
        Box::pin(up(&home, &name, &spec, context.operation())).await?;
    }
    let cluster = Cluster::open(&home, &name)?;
    if spec.driver.is_some_and(|driver| driver != cluster.record().driver) {
        return Err(Failure::preflight(format!(
            "cluster {name} has the driver {}",
            cluster.record().driver
        ))
        .with_fix("name a new cluster with --name"));
    }
    let operation = context.operation().within(read_convergence_timeout());
    let mut project = Vec::new();
    // Reading the stacks may ask for a passphrase, so it only happens if they can help.
    if context.selection.has_file_of(&cluster)
        && Box::pin(change::needs_project(&cluster, &backup, args.force, operation)).await?
    {
        match Box::pin(read_project(context, &cluster)).await {
            Ok(stacks) => project = stacks,
            Err(failure) if failure.exit == Exit::Interrupted => return Err(failure),
            Err(failure) => {
                context
                    .events
                    .warn("", format!("cannot use the project: {}", failure.message.text));
            }
        }
    }
    let change = change::restore_with_project(&cluster, &backup, args.force, &project, operation);
    let plan = change.plan().await?;
    confirm_and_execute(context, &cluster, change, &plan, true, args.dry, args.yes || is_new).await
}

/// Returns the stacks of the nearest cluster file.
async fn read_project(context: &Context, cluster: &Cluster) -> Result<Vec<Deployment>, Failure> {
    let file = unlock_file(context, context.selection.require_file(None)?.file).await?;
    let user = context.selection.user();
    let spec = file.to_spec(cluster.home(), &cluster.record().name, user, context.operation());
    Ok(Box::pin(spec).await?.deployments)
}

pub(super) async fn recover_swarm(context: &Context, args: &RecoverArgs) -> Result<(), Failure> {
    let (cluster, mut options) = (context.cluster()?, RecoveryOptions::default());
    (options.managers_are_gone, options.addresses) =
        (args.gone, args.address.iter().cloned().collect());
    if let Some(file) = &args.unlock_key_file {
        options.unlock_key = Some(read_secret(context, file).await?);
    }
    let mut backup = args.backup.clone();
    loop {
        if let Some(file) = &backup {
            options.backup = Some(open_backup(context, file, &args.key).await?);
        }
        let change = change::recover_swarm(&cluster, &options, context.operation());
        match change.plan().await {
            Err(ClusterError::Recovery(RecoveryError::NoState { last_backup: Some(last) }))
                if last.exists() =>
            {
                context
                    .events
                    .warn("", format!("no manager has an intact state: using {}", last.display()));
                backup = Some(last);
            }
            plan => {
                let mut plan = plan?;
                let moved = MovedKeys::plan(context, &mut plan).await;
                confirm_and_execute(context, &cluster, change, &plan, false, args.dry, args.yes)
                    .await?;
                return if args.dry.dry_run { Ok(()) } else { moved.write(context).await };
            }
        }
    }
}

pub(crate) async fn confirm_and_execute(
    context: &Context,
    cluster: &Cluster,
    change: Change<'_, ()>,
    plan: &ActionPlan,
    replaces_swarm: bool,
    dry: DryRun,
    yes: bool,
) -> Result<(), Failure> {
    context.session().show_plan(plan)?;
    if dry.dry_run || plan.steps.is_empty() {
        return Ok(());
    }
    confirm_plan(context, yes).await?;
    let option = name_option(&cluster.record().name);
    let (has_begun, has_restarted) = (AtomicBool::new(false), AtomicBool::new(false));
    let finished = AtomicUsize::new(0);
    let executed = change.execute_with(|operation, _| match operation {
        Operation::BeginRecovery(_) => has_begun.store(true, Ordering::Relaxed),
        Operation::RestartSwarm(_) => has_restarted.store(true, Ordering::Relaxed),
        // After a dump has failed, a second recovery returns to the earlier swarm.
        Operation::FinishRecovery(_) => drop(finished.fetch_add(1, Ordering::Relaxed)),
        _ => {}
    });
    if let Err(error) = executed.await {
        let is_of_machines = matches!(error, ClusterError::Partly { .. });
        let is_of_command = matches!(error, ClusterError::RestoreCommand { .. });
        let mut failure = Box::pin(explain_error(context, error)).await;
        if is_of_command {
            let exit = if is_restoring(cluster) { Exit::Partly } else { Exit::Failed };
            return Err(Failure { exit, ..failure });
        }
        if !has_begun.into_inner() {
            if is_of_machines {
                (failure.exit, failure.fix) = (Exit::Failed, None);
            }
            return Err(failure
                .or_fix("the swarm is unchanged: correct the cause, and run the command again"));
        }
        let mut fix = "correct the cause, and run the command again to continue".to_owned();
        let finished = finished.into_inner();
        if finished > 1 {
            return Err(failure.or_fix("correct the cause, and run the command again"));
        } else if replaces_swarm && finished > 0 {
            fix = match is_restoring(cluster) {
                true => {
                    "services lack their data: correct the cause, and run the command again".into()
                }
                false => format!(
                    "the swarm and its data are restored; `skep status{option}` shows the services that need a repair or a deployment"
                ),
            };
        } else if replaces_swarm && !has_restarted.into_inner() {
            fix += &format!(", or return to the saved state with `skep swarm recover{option}`");
        }
        return Err(Failure::partly(failure, 1).with_fix(fix));
    }
    if replaces_swarm {
        say_all_urls(context, &Cluster::open(cluster.home(), &cluster.record().name)?).await;
    }
    context.say(&format!("The swarm is back. `skep status{option}` shows missing machines, and services that do not run yet."));
    Ok(())
}

/// Adds the reasons of services that do not run, if a manager responds.
pub(crate) async fn explain_error(context: &Context, error: ClusterError) -> Failure {
    if let ClusterError::SeveralNotConverged(all) = &error
        && let Ok(manager) = context.manager().await
        && let Err(failure) =
            explain_shortfalls(context.session(), &Services::new(&manager), all).await
    {
        return failure;
    }
    error.into()
}

fn describe_machines(
    context: &Context,
    backup: &Backup,
    args: &NewMachineArgs,
) -> Result<ClusterSpec, Failure> {
    let mut spec = backup.to_spec();
    spec.engine_versions = match args.engine_version {
        Some(version) => [(None, version)].into_iter().collect(),
        None => backup.needed_engines(&context.home()?),
    };
    (spec.driver, spec.subnet) = (parse_driver(&args.driver)?, args.subnet);
    Ok(spec)
}

async fn open_backup(
    context: &Context,
    path: &Path,
    args: &KeyArgs,
) -> Result<Arc<Backup>, Failure> {
    let key = match (&args.passphrase_file, &args.identity) {
        (Some(file), _) => BackupKey::Passphrase(read_secret(context, file).await?),
        (_, Some(file)) => BackupKey::Identities(read_secret(context, file).await?),
        (None, None) => BackupKey::None,
    };
    let opened = match Backup::open(path, key, &context.cancel).await {
        Err(ClusterError::Recovery(RecoveryError::NeedsPassphrase))
            if io::stdin().is_terminal() =>
        {
            let passphrase = input::read_hidden("Enter passphrase: ", &context.cancel).await?;
            Backup::open(path, BackupKey::Passphrase(passphrase), &context.cancel).await
        }
        opened => opened,
    };
    opened.map(Arc::new).map_err(|error| explain_archive(error.into(), path, ArchiveKind::Backup))
}

async fn choose_passphrase(context: &Context) -> Result<SecretString, Failure> {
    let refuse = |text| {
        Failure::usage(text).with_fix("use --passphrase-file, --recipient or --no-encryption")
    };
    if !io::stdin().is_terminal() {
        return Err(refuse("a backup contains all secrets, and no key is given"));
    }
    let passphrase = input::read_hidden("Enter passphrase: ", &context.cancel).await?;
    match input::read_hidden("Repeat passphrase: ", &context.cancel).await?.expose_secret() {
        repeated if repeated != passphrase.expose_secret() => {
            Err(Failure::usage("the passphrases differ"))
        }
        "" => Err(refuse("the passphrase is empty")),
        _ => Ok(passphrase),
    }
}

/// Reads a text file, without its last line ends.
pub(crate) async fn read_secret(context: &Context, path: &Path) -> Result<SecretString, Failure> {
    let text = skep_read::utf8(input::read(path, limit::KEY, &context.cancel).await?)
        .map_err(|error| input::read_error(path, &error))?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(Failure::usage(format!("{} is empty", path.display()))),
        secret => Ok(secret.into()),
    }
}

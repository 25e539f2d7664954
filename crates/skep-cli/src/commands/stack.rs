//! `skep stack …`: as `docker stack`, with a preview before and a wait after the deployment.

mod deploy;
mod revisions;

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use skep_cluster::{
    Cluster,
    change::StackRemoval,
    file::{
        ClusterFile,
        secrets::{Keyring, SecretAccess},
    },
    rollout::RolloutEvent,
};
use skep_environment::selection::find_file;
use skep_model::natural;
use skep_read::limit;
use skep_service::{
    Services,
    stack::{ComposeFile, NAMESPACE_LABEL, StackInput, Stacks, Unsupported, Variables, check_name},
};
use skep_terminal::reports::services::note_completed;

use super::{
    hand_on,
    keys::{unlock_file, unlock_keys},
    print_list, print_text,
    service::{logs, view},
};
use crate::{
    args::{
        format::{ListFormat, TemplateListing},
        service::{LogOptions, TaskListing, Wait},
        stack::{Stack, VariableArgs},
    },
    context::{
        self, Context,
        project::{choose_stack, choose_stacks},
    },
    failure::Failure,
    filters,
    input::{self, STDIN},
    screens::{service_ls, stack_ls},
};

pub(super) async fn run(context: &Context, command: Stack) -> Result<(), Failure> {
    match command {
        Stack::Deploy(args) => deploy::deploy_stack(context, &args).await,
        Stack::Config { compose_files, skip_interpolation, variables, unsupported } => {
            print_config(
                context,
                &compose_files,
                &variables,
                skip_interpolation,
                unsupported.into(),
            )
            .await
        }
        Stack::Ls(how) => list_stacks(context, &how).await,
        Stack::Ps { stack, tasks } => {
            list_tasks(context, &choose_stack(context, stack)?, &tasks).await
        }
        Stack::Services { stack, filter, listing } => {
            list_services(context, &choose_stack(context, stack)?, &filter, &listing).await
        }
        Stack::Logs { stack, options } => print_logs(context, stack, &options).await,
        Stack::History { stack, listing } => {
            revisions::print_history(context, &choose_stack(context, stack)?, listing).await
        }
        Stack::Rollback { stack, to, dry, wait } => {
            revisions::roll_back(context, &choose_stack(context, stack)?, to, dry, &wait).await
        }
        Stack::Rm { stacks, wait } => remove_stacks(context, &stacks, &wait).await,
    }
}

/// The files, and the base directory for relative paths: the first file's.
async fn read_compose_files(
    context: &Context,
    files: &[PathBuf],
) -> Result<(Vec<ComposeFile>, PathBuf), Failure> {
    let mut sources = Vec::new();
    for file in files {
        let name = file.display().to_string();
        let bytes = input::read(file, limit::COMPOSE_FILE, &context.cancel).await?;
        let text = skep_read::utf8(bytes).map_err(|error| input::read_error(file, &error))?;
        sources.push(ComposeFile { name: if name == STDIN { "stdin".into() } else { name }, text });
    }
    let first = files.iter().find(|file| file.as_os_str() != STDIN).or(files.first());
    let parent = first.and_then(|file| file.parent()).unwrap_or(Path::new(""));
    let directory =
        std::path::absolute(if parent.as_os_str().is_empty() { Path::new(".") } else { parent });
    let nowhere =
        |error| Failure::failed(format!("cannot determine the current directory: {error}"));
    Ok((sources, directory.map_err(nowhere)?))
}

/// Returns the input of a stack, and with `--decrypt` the keys for it.
async fn read_input(
    context: &Context,
    files: &[PathBuf],
    args: &VariableArgs,
) -> Result<(StackInput, Option<Keyring>), Failure> {
    let mut input = StackInput::default();
    (input.files, input.directory) = read_compose_files(context, files).await?;
    input.environment = context::variables();
    input.env_files.clone_from(&args.env_files);
    input.profiles.clone_from(&args.profiles);
    // The command reports invalid files when it reads the stack.
    let list = || input.list_encrypted_files(None).unwrap_or_default();
    let keyring = if args.decrypt { Some(unlock_keys(context, list).await?) } else { None };
    Ok((input, keyring))
}

async fn print_config(
    context: &Context,
    files: &[PathBuf],
    variables: &VariableArgs,
    skip: bool,
    unsupported: Unsupported,
) -> Result<(), Failure> {
    let treatment = if skip { Variables::Kept } else { Variables::Replaced };
    if files.is_empty() {
        let has_options = !variables.env_files.is_empty()
            || !variables.profiles.is_empty()
            || variables.decrypt
            || unsupported == Unsupported::Ignored;
        let path = find_file().filter(|_| !has_options);
        return hand_on(&merge_project(context, path, treatment).await?);
    }
    let (mut input, keyring) = read_input(context, files, variables).await?;
    input.options.unsupported = unsupported;
    let access = SecretAccess::new(keyring, false);
    hand_on(&access.merge_stack(None, &input, treatment, context.operation())?)
}

/// Returns the merged files of the only stack of a cluster file.
async fn merge_project(
    context: &Context,
    path: Option<PathBuf>,
    treatment: Variables,
) -> Result<String, Failure> {
    let file = path.map(ClusterFile::read).transpose()?;
    let stacks = Vec::from_iter(file.iter().flat_map(|file| file.content().stack.keys()));
    let (Some(file), [stack]) = (&file, stacks.as_slice()) else {
        let fix = "name it with --compose-file, or run the command without options beside a skep.toml with one stack";
        return Err(Failure::usage("missing Compose file").with_fix(fix));
    };
    let file = unlock_file(context, file.clone()).await?;
    Ok(file.merge_stack(stack, &context::variables(), treatment, context.operation())?)
}

/// Ends the command with the URLs of stacks. It has succeeded, also if they are unknown.
pub(super) async fn say_urls(context: &Context, cluster: &Cluster, stacks: &[&str]) {
    if stacks.is_empty() {
        return;
    }
    // `skep stack services` shows the ports later.
    for one in Box::pin(cluster.list_urls(stacks, &context.cancel)).await.unwrap_or_default() {
        let note = if one.is_late() { " (no answer yet)" } else { "" };
        context.say(&format!("{:19} {}{note}", format!("{}:", one.service), one.url));
    }
}

/// As [`say_urls`], for the stacks of all projects.
pub(super) async fn say_all_urls(context: &Context, cluster: &Cluster) {
    let Ok((manager, _)) = cluster.manager(&context.cancel).await else { return };
    // `skep stack ls` shows the stacks later.
    let stacks = Stacks::new(&manager).list(&context.cancel).await.unwrap_or_default();
    let names =
        stacks.keys().map(String::as_str).filter(|name| *name != skep_service::routes::PROXY_STACK);
    say_urls(context, cluster, &Vec::from_iter(names)).await;
}

/// Says where DNS must point, if an existing host has a proxy.
pub(super) async fn say_entrance(context: &Context) -> Result<(), Failure> {
    match &skep_cluster::recovery::list_entrances(&context.cluster()?, &context.cancel).await?[..] {
        [] => {}
        [entrance] => {
            context.say(&skep_terminal::reports::replacement::describe_entrance(entrance));
        }
        entrances => {
            context.say(&skep_terminal::reports::replacement::describe_entrances(entrances));
        }
    }
    Ok(())
}

async fn print_logs(
    context: &Context,
    stack: Option<String>,
    options: &LogOptions,
) -> Result<(), Failure> {
    let stacks = choose_stacks(context, stack)?;
    let services = Services::new(&context.manager().await?);
    match &logs::list_of_stacks(context, &services, &stacks).await?[..] {
        [] => Err(Failure::failed(format!("nothing found in stack: {}", stacks.join(", ")))),
        sources => logs::print_sources(context, &services, sources, options).await,
    }
}

async fn list_stacks(context: &Context, how: &TemplateListing) -> Result<(), Failure> {
    let stacks = Stacks::new(&context.manager().await?).list(&context.cancel).await?;
    let mut stacks: Vec<_> = stacks.into_iter().collect();
    stacks.sort_by(|(one, _), (other, _)| natural(one, other));
    print_list(&stack_ls::LIST, how, &stacks, stack_ls::fields, stack_ls::json)
}

/// The label of a stack's objects.
fn stack_label(stack: &str) -> Result<String, Failure> {
    check_name(stack)?;
    Ok(format!("{NAMESPACE_LABEL}={stack}"))
}

async fn list_tasks(context: &Context, stack: &str, how: &TaskListing) -> Result<(), Failure> {
    let label = stack_label(stack)?;
    let mut filters = filters::parse(&how.filter, &filters::TASKS)?;
    filters.push(("label", &label));
    let stacks = Stacks::new(&context.manager().await?);
    let names = view::name_mode(how);
    let rows = stacks.services().task_rows(&filters, names, &context.cancel).await?;
    if rows.is_empty() {
        return Err(Failure::failed(format!("nothing found in stack: {stack}")));
    }
    view::print_tasks(context, &rows, how, how.no_trunc)
}

async fn list_services(
    context: &Context,
    stack: &str,
    filter: &[String],
    listing: &TemplateListing,
) -> Result<(), Failure> {
    let label = stack_label(stack)?;
    let mut filters = filters::parse(filter, &filters::SERVICES)?;
    filters.push(("label", &label));
    let stacks = Stacks::new(&context.manager_with_ports().await?);
    let rows = stacks.services().service_rows(&filters, &context.cancel).await?;
    if rows.is_empty() && !matches!(listing.format, ListFormat::Json) {
        let _ = writeln!(io::stderr(), "Nothing found in stack: {stack}");
        return Ok(());
    }
    if listing.format.is_table() && !listing.quiet {
        note_completed(context.session(), stacks.services(), &rows).await;
    }
    print_list(&service_ls::LIST, listing, &rows, service_ls::row_fields, service_ls::row_json)
}

async fn remove_stacks(context: &Context, names: &[String], wait: &Wait) -> Result<(), Failure> {
    // Resolve all names before removing anything.
    names.iter().try_for_each(|name| check_name(name))?;
    let has_begun = AtomicBool::new(false);
    let tell = |event: RolloutEvent<'_>| {
        if let RolloutEvent::Object(object) = event {
            has_begun.store(true, Ordering::Relaxed);
            // Removal continues even if the output is closed.
            let _ = print_text(&format!("Removing {} {}\n", object.kind, object.name));
        }
    };
    let services = context.services().await?;
    let operation = context.operation().within(wait.timeout);
    let removal =
        services.remove_stacks(names, (!wait.detach).then_some(wait.timeout), &tell, operation);
    let ended = removal.submit(context.selection.consent()).await;
    report_removals(
        ended.map_err(|error| Failure::partly(error, has_begun.load(Ordering::Relaxed).into()))?,
    )
}

fn report_removals(removals: Vec<StackRemoval>) -> Result<(), Failure> {
    let mut removed = 0;
    let mut failures = Vec::new();
    for StackRemoval { stack, result, .. } in removals {
        match result {
            Ok(true) => removed += 1,
            Ok(false) => drop(writeln!(io::stderr(), "Nothing found in stack: {stack}")),
            Err(error) => failures.push(Failure::from(error)),
        }
    }
    let mut failures = failures.into_iter();
    let Some(mut first) = failures.next() else { return Ok(()) };
    for failure in failures {
        first.causes.push(failure.message);
        first.causes.extend(failure.causes);
    }
    Err(Failure::partly(first, removed))
}

//! `skep stack …`: as `docker stack`, with a preview before and a wait after the deployment.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
};

use serde_json::json;
use skep_model::natural;
use skep_read::limit;
use skep_service::{
    Kind, Services,
    api::{Id, Service},
    spec::image,
    stack::{
        self, Action, ComposeFile, Deployed, NAMESPACE_LABEL, Plan, Project, Stacks, Step,
        Unsupported, Variables, check_name,
    },
};

use super::{
    hand_on, print, print_json, print_list,
    service::{
        make::{credentials, forward},
        view, watch,
    },
};
use crate::{
    args::{
        Format,
        format::{ListFormat, TemplateListing},
        service::{TaskListing, Wait},
        stack::{DeployArgs, Stack},
    },
    context::{self, Context},
    failure::Failure,
    filters,
    input::{self, STDIN},
    progress::Progress,
    screens::{list::List, service_ls, stack_plan},
    visible,
};

/// The most lines of a plan, or of a deployment on a terminal.
const SHOWN: usize = 60;

pub(super) async fn run(context: &Context, command: Stack) -> Result<(), Failure> {
    match command {
        Stack::Deploy(args) => deploy(context, &args).await,
        Stack::Config { compose_files, skip_interpolation, unsupported } => {
            config(context, &compose_files, skip_interpolation, unsupported.into()).await
        }
        Stack::Ls(how) => ls(context, &how).await,
        Stack::Ps { stack, tasks } => ps(context, &stack, &tasks).await,
        Stack::Services { stack, filter, listing } => {
            services(context, &stack, &filter, &listing).await
        }
        Stack::Rm { stacks, wait } => rm(context, &stacks, &wait).await,
    }
}

/// The files, and the base directory for relative paths: the first file's.
pub(super) async fn read(
    context: &Context,
    files: &[PathBuf],
) -> Result<(Vec<ComposeFile>, PathBuf), Failure> {
    let mut sources = Vec::new();
    for file in files {
        let name = file.display().to_string();
        let bytes = input::read(file, limit::COMPOSE_FILE, &context.cancel).await?;
        let text = skep_read::utf8(bytes).map_err(|error| input::cannot(file, &error))?;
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

async fn config(
    context: &Context,
    files: &[PathBuf],
    skip: bool,
    unsupported: Unsupported,
) -> Result<(), Failure> {
    let (sources, directory) = read(context, files).await?;
    let variables = if skip { Variables::Kept } else { Variables::Replaced };
    let (text, warnings) =
        stack::config_with(&sources, &directory, &context::variables(), variables, unsupported)?;
    for warning in &warnings {
        context.events.warn("", warning.as_str());
    }
    hand_on(&text)
}

async fn deploy(context: &Context, args: &DeployArgs) -> Result<(), Failure> {
    let (sources, directory) = read(context, &args.compose_files).await?;
    let project = Project::load_with(
        &args.stack,
        &sources,
        &directory,
        &context::variables(),
        args.unsupported.into(),
    )?;
    for warning in &project.warnings {
        context.events.warn("", warning.as_str());
    }
    let stacks = Stacks::new(&context.manager().await?).with_pruning(args.prune);
    let stacks = match args.with_registry_auth {
        true => authorised(context, stacks, &project).await?,
        false => stacks,
    };
    let plan = stacks.plan(&project, args.resolve_image.into(), &context.cancel).await?;
    for warning in &plan.warnings {
        context.events.warn("", warning.trim_end());
    }
    if args.dry_run && args.format == Format::Json {
        return print_json("steps", stack_plan::json(&plan, args.prune));
    }
    if args.dry_run {
        return print(&stack_plan::screen(&plan, true, args.prune));
    }
    // Programs that read JSON lines get the plan with --dry-run.
    if !args.wait.quiet && matches!(context.global.progress, Progress::Auto | Progress::Plain) {
        let plan = shortened(&stack_plan::screen(&plan, false, args.prune));
        // A closed standard error must not stop the deployment.
        let _ = io::stderr().lock().write_all(visible::text(&plan).as_bytes());
    }
    apply(context, &stacks, &plan, args).await
}

/// The same stacks, with credentials for the images' registries.
async fn authorised(
    context: &Context,
    mut stacks: Stacks,
    project: &Project,
) -> Result<Stacks, Failure> {
    let images = project.services.iter().map(|wanted| image::registry(&wanted.image));
    for registry in images.collect::<BTreeSet<_>>() {
        stacks = stacks.with_registry_auth(registry, &credentials(context, registry).await?);
    }
    Ok(stacks)
}

async fn apply(
    context: &Context,
    stacks: &Stacks,
    plan: &Plan,
    args: &DeployArgs,
) -> Result<(), Failure> {
    // Scripts get docker's line for each object.
    let is_summarized = plan.steps.len() > SHOWN && io::stdout().is_terminal();
    let mut said = Ok(());
    let mut say = |step: &Step| {
        if said.is_ok() && (!is_summarized || matches!(step.action, Action::Prune)) {
            said = print(&doing(step));
        }
    };
    let warn = |text: String| context.events.warn("", text);
    let deployed = stacks.apply(plan, &mut say, warn, &context.cancel).await?;
    if is_summarized {
        print(&summary(plan.steps.iter().map(|step| &step.action)))?;
    }
    forward(context, stacks.services(), deployed.iter().map(|service| &service.id)).await;
    let changing = changing(context, stacks.services(), plan, &deployed, &args.wait).await?;
    if let Err(mut failure) =
        watch::all_converged(context, stacks.services(), &changing, &args.wait).await
    {
        let left: Vec<_> = plan.pruned().map(|step| step.name.as_str()).collect();
        if args.prune && !left.is_empty() {
            let text = format!("nothing was pruned; {} still running", left.join(", "));
            failure.causes.push(text.into());
        }
        let is_updated =
            |step: &&Step| step.kind == Kind::Service && matches!(step.action, Action::Update(_));
        let updated: Vec<_> =
            plan.steps.iter().filter(is_updated).map(|step| &*step.name).collect();
        return Err(
            watch::note_updated_services(context, stacks.services(), &updated, failure).await
        );
    }
    if args.prune {
        stacks.prune(plan, &mut say, &context.cancel).await?;
    }
    said
}

/// The services to wait for. Unchanged ones that run need no wait, and one request is enough for all of them.
async fn changing(
    context: &Context,
    services: &Services,
    plan: &Plan,
    deployed: &[Deployed],
    wait: &Wait,
) -> Result<Vec<Id>, Failure> {
    if wait.detach {
        return Ok(Vec::new());
    }
    let kept = plan.steps.iter().filter(|step| matches!(step.action, Action::Keep));
    let kept: BTreeSet<&Id> = kept.filter_map(|step| step.id.as_ref()).collect();
    let is_kept = |service: &Service| kept.contains(&service.id);
    let unhealthy = services.unhealthy(is_kept, context.now(), &context.cancel).await?;
    let unhealthy: BTreeSet<&Id> = unhealthy.iter().map(|one| &one.service.id).collect();
    let ids = deployed.iter().map(|service| &service.id);
    Ok(ids.filter(|id| !kept.contains(*id) || unhealthy.contains(*id)).cloned().collect())
}

/// The first lines of a plan, and how many follow.
fn shortened(plan: &str) -> String {
    let more = plan.lines().count().saturating_sub(SHOWN);
    if more < 2 {
        return plan.to_owned();
    }
    let shown: String = plan.split_inclusive('\n').take(SHOWN).collect();
    format!("{shown}… and {more} more lines; `--dry-run` shows all\n")
}

/// The numbers of deployed objects. Removed ones are always named.
fn summary<'a>(actions: impl Iterator<Item = &'a Action>) -> String {
    let (mut created, mut updated, mut unchanged) = (0, 0, 0);
    for action in actions {
        match action {
            Action::Create => created += 1,
            Action::Update(_) => updated += 1,
            Action::Keep => unchanged += 1,
            Action::Prune => {}
        }
    }
    format!("{created} created, {updated} updated, {unchanged} unchanged\n")
}

/// docker's line for a step.
fn doing(step: &Step) -> String {
    let Step { kind, name, action, id, .. } = step;
    let id = id.as_ref().map(|id| format!(" (id: {id})")).unwrap_or_default();
    match action {
        Action::Create => format!("Creating {kind} {name}\n"),
        Action::Update(_) => format!("Updating {kind} {name}{id}\n"),
        Action::Keep => format!("Unchanged {kind} {name}{id}\n"),
        Action::Prune => format!("Removing {kind} {name}\n"),
    }
}

async fn ls(context: &Context, how: &TemplateListing) -> Result<(), Failure> {
    let stacks = Stacks::new(&context.manager().await?).list(&context.cancel).await?;
    let mut stacks: Vec<_> = stacks.into_iter().collect();
    stacks.sort_by(|(one, _), (other, _)| natural(one, other));
    let fields =
        |(name, count): &(String, usize)| json!({"Name": name, "Services": count.to_string()});
    let json = |(name, count): &(String, usize)| json!({"name": name, "services": count});
    print_list(&STACKS, how, &stacks, fields, json)
}

/// The list of stacks.
const STACKS: List = List {
    name: "stacks",
    of: "*formatter.stackContext",
    fields: &[("Name", "NAME"), ("Services", "SERVICES")],
    table: "{{.Name}}\t{{.Services}}",
    raw: &[],
};

/// The label of a stack's objects.
fn label(stack: &str) -> Result<String, Failure> {
    check_name(stack)?;
    Ok(format!("{NAMESPACE_LABEL}={stack}"))
}

async fn ps(context: &Context, stack: &str, how: &TaskListing) -> Result<(), Failure> {
    let label = label(stack)?;
    let mut filters = filters::parse(&how.filter, &filters::TASKS)?;
    filters.push(("label", &label));
    let stacks = Stacks::new(&context.manager().await?);
    let names = view::names(how);
    let rows = stacks.services().task_rows(&filters, names, &context.cancel).await?;
    if rows.is_empty() {
        return Err(Failure::failed(format!("nothing found in stack: {stack}")));
    }
    view::print_tasks(context, &rows, how, how.no_trunc)
}

async fn services(
    context: &Context,
    stack: &str,
    filter: &[String],
    listing: &TemplateListing,
) -> Result<(), Failure> {
    let label = label(stack)?;
    let mut filters = filters::parse(filter, &filters::SERVICES)?;
    filters.push(("label", &label));
    let stacks = Stacks::new(&context.manager_with_ports().await?);
    let rows = stacks.services().service_rows(&filters, &context.cancel).await?;
    if rows.is_empty() && !matches!(listing.format, ListFormat::Json) {
        let _ = writeln!(io::stderr(), "Nothing found in stack: {stack}");
        return Ok(());
    }
    print_list(&service_ls::LIST, listing, &rows, service_ls::fields, service_ls::json)
}

async fn rm(context: &Context, names: &[String], wait: &Wait) -> Result<(), Failure> {
    // Resolve all names before removing anything.
    names.iter().try_for_each(|name| check_name(name))?;
    let stacks = Stacks::new(&context.manager().await?);
    let (mut removed, mut failures) = (0, Vec::new());
    for name in names {
        let parts = stacks.parts(name, &context.cancel).await;
        let parts = parts.map_err(|error| Failure::partly(error, removed))?;
        if parts.is_empty() {
            let _ = writeln!(io::stderr(), "Nothing found in stack: {name}");
            continue;
        }
        let tell = |kind: Kind, name: &str| {
            // Removal continues even if the output is closed.
            let _ = print(&format!("Removing {kind} {name}\n"));
        };
        let wait = (!wait.detach).then_some(wait.timeout);
        match stacks.remove(name, &parts, wait, tell, &context.cancel).await {
            Err(error) if error.is_cancelled() => return Err(error.into()),
            Err(error) => failures.push(Failure::from(error)),
            Ok(()) => removed += 1,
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

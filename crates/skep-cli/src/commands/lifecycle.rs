//! `skep up`, `skep down`.

use std::io::{self, IsTerminal as _};

use skep_cluster::{
    Cluster, ClusterError, ClusterRecord, Home,
    change::{self, Consent},
    create_from_snapshot,
    execute::{Report, SwarmConflict, up as bring_up},
    machines::down::Removed,
    plan::{Operation, preview},
    snapshots,
    spec::Certificates,
};
use skep_machine::DriverKind;
use skep_model::{ClusterName, Role};
use skep_pki::Purpose;
use skep_swarm::{SwarmError, quorum};
use skep_terminal::cluster::plan::render_plan;

use super::{
    confirmation::{may_go, with_questions},
    dry_run, machine_options, plural_suffix, print_lines, print_text,
};
use crate::{
    advice::name_option,
    args::{Down, Up},
    context::Context,
    failure::{Failure, of_cause, one_line},
};

pub(super) async fn up(context: &Context, args: Up) -> Result<(), Failure> {
    // A cluster file takes precedence over flags.
    if Box::pin(super::file::up(context, &args)).await? {
        return Ok(());
    }
    let mut spec = machine_options::to_spec(&args.machines)?;
    (spec.replace_swarm, spec.remove_failed) = (args.new_swarm, !args.keep_failed);
    spec.engine_versions = args.engine_version.iter().cloned().collect();
    spec.registry = args.registry.then_some(true);
    let home = if args.build { context.home()?.with_build() } else { context.home()? };
    let name = context.selection.cluster_name(&home)?;
    let before = ClusterRecord::load(&home, &name).ok().flatten();
    // With `--driver auto`, the driver of a new cluster is only known afterwards.
    let driver = spec.driver.or(before.as_ref().map(|record| record.driver));
    if let Some(driver) = driver {
        machine_options::warn_of_ignored(context, driver, &args.machines);
    }
    let certificates =
        super::cert::read_certificates(context, &home, &args.ca_certificates, Purpose::System)
            .await?;
    spec.certificates = Certificates::Including(certificates);
    if let Some(advice) = args.machines.managers.filter(|&count| count > 0).and_then(quorum::advice)
    {
        context.events.warn("", advice);
    }
    let operation = context.operation().within(args.timeout);
    if args.dry_run {
        let preview = preview(&home, &name, &spec, operation).await?;
        preview.warnings.into_iter().for_each(|warning| context.events.warn("", warning));
        return print_text(&render_plan(&preview.plan, &preview.additional, &[], ""));
    }
    if let Some(from) = &args.from
        && let Some(report) = create_from_snapshot(&home, &name, from, &spec, operation).await?
    {
        context.say(&format_summary(&home, &report));
        return Ok(());
    }
    let report = bring_up(&home, &name, &spec, operation).await.map_err(|error| {
        let resumable = error.is_cancelled()
            || matches!(
                error,
                ClusterError::Partly { .. }
                    | ClusterError::Swarm(SwarmError::NotReady { .. })
                    | ClusterError::NoSwarm { doubt: SwarmConflict::NoManager, .. }
            );
        let resumable = resumable && of_cause(&error).is_none();
        let failure = Failure::from(error);
        if resumable { failure.with_fix(resume_hint(&name)) } else { failure }
    })?;
    if driver.is_none() {
        machine_options::warn_of_ignored(context, report.record.driver, &args.machines);
    }
    context.say(&format_summary(&home, &report));
    let had_registry = before.is_some_and(|record| record.registry.is_some());
    if let Some(own) = report.record.registry.as_ref().filter(|_| !had_registry) {
        super::registry::print_usage(context, &name, own);
    }
    Ok(())
}

/// The commands to resume and to abandon the run.
fn resume_hint(name: &ClusterName) -> String {
    let option = name_option(name);
    format!("resume with `skep up{option}`, or delete the cluster with `skep down{option}`")
}

/// The result, and the next commands.
fn format_summary(home: &Home, report: &Report) -> String {
    let record = &report.record;
    let option = name_option(&record.name);
    let count = |role| record.machines.iter().filter(|machine| machine.role == Some(role)).count();
    let (managers, workers) = (count(Role::Manager), count(Role::Worker));
    let joined = report.joined.iter().filter(|name| !report.created.contains(name)).count();
    let parts =
        [(report.created.len(), "created"), (report.started.len(), "started"), (joined, "joined")];
    let parts: Vec<_> = parts.iter().filter(|(count, _)| *count > 0).collect();
    let listed: Vec<_> = parts.iter().map(|(count, what)| format!("{count} {what}")).collect();
    let did = match parts.as_slice() {
        [] if report.resumed => "is running; an interrupted command was completed".to_owned(),
        [] => "is running already".to_owned(),
        [(_, "started")] => format!("is running again, {}", listed.join(", ")),
        _ => format!("is up, {}", listed.join(", ")),
    };
    let manager = record.machines.iter().find(|machine| machine.role == Some(Role::Manager));
    let manager = manager.map_or("manager1", |machine| machine.name.as_str());
    let several = home.clusters().is_ok_and(|clusters| clusters.len() > 1);
    let option = if several { option } else { String::new() };
    format!(
        "Swarm {} {did}: {managers} manager{}, {workers} worker{}.\nList nodes:         skep node \
         ls{option}\nConnect docker:     eval \"$(skep env{option} {manager})\"\nLog in:             \
         skep machine ssh{option} {manager}\nDelete the cluster: skep down{option}",
        record.name,
        plural_suffix(managers),
        plural_suffix(workers),
    )
}

/// The confirmation of `down`; `None` without a cluster.
fn down_question(home: &Home, name: &ClusterName, args: &Down) -> Option<String> {
    let record = match ClusterRecord::load(home, name) {
        Ok(record) => record.filter(|record| !record.machines.is_empty())?,
        Err(error) => {
            let why = one_line(&error);
            return Some(format!(
                "Cannot determine what cluster {name} contains ({why}). Delete it anyway? [y/N] "
            ));
        }
    };
    let machines: Vec<_> = record.machines.iter().map(|machine| machine.name.as_str()).collect();
    let machines = machines.join(", ");
    Some(if args.keep_machines {
        format!("Remove the swarm of cluster {name} and all tasks on {machines}? [y/N] ")
    } else if record.driver == DriverKind::Ssh {
        format!("Remove cluster {name}, and release its hosts: {machines}? [y/N] ")
    } else {
        format!("Delete cluster {name} with its machines and their data: {machines}? [y/N] ")
    })
}

/// Submits a removal, after the `question` unless the command has `--yes`. Returns `None` if the user has declined.
async fn submit_removal<T>(
    context: &Context,
    args: &Down,
    question: Option<String>,
    submit: impl AsyncFnOnce(Consent) -> Result<T, ClusterError>,
) -> Result<Result<Option<T>, ClusterError>, Failure> {
    let consent = context
        .selection
        .consent()
        .confirmed(args.yes || question.is_none() || !io::stdin().is_terminal());
    let ask = async |_| may_go(context, question.as_deref().unwrap_or_default()).await;
    Ok(match with_questions(consent, ask, submit).await? {
        Err(ClusterError::Unconfirmed { .. }) => Ok(None),
        ended => ended.map(Some),
    })
}

/// Removes every service, and nothing else.
async fn remove_services(context: &Context, args: &Down) -> Result<(), Failure> {
    let services = context.services().await?;
    let all = services.client().list(&context.cancel).await?;
    let removal = services.remove(&Vec::from_iter(&all), context.operation());
    if !args.yes && !args.dry.dry_run && !all.is_empty() {
        // The plan warns of data before the question.
        removal.plan().await?;
        let names: Vec<_> = all.iter().map(|service| service.spec.name.as_str()).collect();
        let whose = match &context.global.engine {
            Some(engine) => format!("the swarm of {engine}"),
            None => format!("cluster {}", context.selection.cluster_name(&context.home()?)?),
        };
        if !may_go(
            context,
            &format!("Remove all services of {whose}: {}? [y/N] ", names.join(", ")),
        )
        .await?
        {
            return Ok(());
        }
    }
    let line = |operation: &Operation, _| match operation {
        Operation::RemoveService { name, .. } => Some(name.clone()),
        _ => None,
    };
    dry_run::execute_and_print(context, args.dry, removal, line).await.map(drop)
}

pub(super) async fn down(context: &Context, args: &Down) -> Result<(), Failure> {
    if args.services_only {
        return remove_services(context, args).await;
    }
    let home = context.home()?;
    let name = context.selection.cluster_name(&home)?;
    if args.dry.dry_run && !home.clusters()?.contains(&name) {
        return print_lines([nothing_to_remove(&home, &name)]);
    }
    if args.keep_machines {
        return remove_swarm(context, args, &home, &name).await;
    }
    let down = change::down(&home, &name, context.operation());
    if args.dry.dry_run {
        return context.session().show_plan(&down.plan().await?);
    }
    let has_hosts =
        Cluster::open(&home, &name).is_ok_and(|one| one.record().driver == DriverKind::Ssh);
    let question = down_question(&home, &name, args);
    match submit_removal(context, args, question, async |consent| down.submit(consent).await)
        .await?
    {
        Ok(None) => {}
        Ok(Some(Removed::Nothing)) => context.say(&nothing_to_remove(&home, &name)),
        Ok(Some(Removed::Machines(count))) if has_hosts => {
            context.say(&describe_release(&name, count));
        }
        Ok(Some(Removed::Machines(count))) => context.say(&describe_deletion(&home, &name, count)),
        Err(error) if error.is_cancelled() => {
            return Err(Failure::from(error)
                .with_fix(format!("resume with `skep down{}`", name_option(&name))));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

async fn remove_swarm(
    context: &Context,
    args: &Down,
    home: &Home,
    name: &ClusterName,
) -> Result<(), Failure> {
    let dissolve = change::dissolve(home, name, context.operation());
    if args.dry.dry_run {
        return context.session().show_plan(&dissolve.plan().await?);
    }
    let question = down_question(home, name, args);
    let submit = async |consent| dissolve.submit(consent).await;
    let Some(count) = submit_removal(context, args, question, submit).await?? else {
        return Ok(());
    };
    let option = name_option(name);
    context.say(&format!(
        "Removed the swarm of cluster {name}; its {count} machine{} remain{}.\nCreate a new \
         one:   skep up{option}\nDelete the cluster: skep down{option}",
        plural_suffix(count),
        if count == 1 { "s" } else { "" },
    ));
    Ok(())
}

fn describe_release(name: &ClusterName, count: usize) -> String {
    format!(
        "Released the {count} host{} of cluster {name}. The swarm is still online, with its services, secrets and \
         volumes.\nTo end it, run `docker swarm leave --force` on each host.",
        plural_suffix(count)
    )
}

fn describe_deletion(home: &Home, name: &ClusterName, count: usize) -> String {
    let text = format!("Deleted cluster {name}: {count} machine{} removed.", plural_suffix(count));
    let kept = snapshots::list(home, name).unwrap_or_default();
    if kept.is_empty() {
        return text;
    }
    let names = Vec::from_iter(kept.iter().map(|snapshot| snapshot.name.as_str())).join(" ");
    let option = name_option(name);
    format!(
        "{text}\nRemaining snapshots: {names}\nRestore one:         skep snapshot \
         restore{option} NAME\nRemove them:         skep snapshot rm{option} {names}"
    )
}

/// The cluster does not exist. This may be a typo, but scripts also delete clusters that may not
/// exist.
fn nothing_to_remove(home: &Home, name: &ClusterName) -> String {
    let there = home.clusters().unwrap_or_default();
    let names: Vec<_> = there.iter().map(ClusterName::as_str).collect();
    let others = match names.as_slice() {
        [] => String::new(),
        names => format!(" (existing clusters: {})", names.join(", ")),
    };
    format!("Cluster {name} does not exist; nothing to remove{others}.")
}

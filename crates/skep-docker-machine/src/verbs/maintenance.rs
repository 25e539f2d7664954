//! `machine rm|provision|regenerate-certs|upgrade|import`: changes of existing machines.

use std::path::Path;

use skep_cluster::{
    Cluster, ClusterError, change,
    guard::{Loss, guard},
    import::{MachineStore, import_and_report},
    plan::MachineAction,
};
use skep_context::scaled;
use skep_environment::path as variable_path;
use skep_environment::selection::default_cluster;
use skep_model::{ClusterName, Events, MachineName, Reason};
use skep_terminal::cluster::plan::render_steps;
use skep_terminal::{
    advice::format_reason,
    failure::{Exit, Failure, one_line},
    persona::Persona,
    session::{Session, no_answer_error},
};

use super::{lookup::ClusterMachine, selection::named_or_default};
use crate::args::{DryRun, PowerArgs};

/// Timeout for machines if the command has no option for it.
const DEFAULT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(300);

/// Prints a text before a question: where docker-machine prints it, or on standard error.
fn print_preface(session: Session<'_>, text: &str) {
    match session.persona {
        Persona::DockerMachine => session.message(text),
        Persona::Skep => session.console.note(text),
    }
}

pub(super) async fn remove_machines(
    session: Session<'_>,
    machines: &[String],
    force: bool,
    yes: bool,
) -> Result<(), Failure> {
    let asks = !force && !yes;
    let mut failed: Vec<(String, Failure)> = Vec::new();
    let mut found: Vec<(Cluster, Vec<MachineName>)> = Vec::new();
    // Each machine's name as given on the command line, possibly with its cluster.
    let mut called: Vec<(ClusterName, MachineName, &String)> = Vec::new();
    for name in machines {
        match ClusterMachine::of(session, name) {
            Err(failure) => failed.push((name.clone(), failure)),
            Ok(ClusterMachine { cluster, machine }) => {
                let machine = machine.name;
                called.push((cluster.record().name.clone(), machine.clone(), name));
                match found
                    .iter_mut()
                    .find(|(other, _)| other.record().name == cluster.record().name)
                {
                    Some((_, machines)) => machines.push(machine),
                    None => found.push((cluster, vec![machine])),
                }
            }
        }
    }
    let called = |cluster: &Cluster, machine: &MachineName| {
        let own =
            called.iter().find(|(of, name, _)| *of == cluster.record().name && name == machine);
        own.map_or_else(|| machine.to_string(), |(_, _, called)| (*called).clone())
    };
    // The machines of a cluster that were left unchanged, with the reason.
    let not_done = |cluster: &Cluster, names: &[MachineName], error: &ClusterError| {
        let why = one_line(error);
        let failure = |name| (called(cluster, name), Failure::failed(why.clone()));
        names.iter().map(failure).collect::<Vec<_>>()
    };
    if asks || session.persona == Persona::DockerMachine {
        print_preface(session, &format!("About to remove {}", machines.join(", ")));
        print_preface(
            session,
            "WARNING: This action will delete both local reference and remote instance.",
        );
    }
    // Printed before the question, because it names the consequences.
    let mut cleared = Vec::new();
    let operation = session.operation().within(scaled(DEFAULT_TIMEOUT));
    for (cluster, names) in &found {
        match change::remove_machines(cluster, names, force, operation).await {
            Ok(removal) => {
                session.warn_of_interruptions(&removal.plan().await?.effects);
                cleared.push((cluster, names, removal));
            }
            Err(error @ ClusterError::Guarded { .. }) => return Err(error.into()),
            Err(error) if error.is_cancelled() => return Err(error.into()),
            Err(error) => failed.extend(not_done(cluster, names, &error)),
        }
    }
    if asks {
        match (session.console.ask("Are you sure? (y/n): ").await?, session.persona) {
            (Some(true), _) => {}
            (None, Persona::Skep) => return Err(no_answer_error("removed", "-y")),
            (Some(false) | None, _) => return Ok(()),
        }
    }
    let mut stale = Vec::new();
    for (cluster, names, removal) in cleared {
        match removal.execute().await {
            Ok(still) => stale.extend(still),
            Err(error) if error.is_cancelled() => return Err(error.into()),
            Err(ClusterError::NotRemoved { failures, .. }) => {
                for failure in failures {
                    let name = called(cluster, &failure.machine);
                    failed.push((name, failure.error.into()));
                }
            }
            Err(error) => failed.extend(not_done(cluster, names, &error)),
        }
    }
    let gone = machines.iter().filter(|name| !failed.iter().any(|(other, _)| other == *name));
    let gone: Vec<_> = gone.collect();
    match session.persona {
        Persona::DockerMachine => {
            gone.iter()
                .for_each(|name| session.message(format_args!("Successfully removed {name}")));
        }
        Persona::Skep => session.print_lines(&gone)?,
    }
    if failed.is_empty() {
        return still_listed(session, &stale, force);
    }
    let mut failure = not_removed(&failed, gone.is_empty(), force);
    if session.persona == Persona::DockerMachine {
        failure.exit = Exit::Failed;
    }
    // As in docker-machine, a failed removal is not an error with --force.
    if force {
        session.console.say(failure.render(session.persona, false).trim_end());
        return Ok(());
    }
    Err(failure)
}

/// A removal is incomplete while the swarm still lists the machines as down nodes. Not an error as
/// docker-machine with --force, which tolerates failures and knows no swarms; warnings were
/// printed.
fn still_listed(
    session: Session<'_>,
    machines: &[MachineName],
    force: bool,
) -> Result<(), Failure> {
    if machines.is_empty() || force || session.persona == Persona::DockerMachine {
        return Ok(());
    }
    let names = machines.iter().map(MachineName::as_str);
    let names: Vec<_> = names.collect();
    let text = format!("the swarm still lists {}: no manager responded", names.join(", "));
    let fix = format!("when a manager responds, run `skep node rm --force {}`", names.join(" "));
    Err(Failure::new(Exit::Partly, text).with_fix(fix))
}

/// Rejects the operation if any cluster's swarm would lose its quorum, before any change.
async fn check_quorum(
    session: Session<'_>,
    clusters: &[(Cluster, Vec<String>)],
    loss: Loss,
) -> Result<(), Failure> {
    for (cluster, names) in clusters {
        let names = cluster.machine_names(names)?;
        // The operation itself prints the warnings.
        let quiet = Events::none();
        let operation = skep_context::Context::new(&quiet, session.cancel);
        guard(cluster, &names, loss, false, operation).await?;
    }
    Ok(())
}

/// The machines that could not be removed, with reasons.
fn not_removed(failed: &[(String, Failure)], all: bool, force: bool) -> Failure {
    let reason = |failure: &Failure, persona| {
        let chain = std::iter::once(&failure.message).chain(&failure.causes);
        chain.map(|reason| format_reason(reason, persona)).collect::<Vec<_>>().join(": ")
    };
    let names: Vec<_> = failed.iter().map(|(name, _)| name.as_str()).collect();
    let theirs = failed.iter().map(|(name, failure)| {
        let text = failure.theirs.clone();
        let text = text.unwrap_or_else(|| reason(failure, Persona::DockerMachine));
        let forced = if force { format!("\nCan't remove \"{name}\"") } else { String::new() };
        format!("Error removing host \"{name}\": {text}{forced}")
    });
    let theirs = theirs.collect::<Vec<_>>().join("\n");
    let causes =
        failed.iter().map(|(name, failure)| format!("{name}: {}", reason(failure, Persona::Skep)));
    let exit = if all { Exit::Failed } else { Exit::Partly };
    Failure::new(exit, format!("{} could not be removed", names.join(" and ")))
        .listing(causes.collect::<Vec<_>>())
        .with_theirs(theirs)
}

/// Shows what an action would do to machines, by cluster.
pub(super) async fn preview_action(
    session: Session<'_>,
    machines: &[String],
    action: MachineAction,
    force: bool,
) -> Result<(), Failure> {
    for (cluster, names) in &session.selection.clusters_of(machines)? {
        let change = change::machines(cluster, names, action, force, session.operation());
        session.show_plan(&change.plan().await?)?;
    }
    Ok(())
}

/// Runs or previews an action. Unless forced, it is refused if a swarm would lose its quorum, before any machine of any
/// cluster is changed.
pub(super) async fn run_action(
    session: Session<'_>,
    args: &PowerArgs,
    action: MachineAction,
    force: bool,
) -> Result<(), Failure> {
    let machines = named_or_default(session, &args.machines)?;
    if args.dry.dry_run {
        return preview_action(session, &machines, action, force).await;
    }
    let clusters = session.selection.clusters_of(&machines)?;
    if let Some(loss) = action.loss().filter(|_| !force && clusters.len() > 1) {
        check_quorum(session, &clusters, loss).await?;
    }
    for (place, (cluster, names)) in clusters.iter().enumerate() {
        let operation = session.operation().within(args.timeout);
        let changed = change::machines(cluster, names, action, force, operation).execute().await;
        changed.map_err(|error| Failure::partly(error, place))?;
    }
    print_done(session, &machines)
}

pub(super) async fn regenerate_certs(
    session: Session<'_>,
    machines: &[String],
    force: bool,
    client: bool,
    dry: DryRun,
) -> Result<(), Failure> {
    if dry.dry_run {
        let action = MachineAction::RenewCertificates { client };
        return preview_action(session, &named_or_default(session, machines)?, action, force).await;
    }
    if !force {
        // Look up machines before the question, but report missing ones after it, as docker-machine
        // does.
        if let Ok(clusters) = named_or_default(session, machines)
            .and_then(|all| Ok(session.selection.clusters_of(&all)?))
        {
            check_quorum(session, &clusters, Loss::Restart).await?;
        }
        let question = "Regenerate TLS machine certs?  Warning: this is irreversible. (y/n): ";
        match session.console.ask(question).await? {
            Some(true) => {}
            Some(false) => return Ok(()),
            None => return Err(no_answer_error("done", "--force").with_theirs("EOF")),
        }
    }
    session.message("Regenerating TLS certificates");
    let machines = named_or_default(session, machines)?;
    let clusters = session.selection.clusters_of(&machines)?;
    if client {
        session.message("Regenerating local certificates");
    }
    for (place, (cluster, names)) in clusters.iter().enumerate() {
        // All machines share the store's client certificate.
        let action = MachineAction::RenewCertificates { client: client && place == 0 };
        let operation = session.operation().within(scaled(DEFAULT_TIMEOUT));
        let changed = change::machines(cluster, names, action, force, operation).execute().await;
        changed.map_err(|error| Failure::partly(error, place))?;
    }
    print_done(session, &machines)
}

/// Ends a command for machines. Prints their names, except as docker-machine.
fn print_done(session: Session<'_>, machines: &[String]) -> Result<(), Failure> {
    match session.persona {
        Persona::DockerMachine => Ok(()),
        Persona::Skep => session.print_lines(machines),
    }
}

pub(super) async fn import_machines(
    session: Session<'_>,
    from: Option<&Path>,
    machines: &[String],
    renamed: &[(String, MachineName)],
    dry_run: bool,
) -> Result<(), Failure> {
    let from = from
        .map(Path::to_owned)
        .or_else(|| variable_path("MACHINE_STORAGE_PATH"))
        .or_else(|| Some(variable_path("HOME")?.join(".docker/machine")));
    let from = from.ok_or_else(|| {
        Failure::usage("HOME is not set: name docker-machine's store with --from")
    })?;
    let home = session.home()?;
    let source = MachineStore {
        from: &from,
        only: machines,
        renamed,
        cluster: session.selection.options().name.clone(),
        default_cluster: default_cluster(),
        dry_run,
    };
    let operation = session.operation().within(scaled(DEFAULT_TIMEOUT));
    let (imported, plan) = import_and_report(&home, &source, operation).await?;
    let mut failed = Vec::new();
    let mut taken = 0;
    for one in &imported {
        match &one.outcome {
            Ok(name) => {
                taken += 1;
                session.console.print(&format!("{name}\n"))?;
            }
            Err(reason) => failed
                .push(Reason { text: format!("{}: {}", one.entry, reason.text), ..reason.clone() }),
        }
    }
    if dry_run && !plan.steps.is_empty() {
        // Not on standard output, where scripts read the names.
        session.console.say(render_steps(&plan.steps).trim_end());
    }
    if failed.is_empty() {
        session.console.say(&match (taken, dry_run) {
            (0, _) => format!("No machines found in {}.", from.display()),
            _ if plan.steps.is_empty() => "They were imported before.".to_owned(),
            (_, true) => "They would be imported; nothing was changed.".to_owned(),
            (_, false) => "Their engines use docker-machine's certificates until you run `skep \
                           machine provision`."
                .to_owned(),
        });
        return Ok(());
    }
    let exit = if taken > 0 { Exit::Partly } else { Exit::Failed };
    let count = match failed.len() {
        1 => "one machine was".to_owned(),
        many => format!("{many} machines were"),
    };
    Err(Failure::new(exit, format!("{count} not imported")).listing(failed))
}

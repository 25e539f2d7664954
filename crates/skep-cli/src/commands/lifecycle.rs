//! `skep up`, `skep down`.

use std::io::{self, IsTerminal as _};

use skep_cluster::{
    Cluster, ClusterError, ClusterSpec, Home,
    change::{self, Consent},
    create_from_snapshot,
    execute::up as bring_up,
    machines::down::Removed,
    network::firewall::REMOVAL_COMMAND,
    plan::{Operation, Preview, preview},
    spec::Certificates,
    store::network::NetworkSettings,
};
use skep_model::{ClusterName, Reason};
use skep_pki::Purpose;
use skep_swarm::quorum;
use skep_terminal::cluster::plan::render_preview;
use skep_terminal::reports::lifecycle::{
    describe_deletion, describe_dissolution, describe_release, down_question, explain_up,
    format_summary, nothing_to_remove,
};

use super::{
    cert::read_certificates,
    confirmation::{may_go, require_terminal, with_questions},
    dry_run, machine_options, print_lines, print_text,
};
use crate::{
    advice::name_option,
    args::{Down, Up},
    context::Context,
    failure::Failure,
};

fn warn_of_other_files(context: &Context) {
    if let Some(Reason { text, advice }) = context.selection.describe_other_files() {
        let text = format!("{text}, which this command does not use");
        context.events.warn("", Reason { text, advice });
    }
}

pub(super) async fn up(context: &Context, args: Up) -> Result<(), Failure> {
    // A missing name would deploy nothing.
    if args.which.file.is_none() {
        warn_of_other_files(context);
    }
    // A cluster file takes precedence over flags.
    if Box::pin(super::file::up(context, &args)).await? {
        return Ok(());
    }
    apply_flags(context, args).await
}

async fn apply_flags(context: &Context, args: Up) -> Result<(), Failure> {
    let mut spec = to_spec(&args)?;
    let home = if args.build { context.home()?.with_build() } else { context.home()? };
    let name = context.selection.cluster_name(&home)?;
    let before = Cluster::open(&home, &name).ok();
    // With `--driver auto`, the driver of a new cluster is only known afterwards.
    let driver = spec.driver.or(before.as_ref().map(|cluster| cluster.record().driver));
    if let Some(driver) = driver {
        machine_options::warn_of_ignored(context, driver, &args.machines);
    }
    let certificates = read_certificates(context, &home, &args.ca_certificates, Purpose::System);
    spec.certificates = Certificates::Including(certificates.await?);
    warn_of_quorum(context, &args);
    let operation = context.operation().within(args.timeout);
    if args.dry_run {
        return print_preview(context, &preview(&home, &name, &spec, operation).await?);
    }
    if let Some(from) = &args.from
        && let Some(report) =
            create_from_snapshot(&home, &name, from, &spec, args.allow_outgoing, operation).await?
    {
        context.say(&format_summary(&home, &report));
        return Ok(());
    }
    let report =
        bring_up(&home, &name, &spec, operation).await.map_err(|error| explain_up(&name, error))?;
    if driver.is_none() {
        machine_options::warn_of_ignored(context, report.record.driver, &args.machines);
    }
    context.say(&format_summary(&home, &report));
    let had_registry = before.is_some_and(|cluster| cluster.record().registry.is_some());
    if let Some(own) = report.record.registry.as_ref().filter(|_| !had_registry) {
        super::registry::print_usage(context, &name, own);
    }
    Ok(())
}

/// The desired state of the flags, except the certificates.
fn to_spec(args: &Up) -> Result<ClusterSpec, Failure> {
    let mut spec = machine_options::to_spec(&args.machines)?;
    spec.replace_swarm = args.new_swarm;
    spec.skips_down_hosts = args.skip_down_hosts;
    spec.accepts_data_loss = args.accept_data_loss;
    spec.remove_failed = !args.keep_failed;
    spec.engine_versions = args.engine_version.iter().cloned().collect();
    spec.registry = args.registry.then_some(true);
    Ok(spec)
}

fn warn_of_quorum(context: &Context, args: &Up) {
    if let Some(advice) = args.machines.managers.filter(|&count| count > 0).and_then(quorum::advice)
    {
        context.events.warn("", advice);
    }
}

fn print_preview(context: &Context, preview: &Preview) -> Result<(), Failure> {
    preview.warnings.iter().for_each(|warning| context.events.warn("", warning.clone()));
    print_text(&render_preview(preview, ""))?;
    Ok(context.selection.consent().check_losses(&preview.losses)?)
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

/// Refuses to take existing hosts down without a terminal or `--yes`. A local cluster is for tests, and scripts remove it.
fn require_confirmation(context: &Context, args: &Down) -> Result<(), Failure> {
    if args.yes || args.dry.dry_run || context.global.engine.is_some() {
        return Ok(());
    }
    let home = context.home()?;
    let name = context.selection.cluster_name(&home)?;
    match Cluster::open(&home, &name).is_ok_and(|one| one.record().driver.adopts_hosts()) {
        true => require_terminal(&format!("cluster {name} runs on existing hosts")),
        false => Ok(()),
    }
}

pub(super) async fn down(context: &Context, args: &Down) -> Result<(), Failure> {
    require_confirmation(context, args)?;
    if args.services_only {
        return remove_services(context, args).await;
    }
    let home = context.home()?;
    let name = context.selection.cluster_name(&home)?;
    // Without a dry run, the removal itself reports a store that cannot be listed.
    let is_missing = home.clusters().map(|all| !all.contains(&name));
    if matches!(is_missing, Ok(true)) {
        warn_of_other_files(context);
    }
    if args.dry.dry_run && is_missing? {
        return print_lines([nothing_to_remove(&home, &name)]);
    }
    if args.keep_machines {
        return remove_swarm(context, args, &home, &name).await;
    }
    let down = change::down(&home, &name, context.operation());
    if args.dry.dry_run {
        return context.session().show_plan(&down.plan().await?);
    }
    let has_hosts = Cluster::open(&home, &name).is_ok_and(|one| one.record().driver.adopts_hosts());
    let has_firewall = NetworkSettings::load(&home, &name).is_ok_and(|one| one.has_firewall());
    let question = down_question(&home, &name, args.keep_machines);
    match submit_removal(context, args, question, async |consent| down.submit(consent).await)
        .await?
    {
        Ok(None) => {}
        Ok(Some(Removed::Nothing)) => context.say(&nothing_to_remove(&home, &name)),
        Ok(Some(Removed::Machines(count))) if has_hosts => {
            context.say(&describe_release(&name, count));
            if has_firewall {
                context.say(&format!("Then remove its firewall with `{REMOVAL_COMMAND}`."));
            }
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
    let question = down_question(home, name, args.keep_machines);
    let submit = async |consent| dissolve.submit(consent).await;
    let Some(count) = submit_removal(context, args, question, submit).await?? else {
        return Ok(());
    };
    context.say(&describe_dissolution(name, count));
    Ok(())
}

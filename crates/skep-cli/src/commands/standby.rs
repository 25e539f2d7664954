//! `skep stop`, `skep start`, `skep suspend`, `skep resume`.

use std::time::Duration;

use jiff::Timestamp;
use skep_cluster::{
    Cluster, certificates::lifetimes::lifetimes, change, machines::standby::StandbyMode,
    resumed::await_services, state::status::states,
};
use skep_context::scaled;
use skep_model::{Advice, MachineState, Reason};
use skep_swarm::Swarm;
use skep_terminal::reports::{lifecycle::describe_standby, plural_suffix};

use crate::{
    advice::name_option,
    args::{DryRun, StartArgs},
    context::Context,
    failure::Failure,
};

/// Timeout for queries before the cluster is stopped.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn stop_cluster(
    context: &Context,
    how: StandbyMode,
    dry: DryRun,
) -> Result<(), Failure> {
    let cluster = context.cluster()?;
    let change = change::stop(&cluster, how, context.operation());
    if dry.dry_run {
        return context.session().show_plan(&change.plan().await?);
    }
    // Query both now, while the machines run.
    let runs = |(_, state): &(_, MachineState)| *state == MachineState::Running;
    let (end, key) = match how {
        StandbyMode::Stopped if states(&cluster).await?.iter().any(runs) => {
            tokio::join!(node_certificates(context, &cluster), needs_key(context, &cluster))
        }
        _ => (None, false),
    };
    if key {
        let text = "the managers will need the swarm's unlock key after the next start";
        context.events.warn("", Reason::new(text, Advice::NoteUnlockKey));
    }
    change.execute().await?;
    context.say(&describe_standby(&cluster, how, end));
    Ok(())
}

/// The first expiry date of the managers' certificates, which only running engines renew.
async fn node_certificates(context: &Context, cluster: &Cluster) -> Option<String> {
    let all = lifetimes(cluster, &context.cancel).await;
    let first = all.iter().filter(|one| one.holder == "node").map(|one| one.until).min()?;
    let first = Timestamp::try_from(first).ok()?;
    Some(first.strftime("%Y-%m-%d").to_string())
}

/// Whether managers are locked after a start.
async fn needs_key(context: &Context, cluster: &Cluster) -> bool {
    // This only selects a reminder; a start asks for the key in any case.
    let settings = async {
        let (engine, _) = cluster.manager(&context.cancel).await.ok()?;
        Swarm::new(&engine).settings(&context.cancel).await.ok()
    };
    let settings = tokio::time::timeout(scaled(QUERY_TIMEOUT), settings).await.ok().flatten();
    settings.is_some_and(|settings| settings.autolock == Some(true))
}

pub(super) async fn start_cluster(context: &Context, args: &StartArgs) -> Result<(), Failure> {
    let cluster = context.cluster()?;
    let change = change::start(&cluster, context.operation().within(args.timeout));
    if args.dry.dry_run {
        return context.session().show_plan(&change.plan().await?);
    }
    let record = cluster.record();
    let option = name_option(&record.name);
    let rested = change.execute().await?;
    if rested && record.swarm.is_some() {
        match await_services(&cluster, context.now(), context.operation().within(args.timeout))
            .await
        {
            Err(error) if error.is_cancelled() => return Err(error.into()),
            // The machines run, which is what the command promises.
            Err(error) => context.events.warn("", format!("cannot check the services: {error}")),
            Ok(all) => {
                for short in all {
                    let text =
                        format!("{short}; `skep service ps{option} {}` shows why", short.service);
                    context.events.warn("", text);
                }
            }
        }
    }
    let machines = record.machines.len() - skep_cluster::recovery::list_gone(&cluster)?.len();
    let did = if rested { "is running again" } else { "is running already" };
    context.say(&format!(
        "Cluster {} {did}: {machines} machine{}.\nShow its status:    skep status{option}",
        record.name,
        plural_suffix(machines)
    ));
    Ok(())
}

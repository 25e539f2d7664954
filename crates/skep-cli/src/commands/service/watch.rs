//! Waits for services and shows their progress.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use futures_util::future::join_all;
use serde_json::Value;
use skep_cluster::{ClusterError, change::RollbackWait, plan::Operation};
use skep_model::Events;
use skep_service::{
    Services,
    api::{Id, Service},
    cause::Cause,
    converge::{Reason, Shortfall},
    health::Trouble,
    make::Made,
    rollback::Rollback,
    stack::Change,
};

use crate::{
    args::service::{Wait, WatchArgs},
    commands::dry_run::submit_and_print,
    context::Context,
    failure::{Exit, Failure},
};

/// Waits until a service has converged, with the options in `wait`, and prints the result. If it
/// does not converge or is rolled back, fails with the cause and exit code 4.
pub(in crate::commands) async fn until_converged(
    context: &Context,
    services: &Services,
    service: &Id,
    wait: &Wait,
) -> Result<(), Failure> {
    all_converged(context, services, std::slice::from_ref(service), wait).await
}

/// The same for several services.
pub(in crate::commands) async fn all_converged(
    context: &Context,
    services: &Services,
    ids: &[Id],
    wait: &Wait,
) -> Result<(), Failure> {
    if wait.detach {
        return Ok(());
    }
    let silent = Events::none();
    let events = if wait.quiet { &silent } else { &context.events };
    let operation = skep_context::Context { events, ..context.operation() }.within(wait.timeout);
    match services.converge_all(ids, operation).await {
        Ok(all) => explain_shortfalls(context, services, &all).await,
        Err(error) if error.is_cancelled() => explain_interrupt(context, services, ids).await,
        Err(error) => Err(error.into()),
    }
}

async fn explain_shortfalls(
    context: &Context,
    services: &Services,
    all: &[Shortfall],
) -> Result<(), Failure> {
    combine_failures(join_all(all.iter().map(|short| fallen_short(context, services, short))).await)
}

async fn explain_interrupt(
    context: &Context,
    services: &Services,
    ids: &[Id],
) -> Result<(), Failure> {
    combine_failures(join_all(ids.iter().map(|id| left_alone(context, services, id))).await)
}

/// Submits a rollback, and prints the `line` of each service. Returns their number.
pub(in crate::commands) async fn submit_rollback(
    context: &Context,
    services: &Services,
    rollback: skep_cluster::change::Change<'_, Vec<Made>>,
    line: impl Fn(&str) -> String + Sync,
) -> Result<usize, Failure> {
    let names = Mutex::new(Vec::new());
    let (ended, changed) = submit_and_print(context, rollback, |operation, _| {
        let Operation::ChangeService(change) = operation else { return None };
        names.lock().unwrap_or_else(PoisonError::into_inner).push(Id::new(change.name()));
        Some(line(change.name()))
    })
    .await?;
    match ended {
        Ok(_) => {}
        Err(ClusterError::SeveralNotConverged(all)) => {
            explain_shortfalls(context, services, &all).await?;
        }
        Err(error) if error.is_cancelled() && changed > 0 => {
            explain_interrupt(
                context,
                services,
                &names.into_inner().unwrap_or_else(PoisonError::into_inner),
            )
            .await?;
        }
        Err(error) => return Err(Failure::partly(error, changed)),
    }
    Ok(changed)
}

impl From<&Wait> for RollbackWait {
    fn from(wait: &Wait) -> Self {
        match wait {
            Wait { detach: true, .. } => Self::Never,
            Wait { quiet: true, .. } => Self::Quietly,
            _ => Self::WithEvents,
        }
    }
}

/// `skep service watch`: watches services in parallel, with one result each.
pub(super) async fn watch_services(context: &Context, args: &WatchArgs) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let mut found = Vec::new();
    // Resolve all names before waiting.
    for name in &args.services {
        found.push(services.service(name, &context.cancel).await?.id);
    }
    let wait = Wait { detach: false, quiet: args.quiet, timeout: args.timeout };
    all_converged(context, &services, &found, &wait).await
}

/// Combines several failures: the text of each becomes a cause.
pub(in crate::commands) fn combine_failures(mut failures: Vec<Failure>) -> Result<(), Failure> {
    match failures.len() {
        0 => Ok(()),
        1 => failures.pop().map_or(Ok(()), Err),
        several => {
            let exit = failures.iter().map(|one| one.exit).max_by_key(|exit| *exit as u8);
            let mut all = Failure::new(
                exit.unwrap_or(Exit::NotConverged),
                format!("{several} services have not converged"),
            );
            for failure in failures {
                all.causes.push(failure.message);
                all.causes.extend(failure.causes);
                all.fix = all.fix.or(failure.fix);
            }
            Err(all)
        }
    }
}

/// A service that has not converged, as a failure.
pub(in crate::commands) async fn fallen_short(
    context: &Context,
    services: &Services,
    short: &Shortfall,
) -> Failure {
    let mut failure = Failure::new(Exit::NotConverged, short.to_string());
    if let Some(cause) = &short.cause {
        failure.causes.push(describe_cause(context, services, cause).await.into());
    }
    let option = context.session().selecting_options();
    let name = &short.service;
    let lacking = short.cause.as_ref().and_then(Cause::missing_image);
    match short.reason {
        Reason::Removed => failure,
        _ if lacking.is_some() => {
            failure.with_fix(image_advice(context, name, lacking.unwrap_or_default()))
        }
        Reason::RolledBack(_) => failure.with_fix(format!(
            "the previous version runs again; `skep service ps{option} {name}` shows the tasks"
        )),
        Reason::UpdatePaused(_) | Reason::RollbackPaused(_) => {
            failure.with_fix(ways_on(context, services, name).await)
        }
        Reason::Late(_) => failure.with_fix(format!(
            "the swarm continues in the background; keep waiting with `skep service watch{option} \
             {name}`"
        )),
        Reason::NoNode if short.cause.as_ref().is_some_and(Cause::waits_for_its_predecessor) => {
            failure.with_fix(format!(
                "the old task still uses the port: stop it first with `skep service update{option} \
                 --update-order stop-first {name}`"
            ))
        }
        Reason::NoAddress => failure.with_fix(format!(
            "a network may have no free addresses: `skep network inspect{option} NAME` shows its \
             subnet; the leader's engine log names the network"
        )),
        Reason::Exhausted => failure.with_fix(format!(
            "correct the cause above, if any; {}",
            restart_advice(context, name)
        )),
        Reason::Failing | Reason::NoNode => failure.with_fix(format!(
            "correct the cause above; `skep service ps{option} {name}` shows the tasks, and `skep \
             service watch{option} {name}` waits again: the swarm keeps trying"
        )),
    }
}

/// How nodes get an image that they lack.
fn image_advice(context: &Context, service: &str, image: &str) -> String {
    const PRIVATE: &str = "a private image needs a current `docker login`, and `registry-auth = true` in its stack of \
                           skep.toml, or --with-registry-auth";
    if context.global.engine.is_some() {
        return format!("push {image} to a registry that the nodes reach; {PRIVATE}");
    }
    let option = context.session().selecting_options();
    let load = format!(
        "`skep image load{option} {image}` copies the image from this host to every machine; the swarm \
         then starts the tasks, and `skep service watch{option} {service}` waits for them"
    );
    if image.starts_with(skep_service::stack::NO_REGISTRY) {
        load
    } else {
        format!("{load}; {PRIVATE}")
    }
}

/// How to start tasks that their restart policy does not replace.
fn restart_advice(context: &Context, name: &str) -> String {
    format!(
        "`skep service update{} --force {name}` starts the tasks again",
        context.session().selecting_options()
    )
}

/// A task's problem, with the details that its node has. With `--engine`, only the manager can be queried.
pub(in crate::commands) async fn describe_cause(
    context: &Context,
    services: &Services,
    cause: &Cause,
) -> String {
    let mut cause = cause.clone();
    if context.global.engine.is_some() {
        cause.add_details(services.engine(), &context.cancel).await;
    } else if let Ok(cluster) = context.cluster() {
        cluster.add_details(&mut cause, &context.cancel).await;
    }
    cause.to_string()
}

/// The commands that roll a paused update back if that changes the tasks, or continue it. The rollback comes first, because
/// the service may be down, and the same version would fail again.
async fn ways_on(context: &Context, services: &Services, name: &str) -> String {
    let option = context.session().selecting_options();
    let again = format!(
        "once the cause is corrected, deploy again, or continue with `skep service update{option} {name}`"
    );
    let previous = async {
        let service = services.service(name, &context.cancel).await?;
        services.previous(&service.id, &context.cancel).await
    };
    match previous.await {
        Ok(previous) if previous.changes_tasks() => {
            format!("`skep service rollback{option} {name}` restores the previous version; {again}")
        }
        _ => again,
    }
}

/// Warns of paused updates, with their fix. docker's lists do not show them.
pub(in crate::commands) async fn warn_of_paused(
    context: &Context,
    services: &Services,
) -> Result<(), Failure> {
    for service in services.list(&context.cancel).await? {
        if let Some(trouble) = Trouble::paused(&service) {
            let name = &service.spec.name;
            let ways = ways_on(context, services, name).await;
            context.events.warn("", format!("service {name}: {trouble}; {ways}"));
        }
    }
    Ok(())
}

/// Warns of services that do not run as they should, each with its cause.
pub(in crate::commands) async fn warn_of_unhealthy(
    context: &Context,
    services: &Services,
) -> Result<(), Failure> {
    /// Each cause needs several requests.
    const WITH_CAUSE: usize = 20;
    let mut all = services.unhealthy(|_| true, context.now(), &context.cancel).await?;
    all.retain(|one| one.trouble != Trouble::Updating);
    all.sort_by(|one, other| one.service.spec.name.cmp(&other.service.spec.name));
    let texts = all.iter().enumerate().map(async |(place, one)| {
        let name = &one.service.spec.name;
        let trouble = &one.trouble;
        let mut text = format!("service {name}: {trouble}");
        if Trouble::paused(&one.service).is_some() {
            text = format!("{text}; {}", ways_on(context, services, name).await);
        }
        if let Trouble::Ended { .. } = trouble {
            text = format!("{text}; {}", restart_advice(context, name));
        } else if place < WITH_CAUSE
            && let Ok(Some(cause)) = services.cause_of(one, &context.cancel).await
        {
            text = format!("{text}\n{}", describe_cause(context, services, &cause).await);
        }
        text
    });
    for text in join_all(texts).await {
        context.events.warn("", text);
    }
    Ok(())
}

/// Previews the changes of a rollback. Errors are ignored, because the rollback reports them.
pub(super) async fn show_rollback(context: &Context, services: &Services, service: &Service) {
    let name = &service.spec.name;
    let Ok(previous) = services.previous(&service.id, &context.cancel).await else { return };
    if let Rollback::Changes(changes) = &previous {
        let side = |value: &Option<Value>| value.as_ref().map_or("none".into(), Value::to_string);
        let change =
            |one: &Change| format!("{}: {} → {}", one.field, side(&one.old), side(&one.new));
        let changes: Vec<_> = changes.iter().map(change).collect();
        let text = format!("rolling back service {name}: {}", changes.join("; "));
        context.events.step("", text).done();
        if !previous.changes_tasks() {
            let text = format!("service {name}: the previous version has the same tasks");
            context.events.warn("", text);
        }
    }
}

/// Ctrl-C: the service is left as it is.
async fn left_alone(context: &Context, services: &Services, service: &Id) -> Failure {
    let fresh = tokio_util::sync::CancellationToken::new();
    let asked = services.service(service.as_str(), &fresh);
    let name = match tokio::time::timeout(Duration::from_secs(1), asked).await {
        Ok(Ok(service)) => service.spec.name,
        Ok(Err(_)) | Err(_) => service.short().to_owned(),
    };
    let option = context.session().selecting_options();
    let message = format!("interrupted; the swarm continues to update service {name}");
    Failure::new(Exit::Interrupted, message).with_fix(format!(
        "`skep service ps{option} {name}` shows the tasks, `skep service watch{option} {name}` \
         keeps waiting"
    ))
}

//! Why services do not run as they should, and how to continue.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;
use serde_json::Value;
use skep_environment::command_time;
use skep_service::{
    ServiceError, Services,
    api::{Id, Mode, Service, TaskState},
    cause::Cause,
    converge::{Reason, Shortfall},
    drain::DrainOutcome,
    health::Trouble,
    rollback::Rollback,
    rows::ServiceRow,
    stack::Change,
};

use crate::{
    failure::{Exit, Failure},
    session::Session,
};

/// Fails with the cause of each service that has not converged.
pub async fn explain_shortfalls(
    session: Session<'_>,
    services: &Services,
    all: &[Shortfall],
) -> Result<(), Failure> {
    combine_failures(join_all(all.iter().map(|short| fallen_short(session, services, short))).await)
}

/// Fails with the services that the swarm continues to update after Ctrl-C.
pub async fn explain_interrupt(
    session: Session<'_>,
    services: &Services,
    ids: &[Id],
) -> Result<(), Failure> {
    combine_failures(join_all(ids.iter().map(|id| left_alone(session, services, id))).await)
}

/// Combines several failures: the text of each becomes a cause.
pub fn combine_failures(mut failures: Vec<Failure>) -> Result<(), Failure> {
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
pub(super) async fn fallen_short(
    session: Session<'_>,
    services: &Services,
    short: &Shortfall,
) -> Failure {
    let mut failure = Failure::new(Exit::NotConverged, short.to_string());
    if let Some(cause) = &short.cause {
        failure.causes.push(describe_cause(session, services, cause).await.into());
    }
    let option = session.selecting_options();
    let name = &short.service;
    let lacking = short.cause.as_ref().and_then(Cause::missing_image);
    match short.reason {
        Reason::Removed => failure,
        _ if short.is_unreached() => failure.with_fix(
            "check that the service listens on 0.0.0.0 at the `port` of `x-skep-https`; a slow start needs a longer --timeout",
        ),
        _ if lacking.is_some() => {
            failure.with_fix(image_advice(session, name, lacking.unwrap_or_default()))
        }
        Reason::RolledBack(_) => failure.with_fix(format!(
            "the previous version runs again; `skep service ps{option} {name}` shows the tasks"
        )),
        Reason::UpdatePaused(_) | Reason::RollbackPaused(_) => {
            failure.with_fix(ways_on(session, services, name).await)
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
        Reason::ServerError => failure.with_fix(format!("`skep service logs{option} {name}` shows its errors")),
        Reason::NoAddress => failure.with_fix(format!(
            "a network may have no free addresses: `skep network inspect{option} NAME` shows its \
             subnet; the leader's engine log names the network"
        )),
        Reason::Exhausted => failure.with_fix(format!(
            "correct the cause above, if any; {}",
            restart_advice(session, name)
        )),
        Reason::Failing | Reason::NoNode => failure.with_fix(format!(
            "correct the cause above; `skep service ps{option} {name}` shows the tasks, and `skep \
             service watch{option} {name}` waits again: the swarm keeps trying"
        )),
    }
}

/// How nodes get an image that they lack.
fn image_advice(session: Session<'_>, service: &str, image: &str) -> String {
    const PRIVATE: &str = "a private image needs a current `docker login`, and `registry-auth = true` in its stack of \
                           skep.toml, or --with-registry-auth";
    if session.selection.options().engine.is_some() {
        return format!("push {image} to a registry that the nodes reach; {PRIVATE}");
    }
    let option = session.selecting_options();
    let load = format!(
        "`skep image load{option} {image}` copies the image from this host to every machine; the swarm \
         then starts the tasks, and `skep service watch{option} {service}` waits for them"
    );
    if image.starts_with(skep_service::stack::NO_REGISTRY) {
        load
    } else if service.starts_with(skep_cluster::backups::BACKUP_STACK) {
        "check `image` in [backup]; a private one needs a current `docker login`, and `registry-auth = true` there".into()
    } else {
        format!("{load}; {PRIVATE}")
    }
}

/// How to start tasks that their restart policy does not replace.
fn restart_advice(session: Session<'_>, name: &str) -> String {
    format!(
        "`skep service update{} --force {name}` starts the tasks again",
        session.selecting_options()
    )
}

/// A task's problem, with the details that its node has. With `--engine`, only the manager can be queried.
pub async fn describe_cause(session: Session<'_>, services: &Services, cause: &Cause) -> String {
    let mut cause = cause.clone();
    if session.selection.options().engine.is_some() {
        cause.add_details(services.engine(), session.cancel).await;
    } else if let Ok(cluster) = session.cluster() {
        cluster.add_details(&mut cause, session.cancel).await;
    }
    cause.to_string()
}

/// The commands that roll a paused update back if that changes the tasks, or continue it. The rollback comes first, because
/// the service may be down, and the same version would fail again.
async fn ways_on(session: Session<'_>, services: &Services, name: &str) -> String {
    let option = session.selecting_options();
    let again = format!(
        "once the cause is corrected, deploy again, or continue with `skep service update{option} {name}`"
    );
    let previous = async {
        let service = services.service(name, session.cancel).await?;
        services.previous(&service.id, session.cancel).await
    };
    match previous.await {
        Ok(previous) if previous.changes_tasks() => {
            format!("`skep service rollback{option} {name}` restores the previous version; {again}")
        }
        _ => again,
    }
}

/// Warns of paused updates, with their fix. docker's lists do not show them.
pub async fn warn_of_paused(session: Session<'_>, services: &Services) -> Result<(), Failure> {
    for service in services.list(session.cancel).await? {
        if let Some(trouble) = Trouble::paused(&service) {
            let name = &service.spec.name;
            let ways = ways_on(session, services, name).await;
            session.events.warn("", format!("service {name}: {trouble}; {ways}"));
        }
    }
    Ok(())
}

/// Says which services of a table wait for their schedule, which docker shows as `0/0`.
async fn note_scheduled(session: Session<'_>, services: &Services, rows: &[ServiceRow]) {
    let stopped = Vec::from_iter(rows.iter().filter(|row| row.desired == 0).map(|row| &row.id));
    if stopped.is_empty() {
        return;
    }
    // The table is correct without the note.
    let mut all = services.list(session.cancel).await.unwrap_or_default();
    all.retain(|one| stopped.contains(&&one.id) && skep_service::schedule::is_scheduled(&one.spec));
    let names = Vec::from_iter(BTreeSet::from_iter(all.iter().map(|one| one.spec.name.as_str())));
    if !names.is_empty() {
        let option = session.selecting_options();
        session.console.say(&format!(
            "Scheduled jobs show 0/0 between their runs: {}. See `skep job ls{option}`.",
            names.join(", ")
        ));
    }
}

/// Says which services of a table have completed or are scheduled, because docker's `0/1` for a migration looks like a
/// failure.
pub async fn note_completed(session: Session<'_>, services: &Services, rows: &[ServiceRow]) {
    note_scheduled(session, services, rows).await;
    let is_idle = |row: &&ServiceRow| {
        matches!(row.mode, Mode::Replicated { .. }) && row.running == 0 && row.desired > 0
    };
    let idle = Vec::from_iter(rows.iter().filter(is_idle));
    if idle.is_empty() {
        return;
    }
    let filters = Vec::from_iter(idle.iter().map(|row| ("service", row.id.as_str())));
    // The table is correct without the note.
    let Ok(mut tasks) = services.tasks(&filters, session.cancel).await else { return };
    tasks.sort_by_key(|task| task.created_at);
    for ServiceRow { id, name, desired, .. } in idle {
        let own = tasks.iter().filter(|task| task.service_id == *id);
        let newest: BTreeMap<_, _> = own.map(|task| (task.slot, &task.status.state)).collect();
        if !newest.is_empty() && newest.values().all(|state| **state == TaskState::Complete) {
            session
                .console
                .say(&format!("{name} shows 0/{desired} because it has completed (exit code 0)."));
        }
    }
}

/// Warns of services that do not run as they should, each with its cause.
pub async fn warn_of_unhealthy(session: Session<'_>, services: &Services) -> Result<(), Failure> {
    /// Each cause needs several requests.
    const WITH_CAUSE: usize = 20;
    let mut all = services.unhealthy(|_| true, command_time(), session.cancel).await?;
    all.retain(|one| one.trouble != Trouble::Updating);
    all.sort_by(|one, other| one.service.spec.name.cmp(&other.service.spec.name));
    let texts = all.iter().enumerate().map(async |(place, one)| {
        let name = &one.service.spec.name;
        let trouble = &one.trouble;
        let mut text = format!("service {name}: {trouble}");
        if Trouble::paused(&one.service).is_some() {
            text = format!("{text}; {}", ways_on(session, services, name).await);
        }
        if let Trouble::Ended { .. } = trouble {
            text = format!("{text}; {}", restart_advice(session, name));
        } else if place < WITH_CAUSE
            && let Ok(Some(cause)) = services.cause_of(one, session.cancel).await
        {
            text = format!("{text}\n{}", describe_cause(session, services, &cause).await);
        }
        text
    });
    for text in join_all(texts).await {
        session.events.warn("", text);
    }
    Ok(())
}

/// Previews the changes of a rollback. Errors are ignored, because the rollback reports them.
pub async fn show_rollback(session: Session<'_>, services: &Services, service: &Service) {
    let name = &service.spec.name;
    let Ok(previous) = services.previous(&service.id, session.cancel).await else { return };
    if let Rollback::Changes(changes) = &previous {
        let side = |value: &Option<Value>| value.as_ref().map_or("none".into(), Value::to_string);
        let change =
            |one: &Change| format!("{}: {} → {}", one.field, side(&one.old), side(&one.new));
        let changes: Vec<_> = changes.iter().map(change).collect();
        let text = format!("planning the rollback of service {name}: {}", changes.join("; "));
        session.events.step("", text).done();
        if !previous.changes_tasks() {
            let text = format!("service {name}: the previous version has the same tasks");
            session.events.warn("", text);
        }
    }
}

/// Ctrl-C: the service is left as it is.
async fn left_alone(session: Session<'_>, services: &Services, service: &Id) -> Failure {
    let fresh = tokio_util::sync::CancellationToken::new();
    let asked = services.service(service.as_str(), &fresh);
    let name = match tokio::time::timeout(Duration::from_secs(1), asked).await {
        Ok(Ok(service)) => service.spec.name,
        Ok(Err(_)) | Err(_) => service.short().to_owned(),
    };
    let option = session.selecting_options();
    let message = format!("interrupted; the swarm continues to update service {name}");
    Failure::new(Exit::Interrupted, message).with_fix(format!(
        "`skep service ps{option} {name}` shows the tasks, `skep service watch{option} {name}` \
         keeps waiting"
    ))
}

/// Fails unless the tasks of drained nodes run elsewhere.
pub fn explain_drain(
    session: Session<'_>,
    nodes: &[String],
    watched: Result<DrainOutcome, ServiceError>,
) -> Result<(), Failure> {
    let names = nodes.join(" ");
    let option = session.selecting_options();
    match watched {
        Ok(DrainOutcome::Drained) => Ok(()),
        Ok(DrainOutcome::NotDrained(stuck)) => {
            let text = format!("{names}: drained, but some tasks were not placed on other nodes");
            let mut failure = Failure::new(Exit::NotConverged, text);
            failure.causes = stuck.iter().map(|one| one.to_string().into()).collect();
            Err(failure.with_fix(format!(
                "run the command again to keep waiting, or use `skep node activate{option} \
                 {names}` to undo"
            )))
        }
        Err(error) if error.is_cancelled() => Err(Failure::new(
            Exit::Interrupted,
            format!("interrupted; {names} stays drained, and tasks keep moving"),
        )
        .with_fix(format!(
            "keep waiting with `skep node drain{option} --wait {names}`, or undo with `skep node \
             activate{option} {names}`"
        ))),
        Err(error) => Err(error.into()),
    }
}

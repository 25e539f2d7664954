//! Runs the job outside of its schedule.

use std::{ops::ControlFlow, time::Duration};

use skep_access::ClusterError;
use skep_context::{Context, Polled, poll_for};
use skep_model::Span;
use skep_node::backup::{BACKUP_JOB, STEP_BEGINS, STEP_ENDS, TAKE_OVER};
use skep_service::{
    Services,
    api::{Id, Task, TaskState},
    converge::may_pass,
    logs::{LogItem, LogQuery},
    objects::{NewObject, ObjectKind},
    schedule::Run,
};
use tokio_util::sync::CancellationToken;

use super::report::Report;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the job that takes a swarm's backups.
///
/// # Errors
/// [`ClusterError::Guarded`] if there is none; [`ClusterError::Service`].
pub async fn find_job(client: &Services, cancel: &CancellationToken) -> Result<Id, ClusterError> {
    let job = client.list(cancel).await?.into_iter().find(|one| one.spec.name == BACKUP_JOB);
    job.map(|job| job.id).ok_or_else(|| {
        let fix = "add the table [backup] to the cluster file, and apply the file";
        ClusterError::refusal("the swarm has no job that takes backups", fix)
    })
}

/// Takes a backup, after any that is in progress. The backup continues if this is canceled.
///
/// # Errors
/// [`ClusterError::Backup`]; as [`find_job`].
pub async fn run_backup(
    client: &Services,
    takes_over: bool,
    context: Context<'_>,
) -> Result<Report, ClusterError> {
    let job = find_job(client, context.cancel).await?;
    if takes_over {
        allow_take_over(client, context.cancel).await?;
    }
    let ended = Box::pin(start_and_follow(client, &job, context)).await;
    if takes_over {
        remove_consent(client).await?;
    }
    ended
}

/// Lets the next run continue the backups of another swarm.
///
/// # Errors
/// [`ClusterError::Service`].
#[doc(hidden)]
pub async fn allow_take_over(
    client: &Services,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    remove_consent(client).await?;
    let consent = NewObject {
        name: TAKE_OVER.into(),
        labels: Vec::new(),
        data: b"yes".to_vec().into(),
        driver: None,
        template_driver: None,
    };
    Ok(client.create_object(ObjectKind::Config, &consent, cancel).await.map(drop)?)
}

async fn remove_consent(client: &Services) -> Result<(), ClusterError> {
    let lasting = &CancellationToken::new();
    for config in client.objects(ObjectKind::Config, &[("name", TAKE_OVER)], lasting).await? {
        client.remove_object(ObjectKind::Config, &config.id, lasting).await?;
    }
    Ok(())
}

async fn start_and_follow(
    client: &Services,
    job: &Id,
    context: Context<'_>,
) -> Result<Report, ClusterError> {
    let Context { events, cancel, .. } = context;
    let id = loop {
        match client.start_run(job, cancel).await? {
            Run::Started(id) => break id,
            Run::InProgress(id) => {
                let step = events.step("", "waiting for the backup that is in progress");
                step.end_with(await_task(client, job, &id, TaskState::Complete, context).await)?;
            }
        }
    };
    let step = events.step("", "taking a backup");
    let mut own_step = None;
    let show_log = async {
        await_task(client, job, &id, TaskState::Running, context).await?;
        let source = client.log_source(id.as_str(), cancel).await?;
        let show = |item| {
            let LogItem::Entry(entry) = item else { return };
            let line = String::from_utf8_lossy(&entry.text);
            let (node, text) = line.trim().split_once(": ").unwrap_or_default();
            match text.strip_suffix(STEP_BEGINS) {
                Some(text) => own_step = Some(events.step(node, text)),
                None if text.starts_with(STEP_ENDS) => {
                    own_step.take().into_iter().for_each(Span::done);
                }
                None => step.progress(line.trim()),
            }
        };
        client
            .follow_log(&source, &LogQuery::default(), (true, false, false), cancel, show)
            .await?;
        std::future::pending::<Result<_, ClusterError>>().await
    };
    // The result does not depend on the log, so the log's errors are ignored.
    let ended = tokio::select! {
        ended = await_task(client, job, &id, TaskState::Complete, context) => ended,
        Ok(never) = Box::pin(show_log) => never,
    };
    // The task can end before its last lines arrive.
    own_step.filter(|_| !cancel.is_cancelled()).into_iter().for_each(Span::done);
    let judged = async {
        let task = ended?;
        let report = Report::read(client.engine(), cancel).await?;
        if report.task != id.as_str() {
            return Err(fail_with(
                "its task has ended early",
                &task.map(|task| task.status.err).unwrap_or_default(),
            ));
        }
        report.omissions.iter().for_each(|text| events.warn("", text.as_str()));
        if report.errors.is_empty() {
            Ok(report)
        } else {
            Err(ClusterError::Backup { reasons: report.errors })
        }
    };
    match judged.await {
        Err(error) if error.is_cancelled() => {
            drop(step);
            events.warn("", "the backup continues in the cluster");
            Err(error)
        }
        result => step.end_with(result),
    }
}

fn fail_with(problem: &str, cause: &str) -> ClusterError {
    let cause = skep_node::explain_task_error(cause);
    let reason = if cause.is_empty() { problem.into() } else { format!("{problem}: {cause}") };
    ClusterError::Backup { reasons: vec![reason] }
}

/// Waits until a task has reached `state`, or cannot reach it any more. Returns `None` for a task that was removed.
async fn await_task(
    client: &Services,
    job: &Id,
    id: &Id,
    state: TaskState,
    context: Context<'_>,
) -> Result<Option<Task>, ClusterError> {
    let look = || async {
        let tasks = match client.tasks(&[("service", job.as_str())], context.cancel).await {
            Err(error) if may_pass(&error) => return Ok(ControlFlow::Continue(())),
            tasks => tasks?,
        };
        match tasks.into_iter().find(|task| task.id == *id) {
            Some(task)
                if task.status.state == TaskState::Pending && !task.status.err.is_empty() =>
            {
                Err(fail_with("no manager can run its task", &task.status.err))
            }
            Some(task) if task.status.state < state && !task.desired_state.is_over() => {
                Ok(ControlFlow::Continue(()))
            }
            found => Ok(ControlFlow::Break(found)),
        }
    };
    match poll_for("the task of a backup", context.cancel, POLL_INTERVAL, context.deadline(), look)
        .await?
    {
        Polled::Met(task) => Ok(task),
        Polled::Cancelled(()) => Err(ClusterError::Cancelled),
        Polled::Late(()) => Err(fail_with("it has not ended in time, and continues", "")),
    }
}

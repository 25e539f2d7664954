//! Checks the scheduler, and the last run of each scheduled job.

use std::time::SystemTime;

use skep_access::ClusterError;
use skep_model::{Reading, ReadingKind as Kind};
use skep_service::{
    Services,
    api::{Service, Task},
    converge::judge,
    schedule::{HOLD_LABEL, JobOutcome, RESTORING, SCHEDULER_SERVICE, is_scheduled},
};
use skep_swarm::Node;
use tokio_util::sync::CancellationToken;

use super::{format_span, seconds_between};

/// Returns no readings for a swarm without scheduled jobs.
pub(super) async fn read_jobs(
    client: &Services,
    nodes: &[Node],
    now: SystemTime,
    cancel: &CancellationToken,
) -> Result<Vec<Reading>, ClusterError> {
    let services = client.list(cancel).await?;
    let mut jobs = Vec::from_iter(services.iter().filter(|one| is_scheduled(&one.spec)));
    if jobs.is_empty() {
        return Ok(Vec::new());
    }
    jobs.sort_by_key(|job| &job.spec.name);
    let scheduler = services.iter().find(|one| one.spec.name == SCHEDULER_SERVICE);
    let filters =
        Vec::from_iter(jobs.iter().chain(&scheduler).map(|one| ("service", one.id.as_str())));
    let tasks = client.tasks(&filters, cancel).await?;
    let holder = nodes.iter().find(|node| node.labels.contains_key(HOLD_LABEL));
    let mut all = vec![judge_scheduler(scheduler, &tasks, nodes, holder)];
    all.extend(jobs.iter().map(|job| {
        let outcome = JobOutcome::of_job(job, &tasks, nodes, now.try_into().unwrap_or_default());
        judge_job(&job.spec.name, outcome, holder.is_some(), now)
    }));
    // The metrics have one value for all jobs, which is that of the last.
    all.sort_by_key(|reading| reading.is_problem);
    Ok(all)
}

fn judge_scheduler(
    scheduler: Option<&Service>,
    tasks: &[Task],
    nodes: &[Node],
    holder: Option<&Node>,
) -> Reading {
    let running = scheduler.map_or(0, |service| {
        let own =
            Vec::from_iter(tasks.iter().filter(|task| task.service_id == service.id).cloned());
        judge(service, &own, nodes).good
    });
    let mut values = nodes.iter().filter_map(|node| node.labels.get(HOLD_LABEL));
    if let Some(volumes) = values.find_map(|value| value.strip_prefix(RESTORING)) {
        let subject = if volumes.is_empty() { " the swarm" } else { volumes };
        let text = format!("on hold, because the restore of{subject} is unfinished");
        let mut reading = Reading::new(Kind::Scheduler, "", running.try_into().ok(), text, true);
        reading.advice = Some("run the restore again, unless it is still running".into());
        return reading;
    }
    let text = match (holder, running) {
        (Some(node), _) => format!("on hold, because {} has the label {HOLD_LABEL}", node.called()),
        (None, 0) => "not running".into(),
        (None, 1) => "running on 1 manager".into(),
        (None, _) => format!("running on {running} managers"),
    };
    Reading::new(
        Kind::Scheduler,
        "",
        running.try_into().ok(),
        text,
        running == 0 && holder.is_none(),
    )
}

fn judge_job(name: &str, outcome: JobOutcome, is_held: bool, now: SystemTime) -> Reading {
    let (time, event, detail, is_problem) = match outcome {
        JobOutcome::NotRun => {
            let text = format!("{name} has not run since its last update");
            return Reading::new(Kind::ScheduledJob, "", None, text, false);
        }
        JobOutcome::Running(time) => (time, "started", ", and is running".into(), false),
        JobOutcome::Succeeded(time) => (time, "succeeded", String::new(), false),
        JobOutcome::Failed(time, reason) => (time, "failed", format!(": {reason}"), true),
        JobOutcome::Missed(time) => (time, "was due", ", and has not run".into(), !is_held),
    };
    let age = seconds_between(time.into(), now).max(0);
    let text = format!("{name} {event} {} ago{detail}", format_span(age));
    Reading::new(Kind::ScheduledJob, "", Some(age), text, is_problem)
}

//! The list of scheduled jobs.

use jiff::Timestamp;
use serde_json::{Value, json};
use skep_service::schedule::{JobOutcome, ScheduledJob};

use super::list::List;

/// The list of scheduled jobs.
pub const LIST: List = List {
    name: "jobs",
    of: "*formatter.jobContext",
    fields: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Schedule", "SCHEDULE"),
        ("Timezone", "TIME ZONE"),
        ("LastRun", "LAST RUN"),
        ("Status", "STATUS"),
        ("NextRun", "NEXT RUN"),
        ("Error", "ERROR"),
    ],
    table: "{{.Name}}\t{{.Schedule}}\t{{.Timezone}}\t{{.LastRun}}\t{{.Status}}\t{{.NextRun}}\t{{.Error}}",
    raw: &[],
};

/// Returns the time of the last run, its status, and its error.
fn describe_run(outcome: &JobOutcome) -> (Option<Timestamp>, &'static str, Option<&str>) {
    match outcome {
        JobOutcome::NotRun => (None, "not run", None),
        JobOutcome::Running(time) => (Some(*time), "running", None),
        JobOutcome::Succeeded(time) => (Some(*time), "succeeded", None),
        JobOutcome::Failed(time, reason) => (Some(*time), "failed", Some(reason)),
        JobOutcome::Missed(time) => (Some(*time), "missed", None),
    }
}

/// The fields of a line.
pub fn row_fields(job: &ScheduledJob) -> Value {
    let format =
        |time: Option<Timestamp>| time.map(|time| format!("{time:.0}")).unwrap_or_default();
    let (last, status, error) = describe_run(&job.last);
    json!({
        "ID": format!("{:.12}", job.id.as_str()),
        "Name": job.name,
        "Schedule": job.cron,
        "Timezone": job.timezone,
        "LastRun": format(last),
        "Status": status,
        "NextRun": if job.is_held { "on hold".into() } else { format(job.next) },
        "Error": error.unwrap_or_default(),
    })
}

/// The same line as JSON.
pub fn row_json(job: &ScheduledJob) -> Value {
    let (last, status, error) = describe_run(&job.last);
    json!({
        "id": job.id.as_str(),
        "name": job.name,
        "schedule": job.cron,
        "timezone": job.timezone,
        "last_run": last,
        "status": status,
        "error": error,
        "next_run": job.next,
        "on_hold": job.is_held,
    })
}

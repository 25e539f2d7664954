//! Starts the jobs that are due. Each manager tries that every minute, and the claim lets one of them win.

use std::{fmt, ops::ControlFlow, time::Duration};

use futures_util::future::join_all;
use jiff::Timestamp;
use serde_json::Value;
use skep_api::{Node, Service, Task};
use skep_context::pause;
use skep_engine::{Engine, EngineError, filters_json};
use tokio_util::sync::CancellationToken;

use super::{
    CLAIM_LABEL, HOLD_LABEL, Progress, RULE_LABEL, Rule, advance_start, is_in_progress,
    parse_claim, update_job,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The limit for the steps of one start. With their retries, they outlast an election.
const MAX_STEPS: usize = 40;

/// What the scheduler has done about a job. It is displayed as a line of the log.
#[derive(Debug)]
pub struct Attempt {
    pub job: String,
    pub due: Option<Timestamp>,
    pub outcome: Outcome,
}

/// The result of an [`Attempt`]. The texts are reasons.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Started,
    Skipped,
    /// Another scheduler has claimed the time, or the job is gone.
    Taken,
    /// The time is not claimed, so later ticks try again.
    Postponed(String),
    Failed(String),
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.job)?;
        if let Some(due) = self.due {
            write!(f, ", due {} UTC", due.strftime("%F %R"))?;
        }
        match &self.outcome {
            Outcome::Started => write!(f, ": started"),
            Outcome::Skipped => write!(f, ": skipped, because the previous run has not ended"),
            Outcome::Taken => write!(f, ": left to another manager"),
            Outcome::Postponed(reason) => write!(f, ": postponed, because {reason}"),
            Outcome::Failed(reason) => write!(f, ": cannot start the run: {reason}"),
        }
    }
}

/// Returns the time from `now` until the minute after the `last` tick. A clock that was set back delays no tick.
pub fn measure_wait(last: Timestamp, now: Timestamp) -> Duration {
    const MINUTE: i64 = 60_000;
    let next = (last.as_millisecond() / MINUTE + 1) * MINUTE;
    Duration::from_millis((next - now.as_millisecond()).clamp(0, MINUTE).unsigned_abs())
}

/// Starts the jobs that are due at `now`. `name` tells this scheduler from the others.
///
/// # Errors
/// If the jobs cannot be listed.
pub async fn start_due_jobs(
    engine: &Engine,
    name: &str,
    now: Timestamp,
) -> Result<Vec<Attempt>, EngineError> {
    let cancel = &CancellationToken::new();
    let filters = filters_json(&[("label", RULE_LABEL)]);
    let jobs: Vec<Service> = engine.get_json("/services", &[("filters", &filters)], cancel).await?;
    let each = jobs.iter().map(|job| async move {
        let (due, outcome) = match find_due(job, now).transpose()? {
            Ok(due) => {
                let claim = format!("{} {name}", due.as_second());
                let start =
                    Start { engine, job, due, claim, earlier: None, progress: Progress::Updated };
                (Some(due), start.run(cancel).await)
            }
            Err(reason) => (None, Outcome::Failed(reason)),
        };
        Some(Attempt { job: job.spec.name.clone(), due, outcome })
    });
    Ok(join_all(each).await.into_iter().flatten().collect())
}

/// Returns the time for which a job still needs a run.
fn find_due(job: &Service, now: Timestamp) -> Result<Option<Timestamp>, String> {
    let read_label = |key| job.spec.labels.get(key).map_or("", String::as_str);
    let rule = Rule::parse(read_label(RULE_LABEL))
        .map_err(|reason| format!("its label {RULE_LABEL} is invalid: {reason}"))?;
    let claimed = parse_claim(read_label(CLAIM_LABEL))
        .ok_or_else(|| format!("its label {CLAIM_LABEL} is missing or invalid"))?;
    Ok(rule.find_recent_due(now).filter(|due| *due > claimed && Some(*due) > job.created_at))
}

/// The start of one run.
struct Start<'a> {
    engine: &'a Engine,
    job: &'a Service,
    due: Timestamp,
    claim: String,
    /// The number of runs in progress when the claim was sent; `None` before that.
    earlier: Option<usize>,
    progress: Progress,
}

impl Start<'_> {
    async fn run(mut self, cancel: &CancellationToken) -> Outcome {
        let mut obstacle = "other clients keep changing the service".to_owned();
        for _ in 0..MAX_STEPS {
            match self.advance(cancel).await {
                Ok(ControlFlow::Break(outcome)) => return outcome,
                Ok(ControlFlow::Continue(())) => {}
                Err(error) if error.may_pass() => {
                    obstacle = error.to_string();
                    pause(cancel, RETRY_INTERVAL).await;
                }
                Err(error) => return Outcome::Failed(error.to_string()),
            }
        }
        Outcome::Failed(obstacle)
    }

    async fn advance(
        &mut self,
        cancel: &CancellationToken,
    ) -> Result<ControlFlow<Outcome>, EngineError> {
        let path = format!("/services/{}", self.job.id);
        let job: Value = self.engine.get_json(&path, &[], cancel).await?;
        let present = job["Spec"]["Labels"][CLAIM_LABEL].as_str().unwrap_or_default();
        if parse_claim(present).is_some_and(|claimed| claimed < self.due) {
            return self.send_claim(job, cancel).await;
        }
        match self.earlier.filter(|_| present == self.claim) {
            None => return Ok(ControlFlow::Break(Outcome::Taken)),
            Some(1..) => return Ok(ControlFlow::Break(Outcome::Skipped)),
            Some(0) => advance_start(self.engine, job, &mut self.progress, cancel).await?,
        }
        Ok(match self.progress {
            Progress::Started => ControlFlow::Break(Outcome::Started),
            _ => ControlFlow::Continue(()),
        })
    }

    async fn send_claim(
        &mut self,
        mut job: Value,
        cancel: &CancellationToken,
    ) -> Result<ControlFlow<Outcome>, EngineError> {
        let postpone = |reason| Ok(ControlFlow::Break(Outcome::Postponed(reason)));
        let nodes: Vec<Node> = self.engine.get_json("/nodes", &[], cancel).await?;
        if let Some(node) = nodes.iter().find(|node| node.labels.contains_key(HOLD_LABEL)) {
            return postpone(format!("{} has the label {HOLD_LABEL}", node.called()));
        }
        let filters = filters_json(&[("service", self.job.id.as_str())]);
        let mut runs: Vec<Task> =
            self.engine.get_json("/tasks", &[("filters", &filters)], cancel).await?;
        runs.retain(|task| is_in_progress(task, &nodes));
        // After any update of its service, Swarm stops looking for a node for a task (swarmkit, `noSuitableNode`).
        if let Some(task) = runs.iter().find(|task| task.node_id.as_str().is_empty()) {
            return postpone(format!("the previous run waits for a node: {}", task.status.err));
        }
        self.earlier = Some(runs.len());
        job["Spec"]["Labels"][CLAIM_LABEL] = self.claim.as_str().into();
        update_job(self.engine, &job, None, cancel).await?;
        Ok(ControlFlow::Continue(()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse_time(time: &str) -> Timestamp {
        format!("2027-01-02T{time}Z").parse().unwrap()
    }

    #[test]
    fn a_time_is_due_for_an_hour_unless_it_is_claimed_or_older_than_the_job() {
        let find = |rule: &str, created: &str, claim: &str, now: &str| {
            let labels = json!({RULE_LABEL: rule, CLAIM_LABEL: claim});
            let job = json!({"CreatedAt": parse_time(created), "Spec": {"Labels": labels}});
            find_due(&serde_json::from_value(job).unwrap(), parse_time(now))
        };
        let daily = "0 3 - * * UTC0";
        let due = parse_time("03:00");
        assert_eq!(find(daily, "01:00", "0", "03:59"), Ok(Some(due)));
        assert_eq!(find(daily, "01:00", "0", "04:00"), Ok(None));
        assert_eq!(find(daily, "03:01", "0", "03:02"), Ok(None));
        assert_eq!(find(daily, "01:00", &format!("{} web1", due.as_second()), "03:02"), Ok(None));
        assert!(find(daily, "01:00", "", "03:02").unwrap_err().contains(CLAIM_LABEL));
        assert!(find("0 3 * *", "01:00", "0", "03:02").unwrap_err().contains(RULE_LABEL));
    }

    #[test]
    fn the_next_tick_is_at_the_next_minute_or_at_once() {
        for (now, seconds) in [("03:00:20", 40), ("03:01:30", 0), ("02:00:00", 60)] {
            assert_eq!(measure_wait(parse_time("03:00:10"), parse_time(now)).as_secs(), seconds);
        }
    }
}

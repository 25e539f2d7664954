//! Judges the last run of a job.

use jiff::{SignedDuration, Timestamp};
use skep_api::{Mode, Node, Service, Task, TaskState};

use super::rollout::is_refused;
use crate::schedule::{CLAIM_LABEL, RULE_LABEL, Rule, is_in_progress, parse_claim};

/// A run counts as missed if it has not started this long after its time.
const START_MARGIN: SignedDuration = SignedDuration::from_mins(5);

/// The tolerated difference between the clocks of a manager and of a run's node.
const CLOCK_MARGIN: SignedDuration = SignedDuration::from_mins(1);

/// The result of a job's last run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobOutcome {
    /// The job has not run since its last update.
    NotRun,
    /// A run is in progress since this time, and the one before it has not failed.
    Running(Timestamp),
    /// The run that began at this time has succeeded.
    Succeeded(Timestamp),
    /// The run that began at this time has failed or finds no node, for this reason.
    Failed(Timestamp, String),
    /// The job was due at this time, and has not run since.
    Missed(Timestamp),
}

impl JobOutcome {
    /// Judges a job at the time `now`. `tasks` may include those of other services.
    pub fn of_job(job: &Service, tasks: &[Task], nodes: &[Node], now: Timestamp) -> Self {
        let has_run = job.spec.mode != Mode::Replicated { replicas: Some(0) };
        let mut runs =
            Vec::from_iter(tasks.iter().filter(|task| has_run && task.service_id == job.id));
        runs.sort_by_key(|task| std::cmp::Reverse(task.created_at));
        let mut outcomes = runs.iter().map(|task| Self::of_run(task, nodes));
        match (outcomes.next(), outcomes.next()) {
            (Some(failed @ Self::Failed(..)), _)
            | (Some(Self::Running(_)), Some(failed @ Self::Failed(..))) => failed,
            (Some(running @ Self::Running(_)), _) => running,
            (last, _) => {
                let missed = find_missed_time(job, runs.first().copied(), now);
                missed.map(Self::Missed).or(last).unwrap_or(Self::NotRun)
            }
        }
    }

    fn of_run(task: &Task, nodes: &[Node]) -> Self {
        let began = task.created_at.unwrap_or_default();
        let status = &task.status;
        match &status.state {
            TaskState::Complete => Self::Succeeded(began),
            _ if is_in_progress(task, nodes) && !is_refused(task) => Self::Running(began),
            _ if !status.err.is_empty() => Self::Failed(began, status.err.clone()),
            state if state.is_over() => Self::Failed(began, "the swarm has stopped it".into()),
            _ => Self::Failed(began, "its node is down".into()),
        }
    }
}

/// Returns the last time for which a run should have started by `now`.
pub fn find_last_due(job: &Service, now: Timestamp) -> Option<Timestamp> {
    let rule = Rule::parse(job.spec.labels.get(RULE_LABEL)?).ok()?;
    rule.find_last_due(now.checked_sub(START_MARGIN).ok()?)
}

fn find_missed_time(job: &Service, last: Option<&Task>, now: Timestamp) -> Option<Timestamp> {
    let due = find_last_due(job, now)?;
    let served = match last {
        Some(task) => task.status.timestamp?.checked_add(CLOCK_MARGIN).ok()?,
        None => parse_claim(job.spec.labels.get(CLAIM_LABEL)?)?.max(job.created_at?),
    };
    (served < due).then_some(due)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{JobOutcome::*, *};

    fn parse_time(time: &str) -> Timestamp {
        format!("2027-01-02T{time}Z").parse().unwrap()
    }

    /// Judges an hourly job of 00:30. Each run has a time, a state and an error.
    fn judge_runs(runs: &[(&str, &str, &str)], node: &str, now: &str) -> JobOutcome {
        let mut spec = json!({"Labels": {RULE_LABEL: "0 - - * * UTC0", CLAIM_LABEL: "0"}});
        spec["Mode"]["Replicated"]["Replicas"] = runs.len().min(1).into();
        let job = json!({"ID": "s", "CreatedAt": parse_time("00:30"), "Spec": spec});
        let tasks = Vec::from_iter(runs.iter().map(|(time, state, error)| {
            let time = parse_time(time);
            let status = json!({"State": state, "Err": error, "Timestamp": time});
            let task =
                json!({"ServiceID": "s", "NodeID": "n", "CreatedAt": time, "Status": status});
            serde_json::from_value(task).unwrap()
        }));
        let nodes =
            [serde_json::from_value(json!({"ID": "n", "Status": {"State": node}})).unwrap()];
        JobOutcome::of_job(&serde_json::from_value(job).unwrap(), &tasks, &nodes, parse_time(now))
    }

    #[test]
    fn a_failure_counts_until_a_run_succeeds() {
        let first = parse_time("01:00");
        let second = parse_time("02:00");
        for (state, error, node, expected) in [
            ("running", "", "ready", Failed(first, "exit".into())),
            ("complete", "", "down", Succeeded(second)),
            ("running", "", "down", Failed(second, "its node is down".into())),
            ("shutdown", "", "ready", Failed(second, "the swarm has stopped it".into())),
            ("pending", "no node", "ready", Failed(second, "no node".into())),
        ] {
            let runs = [("01:00", "failed", "exit"), ("02:00", state, error)];
            assert_eq!(judge_runs(&runs, node, "02:30"), expected);
        }
    }

    #[test]
    fn a_time_without_a_run_is_missed() {
        assert_eq!(judge_runs(&[], "ready", "01:04"), NotRun);
        assert_eq!(judge_runs(&[], "ready", "01:05"), Missed(parse_time("01:00")));
        let judge_state = |state| judge_runs(&[("01:00", state, "")], "ready", "02:30");
        assert_eq!(judge_state("complete"), Missed(parse_time("02:00")));
        assert_eq!(judge_state("running"), Running(parse_time("01:00")));
    }
}

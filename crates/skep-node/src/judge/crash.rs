//! Finds a replica that fails again and again. Between two failures, such a service has all its tasks.

use std::{cmp::Reverse, collections::BTreeMap};

use jiff::{SignedDuration, Timestamp};
use skep_api::{RestartCondition, Service, Task, TaskState};

use super::rollout::Slot;
use crate::schedule::is_scheduled;

/// Three failures of one replica within this time are a loop.
const WINDOW: SignedDuration = SignedDuration::from_mins(30);

/// A loop lasts at least this long after its last failure. A task that exits with 0 only counts if the three exits fit
/// into this time, because some workers end on purpose after a number of jobs.
const MIN_QUIET: SignedDuration = SignedDuration::from_mins(1);

/// Returns the last failed task of a replica that is in a crash loop. `tasks` are those of the current specification.
pub fn find_crash_loop<'t>(
    service: &Service,
    tasks: &'t [Task],
    now: Timestamp,
) -> Option<&'t Task> {
    if is_scheduled(&service.spec) || service.spec.mode.is_job() {
        return None;
    }
    let restarts_all = service.spec.task_template.restart_policy.condition == RestartCondition::Any;
    let mut slots = BTreeMap::<Slot, Vec<(Timestamp, &Task)>>::new();
    for task in tasks {
        let has_ended = match task.status.state {
            // A rejected task has never started. If that lasts, its service lacks tasks.
            TaskState::Failed => !is_from_engine_restart(&task.status.err),
            TaskState::Complete => restarts_all,
            _ => false,
        };
        if let Some(time) = task.status.timestamp.filter(|_| has_ended) {
            slots.entry(Slot::of(service, task)).or_default().push((time, task));
        }
    }
    slots.into_values().find_map(|mut ended| {
        ended.sort_by_key(|(time, _)| Reverse(*time));
        let [(last, task), (second, _), (first, _), ..] = ended[..] else { return None };
        // The end of a quick series that the replica has outlived is not the start of a new one.
        let ends_series =
            ended.get(3).is_some_and(|(time, _)| first.duration_since(*time) < MIN_QUIET);
        if ends_series && second.duration_since(first) >= MIN_QUIET {
            return None;
        }
        let window = if task.status.state == TaskState::Complete { MIN_QUIET } else { WINDOW };
        // The loop is over when the replica has outlived two of its periods.
        let period = last.duration_since(second).min(second.duration_since(first));
        let is_recent = now.duration_since(last) < MIN_QUIET.max(period * 2);
        (last.duration_since(first) <= window && is_recent).then_some(task)
    })
}

/// A stopping engine ends its containers with SIGTERM, and a starting one misses them and their networks.
fn is_from_engine_restart(error: &str) -> bool {
    error == "task: non-zero exit (143)"
        || error.starts_with("No such container")
        || error.starts_with("error while removing network")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Judges the tasks of one slot that have ended at `seconds`.
    fn is_loop(state: &str, seconds: &[i64], now: i64) -> bool {
        let time = |second| Timestamp::from_second(second).unwrap();
        let tasks = Vec::from_iter(seconds.iter().map(|second| {
            let status = json!({"State": state, "Timestamp": time(*second)});
            serde_json::from_value(json!({"Slot": 1, "Status": status})).unwrap()
        }));
        find_crash_loop(&Service::default(), &tasks, time(now)).is_some()
    }

    #[test]
    fn three_failures_are_a_loop_until_the_replica_outlives_them() {
        assert!(!is_loop("failed", &[0, 6], 7));
        assert!(is_loop("failed", &[0, 6, 12], 71));
        assert!(!is_loop("failed", &[0, 6, 12], 72));
        assert!(is_loop("failed", &[600, 0, 300], 1199), "it crashes every five minutes");
        assert!(!is_loop("failed", &[0, 1200, 1206], 1266), "an old failure does not prolong it");
        assert!(!is_loop("failed", &[0, 3600, 7200], 7201));
    }

    #[test]
    fn a_loop_that_is_over_does_not_count_again() {
        assert!(!is_loop("failed", &[0, 6, 370, 490], 491));
        assert!(is_loop("failed", &[6, 370, 490, 610], 611));
        assert!(is_loop("failed", &[0, 6, 12, 18], 19));
    }

    #[test]
    fn restarts_of_the_engine_are_not_crashes() {
        for (state, error, is_loop) in [
            ("rejected", "cannot create a swarm scoped network when swarm is not active", false),
            ("failed", "No such container: shop_web.1.yg0llrfi8mmx", false),
            ("failed", "error while removing network: unknown network shop_default", false),
            ("failed", "task: non-zero exit (143)", false),
            ("failed", "task: non-zero exit (143): dockerexec: unhealthy container", true),
            ("failed", "task: non-zero exit (137)", true),
        ] {
            let status = json!({"State": state, "Err": error, "Timestamp": Timestamp::UNIX_EPOCH});
            let task: Task = serde_json::from_value(json!({"Slot": 1, "Status": status})).unwrap();
            let tasks = vec![task; 3];
            let found = find_crash_loop(&Service::default(), &tasks, Timestamp::UNIX_EPOCH);
            assert_eq!(found.is_some(), is_loop, "{error}");
        }
    }

    #[test]
    fn only_quick_exits_with_0_are_a_loop() {
        assert!(is_loop("complete", &[0, 6, 12], 13));
        assert!(!is_loop("complete", &[0, 120, 240], 241));
        assert!(!is_loop("shutdown", &[0, 6, 12], 13));
    }
}

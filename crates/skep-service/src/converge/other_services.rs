//! Checks other services that affect the wait: a database that the tasks need is still starting, or
//! stopping tasks free resources.

use std::{collections::HashSet, time::Duration};

use jiff::{SignedDuration, Timestamp};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{WatchState, is_refused};
use crate::{
    Services,
    api::{Id, Node, Service, Task, TaskState},
    error::ServiceError,
    placement::is_room_coming,
};

/// Maximum age of the data about other services.
const MAX_CACHE_AGE: Duration = Duration::from_secs(1);

/// How long after its start a task may still be initializing.
const YOUNG: SignedDuration = SignedDuration::from_secs(60);

/// The state of other services.
#[derive(Debug, Default)]
pub(super) struct OtherServices {
    at: Option<Instant>,
    /// Whether another service is starting, so that tasks which depend on it may succeed later.
    pub(super) are_starting: bool,
}

impl Services {
    /// Queries the tasks of all services if the wait depends on them.
    pub(crate) async fn observe_others(
        &self,
        memory: &mut WatchState,
        service: &Service,
        nodes: &[Node],
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let is_fresh = memory.others.at.is_some_and(|at| at.elapsed() < MAX_CACHE_AGE);
        if is_fresh || !memory.is_in_doubt() {
            return Ok(());
        }
        let tasks = self.tasks(&[], cancel).await?;
        let are_starting = are_starting(&service.id, &tasks);
        memory.others = OtherServices { at: Some(Instant::now()), are_starting };
        if is_room_coming(service, nodes, &tasks) {
            memory.no_room = None;
        }
        Ok(())
    }
}

/// Whether another service has a task that is starting or has just started, without earlier
/// failures.
fn are_starting(own: &Id, tasks: &[Task]) -> bool {
    // Use the latest time stamp as the swarm's current time. It is recent, because tasks are
    // failing.
    let times = tasks.iter().flat_map(|task| [task.created_at, task.status.timestamp]);
    let now = times.flatten().max().unwrap_or(Timestamp::MIN);
    let others = || tasks.iter().filter(|task| task.service_id != *own);
    let slot = |task: &Task| (task.service_id.clone(), task.slot, global_task_node(task));
    let has_failed =
        |task: &&Task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
    let failed: HashSet<_> = others().filter(has_failed).map(slot).collect();
    let is_starting = |task: &Task| {
        let is_young = |since: Timestamp| now.duration_since(since) < YOUNG;
        match task.status.state {
            // A task stays new as long as its network has no free address.
            TaskState::New | TaskState::Running => task.status.timestamp.is_some_and(is_young),
            ref state => *state < TaskState::Running && !is_refused(task),
        }
    };
    others().any(|task| {
        task.desired_state <= TaskState::Running
            && is_starting(task)
            && !failed.contains(&slot(task))
    })
}

/// Tasks of global services have no number: use their node.
fn global_task_node(task: &Task) -> Option<Id> {
    (task.slot == 0).then(|| task.node_id.clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// `service desired state second`: a task and the second of its last change.
    fn starting(tasks: &[&str]) -> bool {
        let task = |text: &&str| -> Task {
            let [service, desired, state, second] =
                text.split(' ').collect::<Vec<_>>().try_into().unwrap();
            let at = Timestamp::from_second(second.parse().unwrap()).unwrap();
            serde_json::from_value(json!({"ID": text, "ServiceID": service, "Slot": 1, "NodeID": "n",
                "CreatedAt": at, "DesiredState": desired, "Status": {"State": state, "Timestamp": at}}))
            .unwrap()
        };
        let tasks: Vec<Task> = tasks.iter().map(task).collect();
        are_starting(&Id::new("own"), &tasks)
    }

    #[test]
    fn a_service_that_was_just_started_may_be_what_others_wait_for() {
        let failed = "own shutdown failed 100";
        assert!(starting(&[failed, "db running running 50"]));
        assert!(starting(&[failed, "db running preparing 1"]));
        assert!(starting(&[failed, "db running new 99"]));
        // It gets no address, runs for long, fails too, or ends.
        assert!(!starting(&[failed, "db running new 40"]));
        assert!(!starting(&[failed, "db running running 40"]));
        assert!(!starting(&[failed, "db shutdown failed 90", "db running running 95"]));
        assert!(!starting(&[failed, "db shutdown running 90"]));
        assert!(!starting(&[failed, "own running starting 100"]));
    }
}

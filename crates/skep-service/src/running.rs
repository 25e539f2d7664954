//! Finds a task's container, for running commands in it.

use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, Task, TaskState},
    error::ServiceError,
};

/// A running task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Running {
    pub node: Id,
    /// The ID of its container on that node.
    pub container: String,
}

impl Services {
    /// Finds a running task: the first one of a service (`web`), a replica (`web.3`), or one by ID.
    /// `None` if it does not run.
    ///
    /// # Errors
    /// As [`Services::log_source`].
    pub async fn running(
        &self,
        text: &str,
        cancel: &CancellationToken,
    ) -> Result<Option<Running>, ServiceError> {
        let (source, slot) = match (self.log_source(text, cancel).await, parse_replica(text)) {
            (Err(ServiceError::NoLog { .. }), Some((service, slot))) => {
                let unknown = |_| ServiceError::NoLog { name: text.to_owned() };
                (self.log_source(service, cancel).await.map_err(unknown)?, Some(slot))
            }
            (source, _) => (source?, None),
        };
        Ok(first_running(source.tasks(), slot))
    }
}

/// `web.3` is the third replica of `web`.
fn parse_replica(text: &str) -> Option<(&str, u64)> {
    let (service, slot) = text.rsplit_once('.')?;
    Some((service, slot.parse().ok()?))
}

fn first_running(tasks: &[Task], slot: Option<u64>) -> Option<Running> {
    let runs = |task: &&Task| {
        task.status.state == TaskState::Running && slot.is_none_or(|slot| task.slot == slot)
    };
    let task = tasks.iter().filter(runs).min_by_key(|task| (&task.desired_state, task.slot))?;
    let container = task.status.container_status.as_ref()?.container_id.clone();
    Some(Running { node: task.node_id.clone(), container })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_first_that_runs_and_is_to_run_is_meant() {
        let task = |slot: u64, desired: &str, state: &str| {
            let status = json!({"State": state, "ContainerStatus": {"ContainerID": format!("c{slot}{desired}")}});
            let task = json!({"ID": "t", "ServiceID": "s", "Slot": slot, "NodeID": "n", "DesiredState": desired, "Status": status});
            serde_json::from_value::<Task>(task).unwrap()
        };
        let tasks = [
            task(1, "shutdown", "running"),
            task(3, "running", "running"),
            task(2, "running", "running"),
            task(4, "running", "starting"),
        ];
        let container = |slot| first_running(&tasks, slot).map(|running| running.container);
        assert_eq!(container(None).unwrap(), "c2running");
        assert_eq!(container(Some(3)).unwrap(), "c3running");
        assert_eq!(container(Some(4)), None);
        assert_eq!(parse_replica("shop.web.3"), Some(("shop.web", 3)));
        assert_eq!(parse_replica("shop.web"), None);
    }
}

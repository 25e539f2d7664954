//! Keeps the tasks of a service on their nodes while one of these restarts.
//!
//! Swarm replaces no task for a placement that its node satisfies. The service's own placement waits in a label, so any
//! later command can restore it, and a deployment replaces both.

use std::{ops::ControlFlow, time::Duration};

use serde_json::Value;
use skep_context::{deadline_after, poll_for, scaled};
use tokio_util::sync::CancellationToken;

use crate::{
    ServiceError, Services,
    api::{Id, Node, ServiceSpec, Task, raw_spec},
};

const LABEL: &str = "skep.placement";

/// The time limit for the tasks of a held service to return to their nodes.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether a service has the placement of [`Services::hold_tasks`] instead of its own.
pub fn is_held(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(LABEL)
}

/// A task in its restart delay has the desired state `ready`, and already has its node.
fn select_tasks(service: &Id) -> [(&str, &str); 3] {
    [("service", service.as_str()), ("desired-state", "running"), ("desired-state", "ready")]
}

impl Services {
    /// Limits a replicated service to the nodes that run it, and to its highest number of tasks on one of them.
    ///
    /// # Errors
    /// [`ServiceError::Engine`], [`ServiceError::OutOfSequence`].
    pub async fn hold_tasks(
        &self,
        service: &Id,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let own = select_tasks(service);
        let (nodes, tasks) = tokio::try_join!(self.nodes(cancel), self.tasks(&own, cancel))?;
        let count_tasks = |node: &Node| tasks.iter().filter(|task| task.node_id == node.id).count();
        let mut hold = |spec: &mut Value| {
            if spec["Labels"][LABEL].is_null() {
                // Never null: older managers expect a placement in a service whose task has one.
                let own =
                    spec["TaskTemplate"]["Placement"].as_object().cloned().unwrap_or_default();
                spec["Labels"][LABEL] = Value::Object(own).to_string().into();
                let others = nodes.iter().filter(|node| count_tasks(node) == 0).map(exclude_node);
                let constraints = raw_spec::read_placement(spec).constraints;
                raw_spec::set_constraints(spec, constraints.into_iter().chain(others));
                spec["TaskTemplate"]["Placement"]["MaxReplicas"] =
                    nodes.iter().map(count_tasks).max().into();
            }
            Ok(())
        };
        self.change(service, &mut hold, cancel).await.map(drop)
    }

    /// Gives all held services their own placement again, once their tasks have nodes.
    ///
    /// # Errors
    /// [`ServiceError::Late`] for a service that stays held, because its tasks would start away from their data. The
    /// other services are released. As [`Services::hold_tasks`].
    pub async fn release_held_tasks(&self, cancel: &CancellationToken) -> Result<(), ServiceError> {
        let mut release = |spec: &mut Value| {
            let saved = spec["Labels"].as_object_mut().and_then(|labels| labels.remove(LABEL));
            if let Some(placement) = saved.and_then(|text| text.as_str()?.parse().ok()) {
                spec["TaskTemplate"]["Placement"] = placement;
            }
            Ok(())
        };
        let mut released = Ok(());
        for service in self.list(cancel).await? {
            if !is_held(&service.spec) {
                continue;
            }
            let own = select_tasks(&service.id);
            let waited = scaled(SCHEDULING_TIMEOUT);
            let end = deadline_after(waited);
            let polled = poll_for("held tasks", cancel, POLL_INTERVAL, end, || async {
                let (nodes, tasks) =
                    tokio::try_join!(self.nodes(cancel), self.tasks(&own, cancel))?;
                Ok::<_, ServiceError>(match find_vacant_node(&service.spec, &nodes, &tasks) {
                    Some(node) => ControlFlow::Continue(node.called().to_owned()),
                    None => ControlFlow::Break(()),
                })
            });
            match polled.await?.met() {
                Ok(()) => drop(self.change(&service.id, &mut release, cancel).await?),
                Err(node) => {
                    let reason = format!(
                        "no task has returned to its data on {node}, so its placement stays limited"
                    );
                    released =
                        Err(ServiceError::Late { service: service.spec.name, waited, reason });
                }
            }
        }
        released
    }
}

fn exclude_node(node: &Node) -> String {
    format!("node.id!={}", node.id)
}

/// Returns a node of a held service that has none of its tasks, if a task waits for a node. If each of these nodes has a
/// task, the waiting one lacks something else.
fn find_vacant_node<'n>(spec: &ServiceSpec, nodes: &'n [Node], tasks: &[Task]) -> Option<&'n Node> {
    tasks.iter().find(|task| task.node_id.as_str().is_empty())?;
    let constraints = &spec.task_template.placement.constraints;
    let mut held = nodes.iter().filter(|node| !constraints.contains(&exclude_node(node)));
    held.find(|node| tasks.iter().all(|task| task.node_id != node.id))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_engine::fake::FakeEngine;

    use super::*;

    #[tokio::test]
    async fn a_service_stays_held_while_a_task_waits_and_its_node_is_vacant() {
        let placement = json!({"Constraints": ["node.id!=other"]});
        let spec = json!({"Name": "db", "Labels": {LABEL: "{}"}, "TaskTemplate": {"Placement": placement}});
        let service = json!({"ID": "s", "Version": {"Index": 1}, "Spec": spec});
        let nodes = json!([{"ID": "other"}, {"ID": "own", "Description": {"Hostname": "worker1"}}]);
        let hour = Duration::from_secs(3600);
        for (places, is_released) in [(&[""][..], false), (&["own"], true), (&["own", ""], true)] {
            let tasks =
                Value::from_iter(places.iter().map(|node| json!({"ID": "t", "NodeID": node})));
            let script = [
                ("GET /services", json!([service])),
                ("GET /services/s", service.clone()),
                ("POST /services/s/update", json!({})),
                ("GET /nodes", nodes.clone()),
                ("GET /tasks", tasks),
            ];
            let manager =
                FakeEngine::start(script.map(|(request, body)| (request, vec![(200, body)]))).await;
            let services = Services::new(&manager.engine.with_deadline(2 * hour));
            let skip = async {
                while !manager.requests().concat().contains("/tasks") {
                    tokio::task::yield_now().await;
                }
                tokio::time::pause();
                tokio::time::advance(hour).await;
                tokio::time::resume();
            };
            let cancel = CancellationToken::new();
            let (released, ()) = tokio::join!(services.release_held_tasks(&cancel), skip);
            assert_eq!(manager.requests().concat().contains("POST"), is_released, "{released:?}");
            assert_eq!(
                released.is_err_and(|error| error.to_string().contains("on worker1")),
                !is_released
            );
        }
    }
}

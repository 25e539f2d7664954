//! Starts the tasks again that have ended, and that Swarm does not replace: a failed migration, or a server that has exited
//! with 0 in a reboot. The cause may be gone, and without a new task the deployment could only report the old failure.

use std::collections::BTreeMap;

use skep_service::{
    api::{Node, Service, Task, TaskState},
    converge::{Slot, judge},
    stack::Plan,
};

use super::{Current, Deployment};

impl Deployment {
    /// A rollback runs no job, and an optional job only runs again for a service that waits for it.
    pub(super) fn plan_retries(&self, plan: &mut Plan, current: &Current<'_>) {
        plan.restart(|name| {
            self.restoration.is_none()
                && !self.workflow.is_optional_job(name)
                && current.find_service(name).is_some_and(|service| {
                    has_ended(service, &current.tasks, &current.access.nodes)
                })
        });
    }
}

fn has_ended(service: &Service, tasks: &[Task], nodes: &[Node]) -> bool {
    let mut own = Vec::from_iter(tasks.iter().filter(|task| task.service_id == service.id));
    own.sort_by_key(|task| task.created_at);
    let newest =
        BTreeMap::from_iter(own.into_iter().map(|task| (Slot::of(service, task), task.clone())));
    let newest = Vec::from_iter(newest.into_values());
    let picture = judge(service, &newest, nodes);
    let has_failed =
        |task: &Task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
    picture.exhausted(service).any(has_failed) || picture.stopped_servers(service).next().is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_newest_task_of_a_slot_counts() {
        for (states, has_host_name, expected) in [
            ("failed", false, true),
            ("complete rejected", false, true),
            ("failed complete", false, false),
            ("failed running", false, false),
            ("shutdown", false, false),
            ("complete", true, true),
            ("complete running", true, false),
        ] {
            let labels = if has_host_name {
                json!({skep_node::judge::site::PORT_LABEL: "a"})
            } else {
                json!({})
            };
            let template = json!({"RestartPolicy": {"Condition": "on-failure"}});
            let spec =
                json!({"Labels": labels, "Mode": {"Replicated": {}}, "TaskTemplate": template});
            let service = serde_json::from_value(json!({"ID": "s", "Spec": spec})).unwrap();
            let tasks = states.split(' ').enumerate().map(|(place, state)| {
                let desired = if state == "running" { state } else { "shutdown" };
                let task = json!({"ID": state, "ServiceID": "s", "Slot": 1, "DesiredState": desired,
                    "CreatedAt": format!("2027-01-01T00:00:0{place}Z"), "Status": {"State": state}});
                serde_json::from_value(task).unwrap()
            });
            assert_eq!(has_ended(&service, &Vec::from_iter(tasks), &[]), expected, "{states}");
        }
    }
}

//! The rows of a list of services.

use std::collections::HashMap;

use skep_engine::filters_json;
use skep_model::natural;
use tokio_util::sync::CancellationToken;

use super::{PortRange, familiar, merged, task::TaskFields};
use crate::{
    Services,
    api::{Id, Mode, Node, NodeState, Service, TaskState},
    error::ServiceError,
    job_labels::is_scheduled,
};

/// One line of a list of services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceRow {
    pub id: Id,
    pub name: String,
    pub mode: Mode,
    pub running: u64,
    pub desired: u64,
    /// For a job, the number of completed tasks.
    pub completed: u64,
    /// Maximum per node; 0 is unlimited.
    pub max_per_node: u64,
    /// `nginx:1.26`
    pub image: String,
    pub ports: Vec<PortRange>,
}

impl Services {
    /// The services that match `filters`, in natural order of names. Filters are the API's: `id`
    /// and `name` (prefixes), `label`, `mode`.
    ///
    /// Tasks on nodes that are down do not run, whatever their last reported state is.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn service_rows(
        &self,
        filters: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<Vec<ServiceRow>, ServiceError> {
        let filters = filters_json(filters);
        let mut query = vec![("status", "true")];
        if filters != "{}" {
            query.push(("filters", &filters));
        }
        let services = self.engine.get_json::<Vec<Service>>("/services", &query, cancel);
        let nodes = self.engine.get_json::<Vec<Node>>("/nodes", &[], cancel);
        let (services, nodes) =
            tokio::try_join!(services, nodes).map_err(ServiceError::of("list the services"))?;
        let lost = self.lost_tasks(&nodes, cancel).await?;
        Ok(build_rows(services, &lost))
    }

    /// The tasks on nodes that are down; queried only if there are such nodes.
    async fn lost_tasks(
        &self,
        nodes: &[Node],
        cancel: &CancellationToken,
    ) -> Result<Vec<TaskFields>, ServiceError> {
        let is_lost =
            |node: &&Node| matches!(node.state, NodeState::Down | NodeState::Disconnected);
        let lost = nodes.iter().filter(is_lost);
        let filters: Vec<_> = lost.map(|node| ("node", node.id.as_str())).collect();
        if filters.is_empty() {
            return Ok(Vec::new());
        }
        self.listed("/tasks", &filters, "list the tasks", cancel).await
    }
}

fn build_rows(services: Vec<Service>, lost: &[TaskFields]) -> Vec<ServiceRow> {
    let mut silent: HashMap<&Id, Vec<&TaskFields>> = HashMap::new();
    for task in lost.iter().filter(|task| task.status.state == TaskState::Running) {
        silent.entry(&task.service_id).or_default().push(task);
    }
    let mut rows: Vec<_> = services
        .into_iter()
        .map(|service| {
            let lost = silent.get(&service.id).map_or(0, |tasks| count_tasks(tasks, &service));
            build_row(service, lost)
        })
        .collect();
    rows.sort_by(|a, b| natural(&a.name, &b.name));
    rows
}

/// Counts tasks as the engine does: for a job, only those of its last run.
fn count_tasks(tasks: &[&TaskFields], service: &Service) -> u64 {
    let run = service.job_status.as_ref().map(|status| status.job_iteration);
    let current = |task: &&&TaskFields| {
        run.is_none() || task.job_iteration.unwrap_or_default() >= run.unwrap_or_default()
    };
    tasks.iter().filter(current).count() as u64
}

fn build_row(service: Service, lost: u64) -> ServiceRow {
    let ports = merged(&service.ports());
    let Service { id, spec, service_status, .. } = service;
    let status = service_status.unwrap_or_default();
    let running = status.running_tasks.saturating_sub(lost);
    // A scheduled job lacks no task between its runs.
    let desired = if is_scheduled(&spec) { running } else { status.desired_tasks };
    ServiceRow {
        id,
        name: spec.name,
        mode: spec.mode,
        running,
        desired,
        completed: status.completed_tasks,
        max_per_node: spec.task_template.placement.max_replicas,
        image: familiar(&spec.task_template.container_spec.image),
        ports,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answers(text: &str) -> Vec<Service> {
        serde_json::from_str(text).unwrap()
    }

    const SERVICES: &str = r#"[
        {"ID":"b","Spec":{"Name":"web10","Mode":{"Replicated":{"Replicas":8}},"TaskTemplate":
            {"ContainerSpec":{"Image":"docker.io/library/nginx:1"},"Placement":{"MaxReplicas":2}}},
         "ServiceStatus":{"RunningTasks":11,"DesiredTasks":8}},
        {"ID":"a","Spec":{"Name":"web9","Mode":{"ReplicatedJob":{"TotalCompletions":5}}},
         "JobStatus":{"JobIteration":{"Index":7}},
         "ServiceStatus":{"RunningTasks":2,"DesiredTasks":2,"CompletedTasks":3}}]"#;

    #[test]
    fn tasks_of_nodes_that_are_down_do_not_run() {
        let lost: Vec<TaskFields> = serde_json::from_str(
            r#"[{"ServiceID":"b","Status":{"State":"running"}},
                {"ServiceID":"b","Status":{"State":"running"}},
                {"ServiceID":"b","Status":{"State":"running"}},
                {"ServiceID":"b","Status":{"State":"failed"}},
                {"ServiceID":"a","Status":{"State":"running"},"JobIteration":{"Index":7}},
                {"ServiceID":"a","Status":{"State":"running"},"JobIteration":{"Index":6}}]"#,
        )
        .unwrap();
        let rows = build_rows(answers(SERVICES), &lost);
        let counts: Vec<_> = rows.iter().map(|row| (row.name.as_str(), row.running)).collect();
        assert_eq!(counts, [("web9", 1), ("web10", 8)]);
    }

    #[test]
    fn a_row_has_what_a_line_shows() {
        let rows = build_rows(answers(SERVICES), &[]);
        assert_eq!(rows[1].image, "nginx:1");
        assert_eq!(rows[1].max_per_node, 2);
        assert_eq!((rows[0].running, rows[0].desired, rows[0].completed), (2, 2, 3));
    }
}

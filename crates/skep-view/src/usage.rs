//! The processor, memory and disk that a swarm uses now, and the traffic of its routes. A figure that is `None` is unknown.

mod stats;

use std::collections::{BTreeMap, HashMap};

use serde::Serialize;
use skep_api::{Id, Node, Service, Task, TaskState};
use skep_model::natural;

pub use self::stats::Stats;
use crate::{
    Picture,
    picture::{is_old, task_name},
};

/// One sample of a swarm. Services and tasks are sorted by their load, the highest first.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Usage {
    pub routes: Vec<RouteUsage>,
    pub nodes: Vec<NodeUsage>,
    pub services: Vec<ServiceUsage>,
    pub tasks: Vec<TaskUsage>,
    /// Sentences that say why figures are unknown.
    pub gaps: Vec<String>,
    /// Whether the swarm has routes whose requests are not logged.
    #[serde(skip)]
    pub lacks_request_log: bool,
}

/// Processor and memory, each with its limit. A node's limits are its size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Load {
    /// 100 is one core.
    pub cpu_percent: Option<f64>,
    /// It is `None` without a limit.
    pub cpu_limit_percent: Option<f64>,
    pub memory_bytes: Option<u64>,
    /// It is `None` without a limit.
    pub memory_limit_bytes: Option<u64>,
}

/// The recent requests of a route.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct RouteUsage {
    /// `shop.example/api`
    pub name: String,
    pub service: String,
    pub requests_per_second: f64,
    pub errors_per_second: f64,
    /// It is `None` without requests.
    pub p95_seconds: Option<f64>,
}

/// A node, with the sum of all its containers.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct NodeUsage {
    pub id: Id,
    pub name: String,
    #[serde(flatten)]
    pub load: Load,
    pub disk: Option<Disk>,
    pub restarts: usize,
}

/// The file system with an engine's data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Disk {
    pub used_bytes: u64,
    pub size_bytes: u64,
}

/// A service, with the sum of its tasks.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct ServiceUsage {
    pub id: Id,
    pub name: String,
    pub running: usize,
    pub wanted: usize,
    /// Whether it has done its work, as a migration does.
    pub completed: bool,
    #[serde(flatten)]
    pub load: Load,
    pub restarts: usize,
}

/// A task that has a container.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct TaskUsage {
    pub id: Id,
    /// `web.3`, or `web` for a global service.
    pub name: String,
    pub service: String,
    pub node: String,
    #[serde(flatten)]
    pub load: Load,
    /// The restarts of its replica.
    pub restarts: usize,
}

/// What the nodes have answered, by their IDs. A silent node is missing.
#[derive(Debug, Clone, Default)]
pub struct Measurements {
    /// The running containers, by their IDs.
    pub containers: BTreeMap<Id, BTreeMap<String, Load>>,
    pub disks: BTreeMap<Id, Disk>,
}

/// A service with a slot, or with a node for a global service.
type Replica<'a> = (&'a Id, u64, Option<&'a Id>);

impl Usage {
    /// Combines a manager's lists with the nodes' answers.
    pub fn of(
        nodes: &[Node],
        services: &[Service],
        tasks: &[Task],
        measured: &Measurements,
    ) -> Self {
        let picture = Picture::of(nodes, services, tasks);
        let services: HashMap<&Id, &Service> = services.iter().map(|one| (&one.id, one)).collect();
        let restarted = list_restarted(&services, tasks);
        let count_restarts =
            |is_own: &dyn Fn(&Task) -> bool| restarted.iter().filter(|one| is_own(one)).count();
        let mut usage = Self::default();
        usage.tasks.extend(tasks.iter().filter_map(|task| {
            let service = services.get(&task.service_id)?;
            Some(TaskUsage {
                id: task.id.clone(),
                name: task_name(service, task),
                service: service.spec.name.clone(),
                node: nodes.iter().find(|node| node.id == task.node_id)?.called().into(),
                load: measured.find_load(task)?,
                restarts: count_restarts(&|one| to_replica(one) == to_replica(task)),
            })
        }));
        usage.services.extend(picture.services.into_iter().map(|row| ServiceUsage {
            load: Load::sum(
                usage.tasks.iter().filter(|one| one.service == row.name).map(|one| &one.load),
            ),
            restarts: count_restarts(&|one| one.service_id == row.id),
            completed: row.running == 0 && has_completed(&row.id, tasks),
            id: row.id,
            name: row.name,
            running: row.running,
            wanted: row.wanted,
        }));
        usage.nodes.extend(picture.nodes.into_iter().map(|node| {
            NodeUsage {
                load: Load {
                    cpu_limit_percent: u32::try_from(node.cpu_millis)
                        .ok()
                        .map(|millis| f64::from(millis) / 10.0),
                    memory_limit_bytes: node.memory.try_into().ok(),
                    ..measured
                        .containers
                        .get(&node.id)
                        .map(|all| Load::sum(all.values()))
                        .unwrap_or_default()
                },
                disk: measured.disks.get(&node.id).copied(),
                restarts: count_restarts(&|one| one.node_id == node.id),
                id: node.id,
                name: node.name,
            }
        }));
        usage.services.sort_by(|one, other| other.load.compare(&one.load));
        usage.tasks.sort_by(|one, other| {
            other.load.compare(&one.load).then(natural(&one.name, &other.name))
        });
        usage
    }
}

impl Measurements {
    /// Returns `None` for a task without a container, and unknown figures for one that should run on a silent node.
    fn find_load(&self, task: &Task) -> Option<Load> {
        let used = match self.containers.get(&task.node_id) {
            Some(running) => *running.get(&task.status.container_status.as_ref()?.container_id)?,
            None if task.status.state == TaskState::Running
                && task.desired_state != TaskState::Shutdown =>
            {
                Load::default()
            }
            None => return None,
        };
        let read_limit =
            |key: &str| Some(&task.spec.resources["Limits"][key]).filter(|limit| **limit != 0);
        Some(Load {
            cpu_limit_percent: read_limit("NanoCPUs").and_then(|nano| Some(nano.as_f64()? / 1e7)),
            memory_limit_bytes: read_limit("MemoryBytes").and_then(serde_json::Value::as_u64),
            ..used
        })
    }
}

impl Load {
    /// A sum is unknown if a part is, and has a limit only if each part has one.
    fn sum<'a>(parts: impl Iterator<Item = &'a Self> + Clone) -> Self {
        let has_parts = parts.clone().next().is_some();
        Self {
            cpu_percent: parts.clone().try_fold(0.0, |sum, one| Some(sum + one.cpu_percent?)),
            cpu_limit_percent: parts
                .clone()
                .map(|one| one.cpu_limit_percent)
                .sum::<Option<_>>()
                .filter(|_| has_parts),
            memory_bytes: parts.clone().map(|one| one.memory_bytes).sum(),
            memory_limit_bytes: parts
                .map(|one| one.memory_limit_bytes)
                .sum::<Option<_>>()
                .filter(|_| has_parts),
        }
    }

    /// Compares by steps of 5 % of a core, and then by memory, so that idle rows keep their places.
    fn compare(&self, other: &Self) -> std::cmp::Ordering {
        let step = |load: &Self| (load.cpu_percent.unwrap_or_default() / 5.0).floor();
        step(self).total_cmp(&step(other)).then(self.memory_bytes.cmp(&other.memory_bytes))
    }
}

fn has_completed(service: &Id, tasks: &[Task]) -> bool {
    let newest =
        tasks.iter().filter(|task| task.service_id == *service).max_by_key(|task| task.created_at);
    newest.is_some_and(|task| task.status.state == TaskState::Complete)
}

fn to_replica(task: &Task) -> Replica<'_> {
    (&task.service_id, task.slot, (task.slot == 0).then_some(&task.node_id))
}

/// Returns the tasks of the services' current versions that have ended by themselves, and that Swarm has replaced.
fn list_restarted<'a>(services: &HashMap<&Id, &Service>, tasks: &'a [Task]) -> Vec<&'a Task> {
    let mut newest = HashMap::new();
    for task in tasks {
        let time = newest.entry(to_replica(task)).or_insert(task.created_at);
        *time = task.created_at.max(*time);
    }
    let is_restarted = |task: &&Task| {
        let Some(service) = services.get(&task.service_id) else { return false };
        let is_job =
            service.spec.mode.is_job() || skep_service::schedule::is_scheduled(&service.spec);
        matches!(task.status.state, TaskState::Failed | TaskState::Rejected | TaskState::Complete)
            && task.created_at < newest[&to_replica(task)]
            && !is_job
            && !is_old(service, task)
    };
    tasks.iter().filter(is_restarted).collect()
}

#[cfg(test)]
mod tests {
    use crate::sample;

    #[test]
    fn a_silent_node_makes_its_tasks_and_their_services_unknown() {
        let usage = sample::usage();
        let services =
            usage.services.iter().map(|one| (&*one.name, one.load.cpu_percent, one.restarts));
        assert_eq!(
            Vec::from_iter(services),
            [("api", Some(97.0), 2), ("idle", Some(0.0), 0), ("web", None, 0)]
        );
        let nodes = usage.nodes.iter().map(|one| (&*one.name, one.load.memory_bytes, one.restarts));
        assert_eq!(Vec::from_iter(nodes), [("manager1", Some(130 << 20), 2), ("worker1", None, 0)]);
        assert_eq!(usage.tasks.len(), 3);
    }
}

//! The state of a swarm, as views show it.

use std::collections::{BTreeMap, HashMap};

use jiff::Timestamp;
use serde::Serialize;
use skep_api::{
    Availability, Id, Mode, NAMESPACE_LABEL, Node, NodeState, Service, Task, TaskState, UpdateState,
};
use skep_model::natural;
use skep_swarm::{Quorum, quorum};

/// The state of a swarm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Picture {
    /// Sorted by name, in natural order.
    pub nodes: Vec<NodeColumn>,
    /// Sorted by name, in natural order.
    pub services: Vec<ServiceRow>,
    /// Tasks without a node.
    pub waiting: Vec<TaskBox>,
    pub managers: Managers,
}

/// The managers' quorum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Managers {
    pub members: usize,
    pub reachable: usize,
    /// Reachable managers that a quorum needs.
    pub needed: usize,
    /// Managers that can fail without losing the quorum.
    pub spare: usize,
}

/// A node's role, with the leader as a role of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Rank {
    Worker,
    Manager,
    Leader,
}

impl Rank {
    /// `leader`
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Worker => "worker",
            Self::Manager => "manager",
            Self::Leader => "leader",
        }
    }
}

/// A node with its tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeColumn {
    pub id: Id,
    pub name: String,
    pub rank: Rank,
    /// For managers: whether the other managers reach it.
    pub is_heard: bool,
    pub state: NodeState,
    pub availability: Availability,
    /// The manager's explanation of the state.
    pub message: String,
    /// `26.1.5`
    pub engine: String,
    /// The IP address that its manager sees.
    pub address: String,
    /// `linux/x86_64`
    pub platform: String,
    /// CPUs, in thousandths.
    pub cpu_millis: i64,
    /// Memory, in bytes.
    pub memory: i64,
    pub labels: BTreeMap<String, String>,
    pub tasks: Vec<TaskBox>,
}

impl NodeColumn {
    /// `drained`, `paused`, `down`, `disconnected` or `unknown`; empty for a node that accepts
    /// tasks.
    pub fn trouble(&self) -> &'static str {
        match (&self.state, &self.availability) {
            (NodeState::Ready, Availability::Drain) => "drained",
            (NodeState::Ready, Availability::Pause) => "paused",
            (NodeState::Ready, _) => "",
            (NodeState::Down, _) => "down",
            (NodeState::Disconnected, _) => "disconnected",
            _ => "unknown",
        }
    }

    /// Whether the node is ready, whatever its availability.
    pub fn is_ready(&self) -> bool {
        self.state == NodeState::Ready
    }
}

/// A task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TaskBox {
    pub id: Id,
    /// `web.3`, or `web` for a global service.
    pub name: String,
    /// Index of its service.
    pub service: usize,
    pub phase: Phase,
    pub state: TaskState,
    /// Whether the task has an older specification than its service.
    pub is_old: bool,
    /// `nginx:1.26`
    pub image: String,
    /// The time of the last state change.
    pub since: Option<Timestamp>,
    /// The error, or the reason why the task is pending.
    pub error: String,
}

/// The phase of a task, for display.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    Begins,
    Runs,
    Ends,
    Failed,
}

impl Phase {
    /// A verb for descriptions: `starts`, `runs`, `ends`, `has failed`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Begins => "starts",
            Self::Runs => "runs",
            Self::Ends => "ends",
            Self::Failed => "has failed",
        }
    }
}

/// A service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ServiceRow {
    pub id: Id,
    pub name: String,
    /// The service's stack; empty if there is none.
    pub stack: String,
    /// `nginx:1.26`
    pub image: String,
    /// `replicated`, `global`, `replicated-job`, `global-job`
    pub mode: &'static str,
    pub running: usize,
    /// Running tasks with the current specification.
    pub updated: usize,
    /// The desired number of tasks; for global services and jobs, the number of existing ones.
    pub wanted: usize,
    /// Whether the service can be scaled.
    pub is_scaled: bool,
    /// `updating`, `paused` and the like; empty without an update.
    pub update: String,
    /// The managers' message about the update.
    pub message: String,
    /// `8080→80/tcp`
    pub ports: Vec<String>,
}

impl Picture {
    /// Builds the state from a manager's lists.
    pub fn of(nodes: &[Node], services: &[Service], tasks: &[Task]) -> Self {
        let mut all: Vec<&Service> = services.iter().collect();
        all.sort_by(|one, other| natural(&one.spec.name, &other.spec.name));
        let places: HashMap<&Id, usize> =
            all.iter().enumerate().map(|(place, service)| (&service.id, place)).collect();
        let mut rows: Vec<ServiceRow> = all.iter().map(|service| service_row(service)).collect();
        let mut by_node: BTreeMap<&str, Vec<TaskBox>> = BTreeMap::new();
        for task in tasks {
            let Some(&place) = places.get(&task.service_id) else { continue };
            let (service, row) = (all[place], &mut rows[place]);
            let is_wanted = is_wanted(service, task);
            let Some(phase) = task_phase(task, is_wanted) else { continue };
            let is_old = is_old(service, task);
            row.running += usize::from(phase == Phase::Runs);
            row.updated += usize::from(phase == Phase::Runs && !is_old);
            row.wanted += usize::from(!row.is_scaled && is_wanted);
            by_node.entry(task.node_id.as_str()).or_default().push(TaskBox {
                id: task.id.clone(),
                name: task_name(service, task),
                service: place,
                phase,
                state: task.status.state.clone(),
                is_old,
                image: without_digest(&task.spec.container_spec.image),
                since: task.status.timestamp,
                error: task.status.err.clone(),
            });
        }
        for own in by_node.values_mut() {
            own.sort_by(|one, other| natural(&one.name, &other.name).then(one.id.cmp(&other.id)));
        }
        let mut columns: Vec<NodeColumn> =
            nodes.iter().map(|node| node_column(node, &mut by_node)).collect();
        columns.sort_by(|one, other| natural(&one.name, &other.name).then(one.id.cmp(&other.id)));
        let waiting = by_node.remove("").unwrap_or_default();
        Self { nodes: columns, services: rows, waiting, managers: summarize_managers(nodes) }
    }

    /// Whether all services have their desired number of tasks, and no update is in progress.
    pub fn is_settled(&self) -> bool {
        let mut tasks = self.nodes.iter().flat_map(|node| &node.tasks).chain(&self.waiting);
        tasks.all(|task| task.phase == Phase::Runs)
            && self.services.iter().all(|row| row.update.is_empty() && row.running >= row.wanted)
    }
}

/// `web.3`, or `web` for a global service.
pub(crate) fn task_name(service: &Service, task: &Task) -> String {
    match task.slot {
        0 => service.spec.name.clone(),
        slot => format!("{}.{slot}", service.spec.name),
    }
}

/// Whether a task has an older specification than its service. Placement does not count, because a
/// change of placement only replaces tasks on unsuitable nodes.
pub(crate) fn is_old(service: &Service, task: &Task) -> bool {
    let new = &service.spec.task_template;
    task.spec.force_update != new.force_update || task.spec.container_spec != new.container_spec
}

/// Removes the digest: `nginx:1.26@sha256:…` becomes `nginx:1.26`.
pub(crate) fn without_digest(image: &str) -> String {
    image.split('@').next().unwrap_or(image).to_owned()
}

fn summarize_managers(nodes: &[Node]) -> Managers {
    let quorum = Quorum::of(nodes);
    let needed = if quorum.members == 0 { 0 } else { quorum::needed(quorum.members) };
    let Quorum { members, reachable } = quorum;
    Managers { members, reachable, needed, spare: quorum.spare() }
}

fn service_row(service: &Service) -> ServiceRow {
    let has_schedule = skep_service::schedule::is_scheduled(&service.spec);
    let (is_scaled, wanted) = match &service.spec.mode {
        Mode::Replicated { replicas } if !has_schedule => (true, replicas.unwrap_or(1)),
        _ => (false, 0),
    };
    let status = service.update_status.as_ref().filter(|_| !has_schedule);
    let update = match status.map(|status| &status.state) {
        None | Some(UpdateState::None | UpdateState::Completed) => String::new(),
        Some(state) => state.as_str().replace('_', " "),
    };
    let ports = service.ports().into_iter().map(|port| {
        format!("{}→{}/{}", port.published_port, port.target_port, port.protocol.as_str())
    });
    ServiceRow {
        id: service.id.clone(),
        name: service.spec.name.clone(),
        stack: service.spec.labels.get(NAMESPACE_LABEL).cloned().unwrap_or_default(),
        image: without_digest(&service.spec.task_template.container_spec.image),
        mode: service.spec.mode.as_str(),
        running: 0,
        updated: 0,
        wanted: usize::try_from(wanted).unwrap_or(usize::MAX),
        is_scaled,
        update,
        message: status.map(|status| status.message.clone()).unwrap_or_default(),
        ports: ports.collect(),
    }
}

fn node_column(node: &Node, tasks: &mut BTreeMap<&str, Vec<TaskBox>>) -> NodeColumn {
    let rank = match &node.manager {
        Some(manager) if manager.leader => Rank::Leader,
        Some(_) => Rank::Manager,
        None => Rank::Worker,
    };
    let platform = [&node.platform.os, &node.platform.architecture];
    let platform: Vec<&str> =
        platform.into_iter().map(String::as_str).filter(|text| !text.is_empty()).collect();
    NodeColumn {
        id: node.id.clone(),
        name: node.called().to_owned(),
        rank,
        is_heard: node.is_reachable_manager(),
        state: node.state.clone(),
        availability: node.availability.clone(),
        message: node.message.clone(),
        engine: node.engine_version.clone(),
        address: node.address.clone(),
        platform: platform.join("/"),
        cpu_millis: node.nano_cpus / 1_000_000,
        memory: node.memory,
        labels: node.labels.clone(),
        tasks: tasks.remove(node.id.as_str()).unwrap_or_default(),
    }
}

/// Whether a task should run. The desired state of a job's tasks is `complete`.
fn is_wanted(service: &Service, task: &Task) -> bool {
    let is_job = service.spec.mode.is_job();
    task.desired_state <= if is_job { TaskState::Complete } else { TaskState::Running }
}

/// The phase of a task; `None` for tasks that are not shown because they ended as intended.
fn task_phase(task: &Task, is_wanted: bool) -> Option<Phase> {
    match &task.status.state {
        TaskState::Running if is_wanted => Some(Phase::Runs),
        state if !state.is_over() => Some(if is_wanted { Phase::Begins } else { Phase::Ends }),
        // Show a failed task until it is replaced.
        TaskState::Failed | TaskState::Rejected if is_wanted => Some(Phase::Failed),
        _ => None,
    }
}

#[cfg(test)]
mod tests;

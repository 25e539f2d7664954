//! Evaluates a service's state from its tasks. A pure function.
//!
//! ```text
//!            update status of the engine
//!   none ──────────────► Stable, once everything runs: watched for a while longer
//!   updating ──────────► Going
//!   completed ─────────► Done, once everything runs: the engine has watched the update
//!   paused ────────────► Paused; Stable, once everything runs the current specification
//!   rollback_started ──► Going
//!   rollback_paused ───► Paused
//!   rollback_completed ► RolledBack, once everything runs
//! ```
//!
//! Tasks count as in the docker CLI (`cli/command/service/progress`), with two differences: a
//! global service does not need tasks on nodes that are down, and an update in progress has not
//! converged, however long its tasks have run.

use std::collections::{BTreeMap, HashMap};

use skep_api::{
    Id, Mode, Node, NodeState, RestartCondition, Service, Task, TaskState, UpdateOrder, UpdateState,
};

use super::constraint::is_eligible;
use crate::schedule::is_scheduled;

/// The slot of a task: a replica's number, or a node.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Slot {
    Replica(u64),
    Node(Id),
}

impl Slot {
    /// The slot of a task.
    #[doc(hidden)]
    pub fn of(service: &Service, task: &Task) -> Self {
        match service.spec.mode {
            Mode::Global {} | Mode::GlobalJob {} => Slot::Node(task.node_id.clone()),
            Mode::Replicated { .. } | Mode::ReplicatedJob { .. } => Slot::Replica(task.slot),
        }
    }
}

/// A service's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RolloutState {
    /// Changes are in progress.
    Going,
    /// All tasks run. The engine does not monitor them, so the caller must.
    Stable,
    /// All tasks run and were monitored by the engine, or the job is complete.
    Done,
    /// An update, or a rollback, was paused after a failure.
    Paused,
    /// The previous version runs again.
    RolledBack,
}

/// A service's state by slot.
#[derive(Debug, Clone)]
pub struct Picture<'a> {
    /// The relevant task of each slot.
    pub slots: BTreeMap<Slot, &'a Task>,
    /// The number of tasks that run the current specification on a responding node. Completed tasks count too if they are
    /// not restarted; only they count for a job.
    pub good: u64,
    pub wanted: u64,
    pub verdict: RolloutState,
}

impl Picture<'_> {
    /// Slots whose task has ended and is not replaced, because of the restart policy.
    #[doc(hidden)]
    pub fn exhausted<'s>(&'s self, service: &'s Service) -> impl Iterator<Item = &'s Task> {
        let over = |task: &&Task| {
            task.status.state.is_over()
                && task.desired_state > TaskState::Running
                && !has_ended_well(service, task)
        };
        self.slots.values().copied().filter(over)
    }

    /// Completed tasks of a server, which are not replaced. A service counts as a server if it has a port or a host name, or while
    /// other tasks of it run. Other services may have done their work, as a migration does.
    #[doc(hidden)]
    pub fn stopped_servers<'s>(&'s self, service: &'s Service) -> impl Iterator<Item = &'s Task> {
        let tasks = self.slots.values().copied();
        let is_server = !service.spec.mode.is_job()
            && (!service.ports().is_empty()
                || service.spec.labels.contains_key(super::site::PORT_LABEL)
                || tasks.clone().any(|task| task.status.state == TaskState::Running));
        tasks.filter(move |task| is_server && has_ended_well(service, task))
    }

    /// Unplaced tasks, if no other task is stopping that could free resources.
    #[doc(hidden)]
    pub fn without_a_node(&self) -> Vec<&Task> {
        let tasks = || self.slots.values().copied();
        let moves = |task: &Task| {
            let state = &task.status.state;
            *state < TaskState::Running && *state != TaskState::Pending
        };
        if tasks().any(moves) {
            return Vec::new();
        }
        tasks().filter(|task| is_refused(task)).collect()
    }

    /// Whether all remaining tasks wait for network addresses, which normally takes milliseconds.
    #[doc(hidden)]
    pub fn is_without_addresses(&self) -> bool {
        let mut waiting =
            self.slots.values().filter(|task| task.status.state < TaskState::Running).peekable();
        waiting.peek().is_some() && waiting.all(|task| task.status.state == TaskState::New)
    }
}

/// Whether the scheduler has found no node for a task.
pub fn is_refused(task: &Task) -> bool {
    task.status.state == TaskState::Pending && !task.status.err.is_empty()
}

/// The state of `service`. `tasks` are those of its current specification (`_up-to-date`) in any
/// state; `nodes` are all nodes.
pub fn judge<'a>(service: &Service, tasks: &'a [Task], nodes: &[Node]) -> Picture<'a> {
    // A scheduled job needs no task, and the result of a run says nothing of an update.
    if is_scheduled(&service.spec) {
        return Picture { slots: BTreeMap::new(), good: 0, wanted: 0, verdict: RolloutState::Done };
    }
    let state: HashMap<&Id, &NodeState> =
        nodes.iter().map(|node| (&node.id, &node.state)).collect();
    let is_there = |task: &Task| {
        task.node_id.as_str().is_empty()
            || state
                .get(&task.node_id)
                .is_some_and(|state| !matches!(state, NodeState::Down | NodeState::Disconnected))
    };
    // A new leader does not know the state of nodes that have not contacted it yet.
    let is_heard =
        |task: &Task| state.get(&task.node_id).is_none_or(|state| **state != NodeState::Unknown);
    // A drained node keeps the record of a global service's last task, in any final state.
    let is_left_behind = |task: &Task| {
        matches!(service.spec.mode, Mode::Global {})
            && task.desired_state > TaskState::Running
            && task.status.state.is_over()
            && nodes.iter().any(|node| node.id == task.node_id && !is_eligible(service, node))
    };
    // A migration stays done when its node is lost.
    let is_done = |task: &Task| {
        let condition = &service.spec.task_template.restart_policy.condition;
        let runs_once = match service.spec.mode {
            Mode::Replicated { .. } => *condition == RestartCondition::None,
            Mode::ReplicatedJob { .. } => true,
            Mode::Global {} | Mode::GlobalJob {} => false,
        };
        runs_once && task.status.state == TaskState::Complete
    };
    let iteration = service.job_status.as_ref().map(|job| job.job_iteration);
    let counts = |task: &&Task| {
        (is_there(task) || is_done(task))
            && !is_left_behind(task)
            && task.desired_state < TaskState::Remove
            && task.status.state < TaskState::Remove
            && (iteration.is_none() || task.job_iteration == iteration)
    };
    let mut slots: BTreeMap<Slot, &Task> = BTreeMap::new();
    for task in tasks.iter().filter(counts) {
        // Of several tasks, use the one with the highest desired state, then the one with the least
        // progress.
        let rank = |task: &'a Task| (&task.desired_state, &task.status.state);
        slots
            .entry(Slot::of(service, task))
            .and_modify(|known| {
                if rank(task) < rank(known) {
                    *known = task;
                }
            })
            .or_insert(task);
    }
    if service.spec.mode.is_job() {
        // Any successful task completes a job's slot.
        for task in tasks.iter().filter(counts) {
            if task.status.state == TaskState::Complete {
                slots.insert(Slot::of(service, task), task);
            }
        }
    }
    let good = |task: &&&Task| is_good(service, task) && is_heard(task);
    let good = slots.values().filter(good).count();
    let good = u64::try_from(good).unwrap_or(u64::MAX);
    let wanted = desired_count(service, &slots, nodes);
    // A global service without tasks has converged if no node is eligible.
    let nowhere = wanted == 0 && is_for_no_node(service, nodes);
    let may_be_none = nowhere || matches!(service.spec.mode, Mode::Replicated { .. });
    let whole = good == wanted && (wanted > 0 || may_be_none);
    let none = UpdateState::None;
    let update = service.update_status.as_ref().map_or(&none, |status| &status.state);
    let verdict = if service.spec.mode.is_job() {
        if whole { RolloutState::Done } else { RolloutState::Going }
    } else {
        match update {
            // The cause is gone, and no task is left to update. One that has started first may still have its predecessor.
            UpdateState::Paused if whole && !starts_first(service) => RolloutState::Stable,
            UpdateState::Paused | UpdateState::RollbackPaused => RolloutState::Paused,
            UpdateState::Updating | UpdateState::RollbackStarted => RolloutState::Going,
            _ if !whole => RolloutState::Going,
            // Nothing needs to be monitored.
            _ if nowhere => RolloutState::Done,
            UpdateState::Completed => RolloutState::Done,
            UpdateState::RollbackCompleted => RolloutState::RolledBack,
            UpdateState::None | UpdateState::Other(_) => RolloutState::Stable,
        }
    };
    Picture { slots, good, wanted, verdict }
}

fn starts_first(service: &Service) -> bool {
    service.spec.update_config.as_ref().is_some_and(|one| one.order == UpdateOrder::StartFirst)
}

fn is_good(service: &Service, task: &Task) -> bool {
    let runs = task.status.state == TaskState::Running && task.desired_state <= TaskState::Running;
    has_ended_well(service, task) || (runs && !service.spec.mode.is_job())
}

/// Whether a task has completed and is not replaced.
pub fn has_ended_well(service: &Service, task: &Task) -> bool {
    let condition = &service.spec.task_template.restart_policy.condition;
    let may_end = service.spec.mode.is_job() || *condition != RestartCondition::Any;
    may_end && task.status.state == TaskState::Complete
}

/// Whether a service is global, and no node is eligible.
pub fn is_for_no_node(service: &Service, nodes: &[Node]) -> bool {
    let is_global = service.spec.mode.is_global();
    is_global && !nodes.iter().any(|node| is_eligible(service, node))
}

fn desired_count(service: &Service, slots: &BTreeMap<Slot, &Task>, nodes: &[Node]) -> u64 {
    match service.spec.mode {
        Mode::Replicated { replicas } => replicas.unwrap_or(1),
        Mode::ReplicatedJob { total_completions, max_concurrent } => {
            total_completions.or(max_concurrent).unwrap_or(1)
        }
        // Tasks for all nodes are created at once; before that, the eligible nodes count.
        Mode::Global {} | Mode::GlobalJob {} => {
            // A node that was drained keeps the record of its last task.
            let live = |task: &&&Task| {
                task.desired_state <= TaskState::Running || task.status.state != TaskState::Shutdown
            };
            let there = slots.values().filter(live).count();
            let eligible = || nodes.iter().filter(|node| is_eligible(service, node)).count();
            u64::try_from(if slots.is_empty() { eligible() } else { there }).unwrap_or(u64::MAX)
        }
    }
}

#[cfg(test)]
mod tests;

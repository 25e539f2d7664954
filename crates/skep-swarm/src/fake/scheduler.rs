//! The tasks of simulated swarms, which are spread over the active nodes that their placement allows.
//!
//! A task ends with its engine, or when its node is drained or no longer allowed. The leader replaces it once it knows,
//! and never moves a task that runs.

use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::{FakeSwarms, Node, State, services::Workload, task::Task};

/// Time until the replacement of a failed task starts: the delay of the default restart policy.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// Time until a task runs on its node.
const START_TIME: Duration = Duration::from_secs(2);

fn placement_of(service: &Value) -> &Value {
    &service["Spec"]["TaskTemplate"]["Placement"]
}

fn count_replicas(service: &Value) -> u64 {
    service["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64().unwrap_or(1)
}

fn starts_first(service: &Value) -> bool {
    service["Spec"]["UpdateConfig"]["Order"] == "start-first"
}

/// Whether a node satisfies the constraints of a service, which name its ID or a label.
fn is_allowed(node: &Node, service: &Value) -> bool {
    let constraints = placement_of(service)["Constraints"].as_array().into_iter().flatten();
    constraints.filter_map(Value::as_str).all(|constraint| {
        let has = |(key, value): (&str, &str)| match key.strip_prefix("node.labels.") {
            Some(label) => node.spec["Labels"][label] == value,
            None => key == "node.id" && node.id == value,
        };
        constraint.split_once("==").is_some_and(has)
            || constraint.split_once("!=").is_some_and(|pair| !has(pair))
    })
}

impl FakeSwarms {
    /// Lets the containers of all tasks on a machine fail.
    pub fn crash_tasks(&self, host: &str) {
        let mut state = self.lock();
        state.settle();
        state.end_tasks(host);
        state.settle();
    }
}

impl State {
    /// Ends the tasks of an engine that stops.
    pub(super) fn end_tasks(&mut self, host: &str) {
        for cluster in &mut self.swarms {
            for node in cluster.nodes.iter().filter(|node| node.host == host) {
                let own = cluster.workload.tasks.iter_mut().filter(|task| task.is_on(node));
                own.for_each(|task| task.has_ended = true);
            }
        }
    }

    /// Does the work of a swarm's leader: replaces tasks, assigns them to nodes, and notes that they run.
    pub(super) fn schedule(&mut self, place: usize, now: Instant) {
        let mut workload = std::mem::take(&mut self.swarms[place].workload);
        let nodes = &self.swarms[place].nodes;
        let services = std::mem::take(workload.list_mut("services"));
        for task in
            workload.tasks.iter_mut().filter(|task| task.state == "stopping" && now >= task.due)
        {
            task.state = "shutdown";
        }
        // The tasks of a removed service or slot are listed until they have stopped.
        let has_slot = |task: &Task| {
            services.iter().any(|one| task.is_of(one) && task.slot <= count_replicas(one))
        };
        workload
            .tasks
            .iter_mut()
            .filter(|task| task.is_desired() && !has_slot(task))
            .for_each(|task| task.stop(now));
        workload.tasks.retain(|task| task.state == "stopping" || has_slot(task));
        for service in &services {
            let own = workload.tasks.iter_mut().filter(|task| task.is_of(service));
            let mut own: Vec<_> = own.filter(|task| task.is_desired()).collect();
            for task in own.iter_mut().filter(|task| task.node.is_some()) {
                task.state = match nodes.iter().find(|node| task.is_on(node)) {
                    None => "shutdown",
                    Some(node) if self.is_down(node) || !is_allowed(node, service) => "shutdown",
                    Some(node) if node.spec["Availability"] == "drain" => "shutdown",
                    Some(node) if !self.runs(node) => task.state,
                    Some(_) if task.has_ended || now >= task.due && task.crashes() => "failed",
                    Some(_) if now >= task.due => "running",
                    Some(_) if now + START_TIME >= task.due => "starting",
                    Some(_) => task.state,
                };
                task.has_run |= task.state == "running";
            }
            // An update replaces one task at a time.
            own.retain(|task| task.is_desired());
            let current = own.iter().filter(|task| !task.is_outdated(service));
            let replaced = Vec::from_iter(current.map(|task| task.slot));
            let is_due = |task: &&mut Task| {
                task.is_outdated(service)
                    && (!starts_first(service) || replaced.contains(&task.slot))
            };
            if own.iter().all(|task| task.state == "running")
                && let Some(task) = own.into_iter().find(is_due)
            {
                task.stop(now);
            }
            workload.fill_slots(service, now);
            self.assign_tasks(nodes, &mut workload.tasks, service, now);
        }
        *workload.list_mut("services") = services;
        self.swarms[place].workload = workload;
    }

    fn assign_tasks(&self, nodes: &[Node], tasks: &mut [Task], service: &Value, now: Instant) {
        let most = placement_of(service)["MaxReplicas"].as_u64().filter(|most| *most > 0);
        for at in 0..tasks.len() {
            if tasks[at].node.is_some() || !tasks[at].is_of(service) {
                continue;
            }
            let load = |node: &&Node| {
                let own = tasks.iter().filter(|other| other.is_desired() && other.is_on(node));
                (own.clone().filter(|other| other.is_of(service)).count(), own.count())
            };
            let is_eligible = |node: &&Node| {
                self.runs(node)
                    && node.spec["Availability"] == "active"
                    && is_allowed(node, service)
                    && most.is_none_or(|most| (load(node).0 as u64) < most)
            };
            if let Some(node) = nodes.iter().filter(is_eligible).min_by_key(load) {
                let task = &mut tasks[at];
                task.state = if task.due > now + START_TIME { "ready" } else { "starting" };
                (task.node, task.service) = (Some(node.id.clone()), service.clone());
                task.due = task.due.max(now + START_TIME);
            }
        }
    }
}

impl Workload {
    /// Creates a task for each slot that needs one. Each slot keeps one former task.
    fn fill_slots(&mut self, service: &Value, now: Instant) {
        let spec = &service["Spec"];
        let delay = spec["TaskTemplate"]["RestartPolicy"]["Delay"].as_u64();
        let delay = delay.map_or(RESTART_DELAY, Duration::from_nanos);
        for slot in 1..=count_replicas(service) {
            let is_own = |task: &Task| task.slot == slot && task.is_of(service);
            let last = self.tasks.iter().rfind(|task| is_own(task));
            let is_taken = |task: &Task| match starts_first(service) {
                true => {
                    task.is_desired() && !(task.state == "running" && task.is_outdated(service))
                }
                false => task.is_desired(),
            };
            if self.tasks.iter().any(|task| is_own(task) && is_taken(task)) {
                continue;
            }
            let has_failed = last.is_some_and(|task| task.state == "failed");
            let restarts = spec["TaskTemplate"]["RestartPolicy"]["Condition"] != "none";
            if has_failed && !restarts && last.is_some_and(|task| !task.is_outdated(service)) {
                continue;
            }
            // With stop-first, the new task exists at once, but starts after the old one has stopped.
            let stopping =
                self.tasks.iter().filter(|task| is_own(task) && task.state == "stopping");
            let free = stopping.map(|task| task.due).max().filter(|_| !starts_first(service));
            let due =
                free.unwrap_or(now) + START_TIME + if has_failed { delay } else { Duration::ZERO };
            if self.tasks.iter().filter(|task| is_own(task)).count() > 1 {
                let oldest = self
                    .tasks
                    .iter()
                    .position(|task| is_own(task) && !task.is_desired() && !task.is_running());
                oldest.map(|at| self.tasks.remove(at));
            }
            let id = self.issue('t');
            self.tasks.push(Task {
                id,
                service: service.clone(),
                slot,
                node: None,
                state: "pending",
                due,
                has_run: false,
                has_ended: false,
            });
        }
    }

    /// Lets an earlier state know that only the containers of a `later` one can still run.
    pub(super) fn follow(&mut self, later: &Self) {
        self.issued = self.issued.max(later.issued);
        for task in &mut self.tasks {
            let runs = later.tasks.iter().any(|other| other.id == task.id && other.is_running());
            task.has_ended |= task.node.is_some() && !runs;
        }
    }
}

//! Progress of a converging service: a step for the service, and one per slot if there are few.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use skep_model::{Events, Span};
use skep_node::judge::rollout::has_ended_well;
use tokio::time::Instant;

use super::{Picture, SHOWN, Shortfall, Slot, findings::Findings};
use crate::{
    api::{Id, Mode, Node, Service, Task, TaskState, UpdateState},
    cause::task_name,
};

/// The running steps.
pub(super) struct ServiceProgress {
    events: Events,
    name: String,
    whole: Span,
    said: String,
    lines: HashMap<Slot, SlotLine>,
    verify: Option<(Span, u64)>,
    old: BTreeMap<Slot, Task>,
    old_at: Option<Instant>,
    /// Tasks that were seen running. Only for these, the end is shown.
    alive: HashSet<Id>,
    is_small: bool,
}

struct SlotLine {
    span: Option<Span>,
    task: Id,
    said: String,
}

impl ServiceProgress {
    pub(super) fn new(events: &Events, service: &Service) -> Self {
        let name = service.spec.name.clone();
        Self {
            events: events.clone(),
            whole: events.step("", format!("waiting for service {name}")),
            name,
            said: String::new(),
            lines: HashMap::new(),
            verify: None,
            old: BTreeMap::new(),
            old_at: None,
            alive: HashSet::new(),
            is_small: is_small(service, 0),
        }
    }

    pub(super) fn set_detail(&self, text: &str) {
        self.whole.progress(text);
    }

    /// Whether replaced tasks are displayed and their data is out of date.
    pub(super) fn wants_old_tasks(&self, age: Duration) -> bool {
        self.is_small && self.old_at.is_none_or(|at| at.elapsed() >= age)
    }

    /// Updates the steps from all tasks of the service; `new` are those of the current
    /// specification.
    pub(super) fn old_tasks(&mut self, all: Vec<Task>, new: &[Task]) {
        self.old_at = Some(Instant::now());
        let new: HashSet<&Id> = new.iter().map(|task| &task.id).collect();
        self.alive.extend(
            all.iter().filter(|task| !task.status.state.is_over()).map(|task| task.id.clone()),
        );
        self.old.clear();
        for task in all.into_iter().filter(|task| !new.contains(&task.id)) {
            let slot = if task.slot == 0 {
                Slot::Node(task.node_id.clone())
            } else {
                Slot::Replica(task.slot)
            };
            let newer = |known: &Task| known.created_at < task.created_at;
            if self.alive.contains(&task.id) && self.old.get(&slot).is_none_or(newer) {
                self.old.insert(slot, task);
            }
        }
    }

    /// Shows the service's state.
    pub(super) fn picture(
        &mut self,
        service: &Service,
        picture: &Picture<'_>,
        nodes: &[Node],
        findings: &Findings,
    ) {
        let said = format_summary(service, picture);
        if said != self.said {
            self.whole.progress_of(said.clone(), picture.good, picture.wanted);
            self.said = said;
        }
        self.is_small = is_small(service, picture.slots.len());
        if !self.is_small {
            return;
        }
        for (slot, task) in &picture.slots {
            let old = self.old.get(slot).filter(|old| old.id != task.id);
            let detail = task_detail(task, old, nodes, findings);
            let good =
                if service.spec.mode.is_job() { TaskState::Complete } else { TaskState::Running };
            let name = || task_label(service, task, nodes);
            let line = self.lines.entry(slot.clone()).or_insert_with(|| SlotLine {
                span: Some(self.events.step(name(), "starting")),
                task: task.id.clone(),
                said: String::new(),
            });
            if line.task != task.id || (line.span.is_none() && task.status.state < good) {
                // A new attempt: end the step of the previous one on its node.
                if line.span.is_none() {
                    line.span = Some(self.events.step(name(), "starting again"));
                }
                line.task = task.id.clone();
            }
            if let Some(span) = &line.span
                && line.said != detail
            {
                span.progress(detail.clone());
            }
            line.said = detail;
            if task.status.state == good || has_ended_well(service, task) {
                if let Some(span) = line.span.take() {
                    span.done();
                }
            } else if task.status.state.is_over()
                && let Some(span) = line.span.take()
            {
                span.failed(line.said.as_str());
            }
        }
    }

    /// Shows the remaining time for monitoring.
    pub(super) fn verifying(&mut self, left: Duration) {
        let seconds = left.as_secs() + 1;
        let (span, said) = self.verify.get_or_insert_with(|| {
            (self.events.step(&self.name, "verifying that the tasks are stable"), 0)
        });
        if *said != seconds {
            *said = seconds;
            span.progress(format!("{seconds} s more"));
        }
    }

    pub(super) fn end(mut self, outcome: Result<(), &Shortfall>) {
        for line in self.lines.values_mut() {
            line.span = None;
        }
        if let Some((span, _)) = self.verify.take()
            && outcome.is_ok()
        {
            span.done();
        }
        let Self { name, whole, .. } = self;
        match outcome {
            Ok(()) => {
                whole.progress(format!("service {name} has converged"));
                whole.done();
            }
            Err(short) => whole.failed(short.to_string()),
        }
    }
}

/// `2 out of 3 tasks: 1 preparing`.
fn format_summary(service: &Service, picture: &Picture<'_>) -> String {
    let back =
        service.update_status.as_ref().is_some_and(|u| u.state == UpdateState::RollbackStarted);
    let mut states: BTreeMap<&TaskState, usize> = BTreeMap::new();
    for task in picture.slots.values() {
        *states.entry(&task.status.state).or_default() += 1;
    }
    let done = if service.spec.mode.is_job() { TaskState::Complete } else { TaskState::Running };
    states.remove(&done);
    let others: Vec<String> =
        states.iter().map(|(state, count)| format!("{count} {}", state.as_str())).collect();
    format!(
        "{}{} out of {} tasks{}{}",
        if back { "rolling back: " } else { "" },
        picture.good,
        picture.wanted,
        if others.is_empty() { "" } else { "; " },
        others.join(", ")
    )
}

fn name_of<'a>(nodes: &'a [Node], id: &'a Id) -> &'a str {
    let node = nodes.iter().find(|node| node.id == *id);
    node.map_or(id.short(), |node| node.hostname.as_str())
}

/// `web.3`; for a service with a task on each node, `web@worker1`.
fn task_label(service: &Service, task: &Task, nodes: &[Node]) -> String {
    match service.spec.mode {
        Mode::Global {} | Mode::GlobalJob {} => {
            format!("{}@{}", service.spec.name, name_of(nodes, &task.node_id))
        }
        _ => task_name(service, task),
    }
}

/// `preparing on worker2 (old task running on worker3)`.
fn task_detail(task: &Task, old: Option<&Task>, nodes: &[Node], findings: &Findings) -> String {
    let mut text = task.status.state.as_str().to_owned();
    if !task.node_id.as_str().is_empty() {
        text += &format!(" on {}", name_of(nodes, &task.node_id));
    }
    if !task.status.err.is_empty() {
        text += &format!(": {}", task.status.err);
    }
    if let Some(finding) = findings.describe(&task.id) {
        text += &format!(": {finding}");
    }
    // A task that never had a node is not in the way.
    if let Some(old) = old.filter(|old| !old.node_id.as_str().is_empty()) {
        let does = match &old.status.state {
            TaskState::Running if old.desired_state > TaskState::Running => "stopping",
            TaskState::Shutdown => "shut down",
            state => state.as_str(),
        };
        text += &format!(" (old task {does} on {})", name_of(nodes, &old.node_id));
    }
    text
}

/// Whether each slot has its own progress step.
fn is_small(service: &Service, slots: usize) -> bool {
    let wanted = match service.spec.mode {
        Mode::Replicated { replicas } => replicas.unwrap_or(1),
        Mode::ReplicatedJob { total_completions, .. } => total_completions.unwrap_or(1),
        Mode::Global {} | Mode::GlobalJob {} => 0,
    };
    slots <= SHOWN && wanted <= 20
}

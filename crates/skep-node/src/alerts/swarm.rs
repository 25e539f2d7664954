//! Judges what a manager knows: nodes, services and jobs.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use skep_api::{
    Availability, Mode, NAMESPACE_LABEL, Node, NodeState, Service, Task, TaskState, UpdateState,
};

use super::finding::{Finding, Kind};
use crate::{
    RUN_LABEL,
    backup::BACKUP_JOB,
    explain_task_error,
    judge::{
        constraint::is_eligible,
        crash::find_crash_loop,
        job::{JobOutcome, find_last_due},
        limits::format_span,
        rollout::{Picture, RolloutState, Slot, is_refused, judge},
        site::Site,
    },
    schedule::{COPY, HOLD_LABEL, RESTORING, is_scheduled},
};

/// After a change of a service, its tasks get this long to pull their image and to start, unless one of them fails.
const DEPLOYMENT_GRACE: SignedDuration = SignedDuration::from_mins(15);

/// A run that lasts longer, and makes the scheduler skip the next one, counts as stuck.
const MAX_RUN: SignedDuration = SignedDuration::from_hours(24);

/// What all watchers need to know of the swarm. They remember it while the managers do not answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// A copy of a swarm has the receivers of its original, and must not use them.
    pub is_copy: bool,
    pub managers: BTreeSet<String>,
    /// The nodes that have a watcher, unless they are down.
    pub watched: BTreeSet<String>,
    /// The stack of each service.
    pub stacks: BTreeMap<String, String>,
    /// The services that a deployment or a restore is changing, whose health is therefore unknown.
    pub changing: BTreeSet<String>,
    pub sites: Vec<Site>,
}

/// The judgment of a swarm. Services are added one by one, so that the tasks of only a few are in memory.
#[derive(Debug)]
pub struct SwarmView<'n> {
    nodes: &'n [Node],
    now: Timestamp,
    pub layout: Layout,
    pub findings: Vec<Finding>,
}

impl<'n> SwarmView<'n> {
    /// Judges the nodes.
    pub fn of_nodes(nodes: &'n [Node], has_copy_mark: bool, now: Timestamp) -> Self {
        let list = |is_meant: fn(&&Node) -> bool| {
            nodes.iter().filter(is_meant).map(|node| node.called().into()).collect()
        };
        let layout = Layout {
            is_copy: has_copy_mark || list_holds(nodes).any(|hold| hold == COPY),
            managers: list(|node| node.manager.is_some()),
            watched: list(|node| node.availability != Availability::Drain),
            ..Layout::default()
        };
        Self { nodes, now, layout, findings: nodes.iter().filter_map(judge_node).collect() }
    }

    /// Judges a service. `tasks` are all of a scheduled job, and otherwise those of the current specification.
    pub fn add_service(&mut self, service: &Service, tasks: &[Task]) {
        let name = &service.spec.name;
        // The command that has started a temporary service reports its failure.
        if service.spec.labels.contains_key(RUN_LABEL) {
            return;
        }
        let stack = service.spec.labels.get(NAMESPACE_LABEL).cloned().unwrap_or_default();
        self.layout.stacks.insert(name.clone(), stack);
        let picture = judge(service, tasks, self.nodes);
        let wants_tasks = match service.spec.mode {
            Mode::Global {} => self.nodes.iter().any(|node| is_eligible(service, node)),
            _ => picture.wanted > 0 && !service.spec.mode.is_job(),
        };
        self.layout.sites.extend(Site::of_service(service).filter(|_| wants_tasks));
        if list_holds(self.nodes).any(|hold| hold.starts_with(RESTORING))
            || self.is_deploying(service, &picture, tasks)
        {
            self.layout.changing.insert(name.clone());
        } else if is_scheduled(&service.spec) {
            self.findings.extend(self.judge_job(service, tasks));
        } else {
            self.findings.extend(self.judge_service(service, &picture, tasks));
        }
    }

    fn is_deploying(&self, service: &Service, picture: &Picture<'_>, tasks: &[Task]) -> bool {
        let Some(changed) = service.updated_at else { return false };
        let is_failing =
            |task: &Task| has_failed(task) && task.created_at >= Some(changed) || is_refused(task);
        picture.verdict == RolloutState::Going
            && self.now.duration_since(changed) < DEPLOYMENT_GRACE
            && !tasks.iter().any(is_failing)
    }

    fn judge_service(
        &self,
        service: &Service,
        picture: &Picture<'_>,
        tasks: &[Task],
    ) -> Option<Finding> {
        let name = &service.spec.name;
        let describe = |kind, text: String, task: Option<&Task>| {
            let node = task.and_then(|task| self.nodes.iter().find(|node| node.id == task.node_id));
            let reason = task
                .map(|task| explain_task_error(&task.status.err))
                .filter(|reason| !reason.is_empty());
            let text = reason.map_or_else(|| text.clone(), |reason| format!("{text}: {reason}"));
            Some(Finding {
                node: node.map_or("", Node::called).into(),
                ..Finding::new(kind, name, text)
            })
        };
        if let Some(task) = find_crash_loop(service, tasks, self.now) {
            return describe(Kind::CrashLoop, format!("{name} is in a crash loop"), Some(task));
        }
        let last_failed =
            tasks.iter().filter(|task| has_failed(task)).max_by_key(|task| task.created_at);
        if picture.verdict == RolloutState::Paused {
            return describe(
                Kind::PausedUpdate,
                format!("the update of {name} is paused"),
                last_failed,
            );
        }
        let mut present = picture.slots.values().copied();
        if service.spec.mode.is_job() {
            // Swarm's own jobs lack their completions for as long as they run.
            let has_ended =
                present.clone().all(|task| task.status.state.is_over() || is_refused(task));
            let failed =
                present.find(|task| has_failed(task) || is_refused(task)).filter(|_| has_ended)?;
            return describe(Kind::Job, format!("the job {name} has failed"), Some(failed));
        }
        let stopped = picture.stopped_servers(service).count();
        let resting = present.clone().filter(|task| is_resting(service, task, tasks)).count();
        let good = (picture.good + resting as u64).saturating_sub(stopped as u64);
        // During an update, the old tasks are not among `tasks`, and still run.
        let is_progressing = |task: &Task| {
            task.created_at.is_some_and(|time| self.now.duration_since(time) < DEPLOYMENT_GRACE)
        };
        let is_updating = service
            .update_status
            .as_ref()
            .is_some_and(|update| update.state == UpdateState::Updating)
            && present.clone().all(|task| !has_failed(task) && !is_refused(task))
            && present.clone().any(is_progressing);
        if good >= picture.wanted || is_updating {
            return None;
        }
        let text = format!("{name} runs {good} of {} tasks", picture.wanted);
        let cause = present
            .find(|task| task.status.state != TaskState::Running && !task.status.err.is_empty());
        describe(Kind::LackingTasks, text, cause.or(last_failed))
    }

    fn judge_job(&self, job: &Service, tasks: &[Task]) -> Option<Finding> {
        let name = &job.spec.name;
        let subject =
            if name == BACKUP_JOB { "the backup".into() } else { format!("the job {name}") };
        let format = |time: Timestamp| time.strftime("%F %R UTC").to_string();
        let is_held = list_holds(self.nodes).next().is_some();
        let text = match JobOutcome::of_job(job, tasks, self.nodes, self.now) {
            JobOutcome::Failed(time, reason) => {
                format!("{subject} of {} has failed: {reason}", format(time))
            }
            JobOutcome::Missed(time) if !is_held => {
                format!("{subject} was due at {}, and has not run", format(time))
            }
            JobOutcome::Running(time)
                if self.now.duration_since(time) > MAX_RUN
                    && find_last_due(job, self.now) > Some(time) =>
            {
                format!(
                    "{subject} has been running for {}",
                    format_span(self.now.duration_since(time).as_secs())
                )
            }
            _ => return None,
        };
        let is_stranded = |task: &Task| {
            let mut down = self.nodes.iter().filter(|node| node.state == NodeState::Down);
            down.any(|node| {
                is_refused(task) || node.id == task.node_id && !task.status.state.is_over()
            })
        };
        let last = tasks.iter().max_by_key(|task| task.created_at);
        let kind = if last.is_some_and(is_stranded) { Kind::StrandedJob } else { Kind::Job };
        Some(Finding::new(kind, name, text))
    }
}

fn list_holds(nodes: &[Node]) -> impl Iterator<Item = &String> {
    nodes.iter().filter_map(|node| node.labels.get(HOLD_LABEL))
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

/// Returns whether a task waits for its restart delay after a success. Some services use that delay as a schedule.
fn is_resting(service: &Service, task: &Task, tasks: &[Task]) -> bool {
    let earlier = tasks
        .iter()
        .filter(|one| one.id != task.id && Slot::of(service, one) == Slot::of(service, task));
    task.desired_state == TaskState::Ready
        && earlier
            .max_by_key(|one| one.created_at)
            .is_some_and(|last| last.status.state == TaskState::Complete)
}

fn judge_node(node: &Node) -> Option<Finding> {
    let name = node.called();
    let is_manager = node.manager.is_some();
    let text = match node.state {
        // Its user has prepared the swarm for the absence of a drained worker.
        _ if node.availability == Availability::Drain && !is_manager => return None,
        NodeState::Ready if !is_manager || node.is_reachable_manager() => return None,
        NodeState::Ready => format!("the other managers cannot reach node {name}"),
        _ => format!("node {name} is down"),
    };
    Some(Finding::new(Kind::NodeDown, name, text))
}

//! Draining nodes: obstacles, and waiting until their tasks have moved.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use jiff::Timestamp;
use skep_context::{Context, pause, scaled};
use skep_model::{Events, Span};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Availability, Id, Node, NodeState, Service, Task, TaskState},
    cause::{Cause, most_informative_task, task_name},
    converge::{OUTAGE_TIMEOUT, SHOWN, SilentNodes, WatchState, judge, may_pass},
    error::ServiceError,
    find::hostname_of,
    placement::{Obstacle, Site, evaluate_nodes},
};

/// Interval between polls if responses are fast.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// Maximum age of the cached nodes and services.
const MAX_CACHE_AGE: Duration = Duration::from_secs(1);

/// The effects of draining nodes on services.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrainPlan {
    /// Services with all running tasks on these nodes, which a drain interrupts, and the number of
    /// these tasks.
    pub interrupted: Vec<(String, usize)>,
    /// Services with tasks that no other node can take.
    pub unplaceable: Vec<Unplaceable>,
}

/// A service with tasks that no other node can take.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unplaceable {
    pub service: String,
    pub tasks: usize,
    /// The obstacles of each node.
    pub sites: Vec<Site>,
}

/// The state of services before the drain.
#[derive(Debug, Clone)]
pub struct DrainBaseline {
    targets: Vec<Id>,
    /// Each service with tasks on these nodes, and the number of its healthy tasks.
    services: BTreeMap<Id, u64>,
    /// The creation time of the newest task.
    since: Option<Timestamp>,
}

impl DrainBaseline {
    /// Lets the tasks of a service stop without a replacement.
    pub fn allow_to_stop(&mut self, service: &Id) {
        self.services.entry(service.clone()).and_modify(|tasks| *tasks = 0);
    }
}

/// The result of a drain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrainOutcome {
    /// All tasks have left the node, and every service has as many running tasks as before.
    Drained,
    NotDrained(Vec<Stuck>),
}

/// Something that blocks a drain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stuck {
    Stays {
        task: String,
        node: String,
    },
    Service {
        name: String,
        /// The number of healthy tasks.
        good: u64,
        wanted: u64,
        cause: Option<Box<Cause>>,
    },
}

impl std::fmt::Display for Stuck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Stuck::Stays { task, node } => write!(f, "task {task} still runs on {node}"),
            Stuck::Service { name, good, wanted, cause } => {
                write!(f, "service {name}: {good} out of {wanted} tasks run")?;
                cause.iter().try_for_each(|cause| write!(f, "\n{cause}"))
            }
        }
    }
}

/// Calculates the effects of draining `targets`. Simulates the placement of each task, on the node
/// with the fewest tasks of its service.
pub(crate) fn plan_drain(
    targets: &[Id],
    services: &[Service],
    nodes: &[Node],
    tasks: &[Task],
) -> DrainPlan {
    let live: Vec<&Task> = tasks.iter().filter(|task| is_live(task)).collect();
    let mut nodes = nodes.to_vec();
    for node in nodes.iter_mut().filter(|node| targets.contains(&node.id)) {
        node.availability = Availability::Drain;
    }
    let mut placed: Vec<Task> = live
        .iter()
        .filter(|task| !targets.contains(&task.node_id))
        .map(|&task| task.clone())
        .collect();
    let mut plan = DrainPlan::default();
    for service in services.iter().filter(|service| !service.spec.mode.is_global()) {
        let own = |task: &&&Task| task.service_id == service.id;
        let leaving: Vec<&Task> = live
            .iter()
            .filter(own)
            .filter(|task| targets.contains(&task.node_id))
            .copied()
            .collect();
        if leaving.is_empty() {
            continue;
        }
        if live.iter().filter(own).count() == leaving.len() && !service.spec.mode.is_job() {
            plan.interrupted.push((service.spec.name.clone(), leaving.len()));
        }
        let mut unplaceable = 0;
        for task in leaving {
            let sites = evaluate_nodes(service, &nodes, &placed);
            let free = sites.iter().filter(|site| site.obstacles.is_empty());
            let own_on = |site: &&Site| {
                placed
                    .iter()
                    .filter(|t| t.node_id == site.node && t.service_id == service.id)
                    .count()
            };
            match free.min_by_key(own_on) {
                Some(site) => placed.push(Task { node_id: site.node.clone(), ..task.clone() }),
                None => unplaceable += 1,
            }
        }
        if unplaceable > 0 {
            let mut sites = evaluate_nodes(service, &nodes, &placed);
            // A drained node accepts no tasks on purpose, so this is not an obstacle.
            let drained = |site: &Site| {
                site.obstacles.iter().any(|one| matches!(one, Obstacle::Unavailable { .. }))
                    && targets.contains(&site.node)
            };
            sites.retain(|site| !drained(site));
            let service = service.spec.name.clone();
            plan.unplaceable.push(Unplaceable { service, tasks: unplaceable, sites });
        }
    }
    plan
}

fn is_live(task: &Task) -> bool {
    task.desired_state <= TaskState::Running
        && (TaskState::Assigned..=TaskState::Running).contains(&task.status.state)
}

impl Services {
    /// The effects of draining nodes, and the state needed to watch the drain. Changes nothing.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn before_drain(
        &self,
        targets: &[Id],
        cancel: &CancellationToken,
    ) -> Result<(DrainPlan, DrainBaseline), ServiceError> {
        let nodes = self.nodes(cancel).await?;
        let all = self.list(cancel).await?;
        let tasks = self.tasks(&[], cancel).await?;
        let mut before = DrainBaseline {
            targets: targets.to_vec(),
            services: BTreeMap::new(),
            since: tasks.iter().filter_map(|task| task.created_at).max(),
        };
        let there = |task: &&Task| targets.contains(&task.node_id) && !task.status.state.is_over();
        for task in tasks.iter().filter(there) {
            let Some(service) = all.iter().find(|service| service.id == task.service_id) else {
                continue;
            };
            before.services.entry(service.id.clone()).or_insert_with(|| {
                let own: Vec<Task> =
                    tasks.iter().filter(|task| task.service_id == service.id).cloned().collect();
                judge(service, &own, &nodes).good
            });
        }
        // An incomplete drain: some tasks have no new node yet.
        for service in all.iter().filter(|service| !service.spec.mode.is_global()) {
            let own: Vec<Task> =
                tasks.iter().filter(|task| task.service_id == service.id).cloned().collect();
            let was_there = |new: &Task| {
                let same = |old: &Task| old.slot == new.slot && targets.contains(&old.node_id);
                own.iter().any(|old| old.id != new.id && same(old))
            };
            let waits = |task: &Task| {
                task.desired_state <= TaskState::Running && task.status.state < TaskState::Running
            };
            if own.iter().any(|task| waits(task) && was_there(task)) {
                // Use the desired number, because the number before the drain is unknown.
                before.services.insert(service.id.clone(), u64::MAX);
            }
        }
        Ok((plan_drain(targets, &all, &nodes, &tasks), before))
    }

    /// Waits until the nodes have no tasks, and every affected service has as many running tasks as
    /// before.
    ///
    /// # Errors
    /// [`ServiceError::Engine`], also on cancellation.
    pub async fn until_drained(
        &self,
        before: &DrainBaseline,
        context: Context<'_>,
    ) -> Result<DrainOutcome, ServiceError> {
        let Context { events, cancel, .. } = context;
        let deadline = context.deadline();
        let whole = events.step("", "waiting for the tasks to move");
        let mut watch = DrainWatch {
            before,
            show: DrainProgress { events, lines: HashMap::new() },
            memories: HashMap::new(),
            silent: SilentNodes::default(),
            warned: false,
            world: None,
        };
        let mut heard = Instant::now();
        loop {
            let asked = Instant::now();
            match self.observe_drain(&mut watch, &whole, asked >= deadline, cancel).await {
                Ok(Some(outcome)) => {
                    match outcome {
                        DrainOutcome::Drained => whole.done(),
                        DrainOutcome::NotDrained(_) => whole.failed("some tasks have not moved"),
                    }
                    return Ok(outcome);
                }
                Ok(None) => heard = Instant::now(),
                // The swarm may be electing a leader.
                Err(error)
                    if may_pass(&error)
                        && heard.elapsed() < scaled(OUTAGE_TIMEOUT)
                        && asked < deadline =>
                {
                    whole.progress("the swarm does not respond; retrying");
                }
                Err(error) => return Err(error),
            }
            // Polling takes at most a third of the time.
            pause(cancel, scaled(POLL_INTERVAL).max(2 * asked.elapsed())).await;
        }
    }

    /// The result of a drain, or `None` while tasks are moving and it is not `late`.
    async fn observe_drain(
        &self,
        watch: &mut DrainWatch<'_>,
        whole: &Span,
        late: bool,
        cancel: &CancellationToken,
    ) -> Result<Option<DrainOutcome>, ServiceError> {
        let DrainWatch { before, show, memories, silent, warned, world } = watch;
        let before: &DrainBaseline = before;
        let (all, nodes) = match &*world {
            Some((all, nodes, at)) if at.elapsed() < MAX_CACHE_AGE => (all, nodes),
            _ => {
                let asked = Instant::now();
                let (all, nodes) = (self.list(cancel).await?, self.nodes(cancel).await?);
                let (all, nodes, _) = world.insert((all, nodes, asked));
                (&*all, &*nodes)
            }
        };
        let services: Vec<&Service> =
            all.iter().filter(|service| before.services.contains_key(&service.id)).collect();
        if services.is_empty() {
            return Ok(Some(DrainOutcome::Drained));
        }
        let filters: Vec<(&str, &str)> =
            services.iter().map(|service| ("service", service.id.as_str())).collect();
        let tasks = self.tasks(&filters, cancel).await?;
        if !*warned {
            *warned = warn_of_the_dead(before, nodes, &tasks, show.events);
        }
        let stays = remaining_tasks(before, nodes, &tasks);
        let mut lacking = Vec::new();
        let mut moving = !stays.is_empty();
        for service in services {
            let own: Vec<Task> =
                tasks.iter().filter(|task| task.service_id == service.id).cloned().collect();
            let picture = judge(service, &own, nodes);
            show.service(service, &own, nodes, before);
            let had = before.services.get(&service.id).copied().unwrap_or_default();
            if service.spec.mode.is_global()
                || service.spec.mode.is_job()
                || picture.good >= picture.wanted.min(had)
            {
                continue;
            }
            let memory = memories
                .entry(service.id.clone())
                .or_insert_with(|| WatchState::since(before.since));
            memory.count_failures(service, &own);
            self.observe_others(memory, service, nodes, cancel).await?;
            moving |= memory.stuck_reason(service, &picture).is_none();
            let (good, wanted) = (picture.good, picture.wanted);
            lacking.push((service, own, good, wanted));
        }
        let left = stays.len() + lacking.len();
        let moved = tasks.iter().filter(|task| task.desired_state <= TaskState::Running);
        let is_sure = left > 0 || late || self.silent_node(silent, moved, cancel).await?.is_none();
        moving |= !is_sure;
        if left == 0 && is_sure {
            show.end();
            return Ok(Some(DrainOutcome::Drained));
        }
        whole.progress(format!(
            "tasks left: {}, incomplete services: {}",
            stays.len(),
            lacking.len()
        ));
        // While tasks are moving, the result is open.
        if moving && !late {
            return Ok(None);
        }
        let mut stuck: Vec<Stuck> = stays.iter().map(|task| stays_on(task, all, nodes)).collect();
        for (service, own, good, wanted) in lacking {
            let is_new = |task: &Task| task.created_at > before.since;
            let cause = match most_informative_task(&own, is_new) {
                Some(task) => Some(Box::new(self.describe(service, task, nodes, cancel).await?)),
                None => None,
            };
            stuck.push(Stuck::Service { name: service.spec.name.clone(), good, wanted, cause });
        }
        Ok(Some(DrainOutcome::NotDrained(stuck)))
    }
}

/// State across several observations of a drain.
struct DrainWatch<'a> {
    before: &'a DrainBaseline,
    show: DrainProgress<'a>,
    memories: HashMap<Id, WatchState>,
    silent: SilentNodes,
    /// Whether a warning about nodes that are down was shown.
    warned: bool,
    /// Services and nodes, and the time of the query.
    world: Option<(Vec<Service>, Vec<Node>, Instant)>,
}

fn stays_on(task: &Task, all: &[Service], nodes: &[Node]) -> Stuck {
    let service = all.iter().find(|service| service.id == task.service_id);
    let name = service.map_or_else(|| task.id.to_string(), |service| task_name(service, task));
    Stuck::Stays { task: name, node: hostname_of(nodes, &task.node_id).to_owned() }
}

/// Whether a node is down. The last state of its tasks stays as it was.
pub(crate) fn is_down(nodes: &[Node], id: &Id) -> bool {
    nodes.iter().any(|node| node.id == *id && node.state == NodeState::Down)
}

/// Tasks that are still on the nodes. The state of tasks on a down node is unknown.
fn remaining_tasks<'a>(before: &DrainBaseline, nodes: &[Node], tasks: &'a [Task]) -> Vec<&'a Task> {
    let there = |task: &&Task| {
        before.targets.contains(&task.node_id)
            && (TaskState::Assigned..=TaskState::Running).contains(&task.status.state)
            && !is_down(nodes, &task.node_id)
    };
    tasks.iter().filter(there).collect()
}

fn warn_of_the_dead(
    before: &DrainBaseline,
    nodes: &[Node],
    tasks: &[Task],
    events: &Events,
) -> bool {
    let mut warned = false;
    for id in before.targets.iter().filter(|id| is_down(nodes, id)) {
        let there = tasks.iter().filter(|task| task.node_id == *id && !task.status.state.is_over());
        if there.count() > 0 {
            warned = true;
            let text = "it is down: the state of its tasks is unknown";
            events.warn(hostname_of(nodes, id), text);
        }
    }
    warned
}

/// One step per moving task, if there are few.
struct DrainProgress<'a> {
    events: &'a Events,
    lines: HashMap<Id, (Option<Span>, String)>,
}

impl DrainProgress<'_> {
    fn service(&mut self, service: &Service, own: &[Task], nodes: &[Node], before: &DrainBaseline) {
        let there = |task: &&Task| before.targets.contains(&task.node_id);
        for old in own.iter().filter(there) {
            let over = old.status.state.is_over();
            if !self.lines.contains_key(&old.id) && (over || self.lines.len() >= SHOWN) {
                continue;
            }
            let new = own.iter().find(|task| {
                !service.spec.mode.is_global()
                    && task.slot == old.slot
                    && task.id != old.id
                    && task.desired_state <= TaskState::Running
            });
            let from = hostname_of(nodes, &old.node_id);
            let does = if over { old.status.state.as_str() } else { "leaving" };
            let mut detail =
                format!("{does} {} {from}", if over { "on" } else { "" }).replace("  ", " ");
            if let Some(new) = new {
                detail += &format!("; new task {}", new.status.state.as_str());
                if !new.node_id.as_str().is_empty() {
                    detail += &format!(" on {}", hostname_of(nodes, &new.node_id));
                }
            }
            let (span, said) = self.lines.entry(old.id.clone()).or_insert_with(|| {
                let name = if service.spec.mode.is_global() {
                    service.spec.name.clone()
                } else {
                    task_name(service, old)
                };
                (Some(self.events.step(name, format!("leaving {from}"))), String::new())
            });
            if *said != detail {
                if let Some(span) = span {
                    span.progress(detail.clone());
                }
                *said = detail;
            }
            let arrived = service.spec.mode.is_global()
                || new.is_some_and(|new| new.status.state == TaskState::Running);
            if over
                && arrived
                && let Some(span) = span.take()
            {
                span.done();
            }
        }
    }

    /// Ends the steps of replaced tasks.
    fn end(&mut self) {
        for (span, _) in self.lines.values_mut() {
            if let Some(span) = span.take() {
                span.done();
            }
        }
    }
}

/// Earlier name of [`DrainBaseline`].
#[doc(hidden)]
#[deprecated(note = "use `DrainBaseline`")]
pub type Before = DrainBaseline;

#[cfg(test)]
mod tests;

//! Watches a service until it converges, or cannot converge.
//!
//! Tasks have no events, so the service's tasks are polled: every 50 ms, or less often if a response takes long.
//! [`judge`] evaluates one observation; this module evaluates a series of them.
//!
//! A service that was made or scaled has converged when its tasks have all run for the monitor
//! window of its update settings (5 s unless set), as with docker, or have ended well and are not to
//! be started again. An update has converged when
//! the engine says that it is completed: it has kept the window itself. The status of an update that
//! ended before the watch says nothing of the current tasks, so these must run for the window.
//! Either way the nodes of the tasks are asked before it is said: one that was cut off a moment ago
//! is still listed as ready.
//!
//! The wait ends before the deadline when:
//! - an update or a rollback was paused, or what was there before runs again;
//! - a task is over and its restart policy allows no other, for `REPLACEMENT_TIMEOUT`;
//! - a task of a server had completed before the watch began, and is not replaced;
//! - `FAILURES` tasks of one slot have failed since the watch began, unless an update is under way
//!   that the engine pauses or rolls back, or another service is starting that they may need;
//! - the automatic health check has found a task wrong for some time: see `findings`;
//! - no node can take a task, and no task of any service is ending that could make room, for `PLACEMENT_TIMEOUT`;
//! - the swarm gives the tasks that are left no addresses, for as long;
//! - the service was removed.

mod findings;
mod liveness;
mod observe;
mod other_services;
mod progress;
mod pulls;
mod several;

use std::{
    collections::{HashMap, HashSet},
    fmt,
    time::Duration,
};

use jiff::Timestamp;
use skep_context::{Context, pause, scaled};
use skep_engine::EngineError;
pub use skep_node::judge::rollout::{Picture, RolloutState, Slot, is_refused, judge};
use skep_node::judge::rollout::{has_ended_well, is_for_no_node};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::{
    findings::{Findings, awaits_check},
    observe::Observation,
    other_services::OtherServices,
    progress::ServiceProgress,
    pulls::Pulls,
};
pub(crate) use self::{liveness::SilentNodes, observe::Overview};
use crate::{
    Services,
    api::{FailureAction, Id, Service, Task, TaskState, UpdateState, UpdateStatus},
    cause::Cause,
    error::ServiceError,
    find::hostname_of,
    placement::evaluate_nodes,
    readiness::is_checked,
};

/// The default monitor window.
const MONITOR_WINDOW: Duration = Duration::from_secs(5);

/// Interval between polls if responses are fast.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Maximum age of the cached nodes and of stopping tasks.
const MAX_CACHE_AGE: Duration = Duration::from_secs(1);

/// Time after which a task without a successor counts as not replaced.
pub(crate) const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(2);

/// Tolerated number of failed tasks in a slot.
pub(crate) const FAILURES: usize = 3;

/// How long a task may stay unplaced before the watch ends.
pub(crate) const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time without a leader, or without a response of the engine. A new leader is elected
/// within some seconds.
pub(crate) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of watching a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Convergence {
    Converged,
    NotConverged(Box<Shortfall>),
}

/// A service that has not converged, and the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortfall {
    pub service: String,
    pub reason: Reason,
    /// The number of tasks that run the current specification on a responding node. Completed tasks
    /// count too if they are not restarted; only they count for a job.
    pub good: u64,
    pub wanted: u64,
    pub cause: Option<Cause>,
}

/// Why a service cannot converge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    Late(Duration),
    /// The update was paused, with the engine's message.
    UpdatePaused(String),
    /// The rollback was paused, with the engine's message.
    RollbackPaused(String),
    /// The update failed and was rolled back, with the engine's message.
    RolledBack(String),
    Failing,
    /// A task has ended, and its restart policy allows no replacement.
    Exhausted,
    NoNode,
    /// A network has no free address for a task.
    NoAddress,
    /// The tasks run, and answer with a server error where the previous version did not.
    ServerError,
    Removed,
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, good, wanted, .. } = self;
        let said = |text: &str| {
            if text.is_empty() { String::new() } else { format!(": {text}") }
        };
        match &self.reason {
            Reason::Late(time) => {
                write!(f, "service {service} has not converged within {time:?}")?;
            }
            Reason::UpdatePaused(text) => {
                return write!(f, "the update of service {service} was paused{}", said(text));
            }
            Reason::RollbackPaused(text) => {
                return write!(f, "the rollback of service {service} was paused{}", said(text));
            }
            Reason::RolledBack(text) => {
                return write!(
                    f,
                    "the update of service {service} failed and was rolled back{}",
                    said(text)
                );
            }
            Reason::ServerError => {
                return write!(
                    f,
                    "the new version of service {service} answers with a server error"
                );
            }
            Reason::Removed => return write!(f, "service {service} was removed while waiting"),
            Reason::Failing
                if self.cause.as_ref().is_some_and(|one| one.state == TaskState::Starting) =>
            {
                write!(
                    f,
                    "service {service} does not converge: a new task fails its health check"
                )?;
            }
            Reason::Failing => {
                write!(f, "service {service} does not converge: its tasks keep failing")?;
            }
            Reason::Exhausted => {
                write!(
                    f,
                    "service {service} does not converge: a task has ended and is not restarted"
                )?;
            }
            Reason::NoNode => {
                write!(f, "service {service} does not converge: no node can take its tasks")?;
            }
            Reason::NoAddress => {
                write!(
                    f,
                    "service {service} does not converge: no free network address for its tasks"
                )?;
            }
        }
        write!(f, " ({good} out of {wanted} tasks)")
    }
}

#[doc(hidden)]
#[deprecated(note = "use `Convergence`")]
pub type Outcome = Convergence;

#[doc(hidden)]
#[deprecated(note = "use `RolloutState`")]
pub type Verdict = RolloutState;

/// State across several observations.
pub(crate) struct WatchState {
    /// The time of the service's last change. Only later failures count.
    since: Option<Timestamp>,
    /// Tasks that ended before the watch began. Their failures are ignored, because the cause may be fixed.
    old: HashSet<Id>,
    /// Tasks of each slot that have failed during the watch.
    failed: HashMap<Slot, HashSet<Id>>,
    others: OtherServices,
    findings: Findings,
    silent: SilentNodes,
    stable: Option<Instant>,
    exhausted: Option<Instant>,
    no_room: Option<Instant>,
    no_address: Option<Instant>,
    /// Whether the user requested the rollback, so that it is not a failure.
    rollback_wanted: bool,
    /// The status of an update that had ended before the watch began.
    old_update: Option<UpdateStatus>,
    first: bool,
}

impl Services {
    /// Watches a service until it has converged, or until it is known that it cannot.
    ///
    /// # Errors
    /// [`ServiceError::Engine`], also on cancellation, which leaves the service unchanged. An
    /// engine that does not respond, or has no leader, is retried for a while.
    pub async fn converge(
        &self,
        service: &Id,
        context: Context<'_>,
    ) -> Result<Convergence, ServiceError> {
        let Context { events, cancel, timeout } = context;
        let deadline = context.deadline();
        let mut memory = WatchState::new();
        let mut known: Option<Observation> = None;
        let mut show: Option<ServiceProgress> = None;
        let (mut heard, mut pulls) = (Instant::now(), Pulls::default());
        loop {
            let asked = Instant::now();
            let looked = match self.observe(service, known.as_ref(), cancel).await {
                Ok(Some(now)) => {
                    let show =
                        show.get_or_insert_with(|| ServiceProgress::new(events, &now.service));
                    let judged = self.step(&mut memory, &now, show, cancel).await;
                    judged.map(|judged| Some((now, judged)))
                }
                Ok(None) => Ok(None),
                Err(error) => Err(error),
            };
            match looked {
                Ok(Some((now, judged))) => {
                    heard = Instant::now();
                    self.warn_of_slow_pulls(&mut pulls, &now, events, cancel).await;
                    let late = Instant::now() >= deadline;
                    let ended = judged.or_else(|| late.then_some(Err(Reason::Late(timeout))));
                    match ended {
                        Some(Ok(())) => {
                            if let Some(cause) = why_nowhere(&now) {
                                events.warn("", cause.to_string());
                            }
                            if let Some(show) = show {
                                show.end(Ok(()));
                            }
                            return Ok(Convergence::Converged);
                        }
                        Some(Err(reason)) => {
                            let short = self.shortfall(&memory, &now, reason, cancel).await?;
                            if let Some(show) = show {
                                show.end(Err(&short));
                            }
                            return Ok(Convergence::NotConverged(Box::new(short)));
                        }
                        None => known = Some(now),
                    }
                }
                Ok(None) => {
                    let name =
                        known.map_or_else(|| service.to_string(), |known| known.service.spec.name);
                    let reason = Reason::Removed;
                    let short =
                        Shortfall { service: name, reason, good: 0, wanted: 0, cause: None };
                    return Ok(Convergence::NotConverged(Box::new(short)));
                }
                Err(error)
                    if may_pass(&error)
                        && heard.elapsed() < scaled(OUTAGE_TIMEOUT)
                        && asked < deadline =>
                {
                    if let Some(show) = &show {
                        show.set_detail("the swarm does not respond; retrying");
                    }
                }
                Err(error) => return Err(error),
            }
            // Polling takes at most half of the time, however slow the engine is.
            pause(cancel, scaled(POLL_INTERVAL).max(asked.elapsed())).await;
        }
    }

    /// Watches several services at once, and returns those that do not converge. Many share one step of progress.
    ///
    /// # Errors
    /// As [`Services::converge`].
    pub async fn converge_all(
        &self,
        services: &[Id],
        context: Context<'_>,
    ) -> Result<Vec<Shortfall>, ServiceError> {
        self.converge_until(services, &|_| false, context).await
    }

    /// Evaluates the current observation: `None` while more are needed.
    async fn step(
        &self,
        memory: &mut WatchState,
        known: &Observation,
        show: &mut ServiceProgress,
        cancel: &CancellationToken,
    ) -> Result<Option<Result<(), Reason>>, ServiceError> {
        let Observation { service, tasks, nodes, .. } = known;
        let picture = judge(service, tasks, nodes);
        memory.count_failures(service, tasks);
        self.observe_others(memory, service, nodes, cancel).await?;
        self.update_findings(&mut memory.findings, known, cancel).await?;
        show.picture(service, &picture, nodes, &memory.findings);
        let ended = memory.verdict(service, &picture);
        if let Some(Ok(())) = ended {
            let tasks = picture.slots.values().copied();
            if let Some(node) = self.silent_node(&mut memory.silent, tasks, cancel).await? {
                show.set_detail(&format!(
                    "{} does not answer; waiting for it",
                    hostname_of(nodes, &node)
                ));
                return Ok(None);
            }
        }
        // Fetch data for display after the decision.
        if ended.is_none() && self.overview.is_none() && show.wants_old_tasks(MAX_CACHE_AGE) {
            let all = self.tasks(&[("service", service.id.as_str())], cancel).await?;
            show.old_tasks(all, tasks);
            show.picture(service, &picture, nodes, &memory.findings);
        }
        if let Some(stable) = memory.stable {
            show.verifying(monitor_window(service).saturating_sub(stable.elapsed()));
        }
        Ok(ended)
    }

    async fn shortfall(
        &self,
        memory: &WatchState,
        known: &Observation,
        reason: Reason,
        cancel: &CancellationToken,
    ) -> Result<Shortfall, ServiceError> {
        let Observation { service, tasks, nodes, .. } = known;
        let (good, wanted) = {
            let picture = judge(service, tasks, nodes);
            let stopped = picture.stopped_servers(service).count() as u64;
            (picture.good.saturating_sub(stopped), picture.wanted)
        };
        let mut short =
            Shortfall { service: service.spec.name.clone(), reason, good, wanted, cause: None };
        let is_new = |task: &Task| match short.reason {
            // The engine's status still refers to the previous version.
            Reason::UpdatePaused(_) | Reason::RollbackPaused(_) | Reason::RolledBack(_) => {
                task.created_at >= memory.since
            }
            _ => memory.has_seen(task),
        };
        let failed = memory.findings.find_failed();
        let only_waits = memory.failed.is_empty() && tasks.iter().any(awaits_check);
        short.cause = match short.reason {
            Reason::Failing | Reason::Late(_) if failed.is_some() || only_waits => {
                self.explain_waiting_task(&service.id, failed, cancel).await?
            }
            // A failed task may belong to either specification, a task without a node only to the
            // current one.
            Reason::NoNode => self.find_cause(service, tasks, nodes, |_| false, cancel).await?,
            _ => {
                let all = self.tasks(&[("service", service.id.as_str())], cancel).await?;
                self.find_cause(service, &all, nodes, is_new, cancel).await?
            }
        };
        Ok(short)
    }
}

impl WatchState {
    fn new() -> Self {
        Self {
            since: None,
            old: HashSet::new(),
            failed: HashMap::new(),
            others: OtherServices::default(),
            findings: Findings::default(),
            silent: SilentNodes::default(),
            stable: None,
            exhausted: None,
            no_room: None,
            no_address: None,
            rollback_wanted: false,
            old_update: None,
            first: true,
        }
    }

    /// Starts counting failures at a time.
    pub(crate) fn since(since: Option<Timestamp>) -> Self {
        Self { since, first: false, ..Self::new() }
    }

    /// Counts failures.
    pub(crate) fn count_failures(&mut self, service: &Service, tasks: &[Task]) {
        let update = service.update_status.as_ref();
        let state = update.map(|update| update.state.clone()).unwrap_or_default();
        if self.first {
            self.first = false;
            // The start of an update in progress; its status counts as a change of the service.
            let started = update.and_then(|update| update.started_at);
            self.since = started.filter(|_| state != UpdateState::Completed).or(service.updated_at);
            // A rollback that exists at the first observation was requested by the user, or is old.
            self.rollback_wanted = state == UpdateState::RollbackCompleted;
            let has_ended = matches!(
                state,
                UpdateState::Completed | UpdateState::RollbackCompleted | UpdateState::Paused
            );
            self.old_update = update.filter(|_| has_ended).cloned();
            self.old = tasks
                .iter()
                .filter(|task| task.status.state.is_over())
                .map(|task| task.id.clone())
                .collect();
        }
        // Only the message distinguishes a requested rollback from one after a failure.
        if state == UpdateState::RollbackStarted
            && update.is_some_and(|update| update.message.starts_with("manually requested"))
        {
            self.rollback_wanted = true;
        }
        let failed = tasks.iter().filter(|task| {
            has_failed(task) && task.created_at >= self.since && !self.old.contains(&task.id)
        });
        for task in failed {
            self.failed.entry(Slot::of(service, task)).or_default().insert(task.id.clone());
        }
    }

    /// Whether the wait depends on other services.
    fn is_in_doubt(&self) -> bool {
        self.no_room.is_some() || self.failed.values().any(|tasks| tasks.len() >= FAILURES)
    }

    /// Whether a task failed during the watch.
    fn has_seen(&self, task: &Task) -> bool {
        task.created_at >= self.since && !self.old.contains(&task.id)
    }

    fn verdict(&mut self, service: &Service, picture: &Picture<'_>) -> Option<Result<(), Reason>> {
        let now = Instant::now();
        let update = service.update_status.as_ref();
        let message = || update.map(|update| update.message.clone()).unwrap_or_default();
        let state = update.map(|update| update.state.clone()).unwrap_or_default();
        let is_old = update.is_some() && update == self.old_update.as_ref();
        let is_unwatched = is_old && picture.wanted > 0 && !service.spec.mode.is_job();
        let verdict = match picture.verdict {
            RolloutState::Done | RolloutState::RolledBack if is_unwatched => RolloutState::Stable,
            RolloutState::RolledBack if self.rollback_wanted => RolloutState::Done,
            other => other,
        };
        self.stable = match verdict {
            RolloutState::Stable => self.stable.or(Some(now)),
            _ => None,
        };
        let is_complete = matches!(verdict, RolloutState::Done | RolloutState::Stable);
        if is_complete && picture.stopped_servers(service).any(|task| self.old.contains(&task.id)) {
            let has_waited = verdict == RolloutState::Done
                || self.stable.is_some_and(|since| since.elapsed() >= monitor_window(service));
            return has_waited.then_some(Err(Reason::Exhausted));
        }
        match verdict {
            RolloutState::Done => return Some(Ok(())),
            RolloutState::RolledBack => return Some(Err(Reason::RolledBack(message()))),
            RolloutState::Paused if state == UpdateState::RollbackPaused => {
                return Some(Err(Reason::RollbackPaused(message())));
            }
            RolloutState::Paused => {
                // The cause of an earlier pause may be gone, as after a restore. The tasks that are starting decide.
                let is_starting =
                    picture.slots.values().any(|task| task.status.state < TaskState::Running);
                let is_open = is_old
                    && is_starting
                    && self.failed.is_empty()
                    && self.stuck_reason(service, picture).is_none();
                return (!is_open).then(|| Err(Reason::UpdatePaused(message())));
            }
            RolloutState::Stable => {
                let watched =
                    self.stable.is_some_and(|since| since.elapsed() >= monitor_window(service));
                return watched.then_some(Ok(()));
            }
            RolloutState::Going => {}
        }
        self.stuck_reason(service, picture).map(Err)
    }

    /// Why a service will not converge; `None` if it still can.
    pub(crate) fn stuck_reason(
        &mut self,
        service: &Service,
        picture: &Picture<'_>,
    ) -> Option<Reason> {
        let now = Instant::now();
        let state = service.update_status.as_ref().map(|update| &update.state);
        if self.findings.find_failed().is_some() {
            return Some(Reason::Failing);
        }
        if !state.is_some_and(|state| is_left_to_the_engine(service, state)) {
            let any = picture.exhausted(service).next().is_some();
            if has_lasted(&mut self.exhausted, any, now, scaled(REPLACEMENT_TIMEOUT)) {
                return Some(Reason::Exhausted);
            }
            if self.keeps_failing(picture, service) && !self.others.are_starting {
                return Some(Reason::Failing);
            }
        }
        if has_lasted(
            &mut self.no_address,
            picture.is_without_addresses(),
            now,
            scaled(PLACEMENT_TIMEOUT),
        ) {
            return Some(Reason::NoAddress);
        }
        let nowhere =
            !picture.without_a_node().is_empty() || (picture.good == 0 && picture.wanted == 0);
        has_lasted(&mut self.no_room, nowhere, now, scaled(PLACEMENT_TIMEOUT))
            .then_some(Reason::NoNode)
    }

    /// Whether an unhealthy slot has failed too often.
    fn keeps_failing(&self, picture: &Picture<'_>, service: &Service) -> bool {
        let too_often = self.failed.iter().filter(|(_, tasks)| tasks.len() >= FAILURES);
        let good = |slot: &Slot| {
            let runs = |task: &Task| {
                !service.spec.mode.is_job() && task.status.state == TaskState::Running
            };
            let task = picture.slots.get(slot);
            task.is_some_and(|task| runs(task) || has_ended_well(service, task))
        };
        too_often.map(|(slot, _)| slot).any(|slot| !good(slot))
    }
}

/// A web server has also failed if it exits with 0, as one does that moves to the background.
fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
        || task.status.state == TaskState::Complete && is_checked(task)
}

/// Why a global service needs no tasks.
fn why_nowhere(Observation { service, tasks, nodes, .. }: &Observation) -> Option<Cause> {
    // Paused nodes keep their tasks.
    let none = is_for_no_node(service, nodes) && judge(service, tasks, nodes).wanted == 0;
    none.then(|| Cause::without_a_task(service, evaluate_nodes(service, nodes, &[])))
}

/// Whether a condition is true, and has been for some time.
fn has_lasted(since: &mut Option<Instant>, is_so: bool, now: Instant, time: Duration) -> bool {
    *since = is_so.then(|| since.unwrap_or(now));
    since.is_some_and(|since| now.duration_since(since) >= time)
}

/// Whether the engine itself detects a failed update.
fn is_left_to_the_engine(service: &Service, state: &UpdateState) -> bool {
    let settings = match state {
        UpdateState::Updating => &service.spec.update_config,
        UpdateState::RollbackStarted => &service.spec.rollback_config,
        _ => return false,
    };
    // The engine's default is to pause.
    settings.as_ref().is_none_or(|settings| settings.failure_action != FailureAction::Continue)
}

/// How long tasks must run before they count as stable.
pub(crate) fn monitor_window(service: &Service) -> Duration {
    let window = service.spec.update_config.as_ref().map_or(0, |settings| settings.monitor);
    if window == 0 { MONITOR_WINDOW } else { Duration::from_nanos(window) }
}

#[doc(hidden)]
pub fn may_pass(error: &ServiceError) -> bool {
    match error {
        ServiceError::Engine { source: EngineError::Cancelled { .. }, .. } => false,
        ServiceError::Engine { source, .. } => source.may_pass(),
        _ => false,
    }
}

/// Maximum number of slots with their own progress step.
pub(crate) const SHOWN: usize = 20;

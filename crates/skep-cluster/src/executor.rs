//! The executor: runs the phases of a plan, or previews them.
//!
//! ```text
//! locks ──► phases ──► guard ──► copies of images ──► compared with what was shown ──► operations ──► ready nodes
//!           └──── a preview does the same ──────┘
//! ```
//!
//! A change claims its locks before it is planned, so that no other command alters what the plan has seen. Machines that
//! only the plan names are locked right after it. The lock of a shared cluster comes first, and its hosts get the store's
//! changes after each operation.
//!
//! Operations that depend on what an earlier one finds, such as the restart after a resize, go the same way.

mod applied_stacks;
mod assembly;
mod broken_nodes;
mod clearance;
mod data_review;
mod dispatch;
mod failed_machines;
mod guests;
mod local_encryption;
mod locks;
mod membership;
mod network;
mod preview;
mod readiness;
mod replacement;
mod restoration;
mod review;
mod routes;
pub(crate) mod services;
mod stacks;
pub(crate) mod swarm;
mod template;

use std::{
    any::Any,
    collections::BTreeSet,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures_util::future::{BoxFuture, join_all};
use skep_access::{
    Cluster, ClusterError, Home, MachineRecord,
    connect::{
        answers::{self, Answer},
        nodes::SwarmAccess,
    },
};
use skep_context::Context;
use skep_deploy::rollout::RolloutObserver;
use skep_lifecycle::{
    guard::GuardApproval,
    machines::Stage,
    restarts::{self, RestartOptions},
};
use skep_machine::HostEngine;
use skep_model::ClusterName;
use skep_swarm::Swarm;
use tokio::time::Instant;

pub use self::{assembly::Report, preview::ActionPlan};
use self::{clearance::Needs, locks::HostsLock, review::Reviewed};
pub(crate) use self::{
    locks::{Claim, HeldLocks},
    review::Review,
    stacks::MissingProgram,
};
use crate::operation::{Goal, Operation, Order, Phase};

pub(crate) type Pending<'a, T> = BoxFuture<'a, Result<T, ClusterError>>;

/// The result of an operation. Its type depends on the operation; `false` means that it has changed nothing.
type Output = Box<dyn Any + Send>;

/// Receives each operation that has succeeded, and whether it has changed anything.
pub(crate) type Observer<'a> = &'a (dyn Fn(&Operation, bool) + Sync);

/// What a deployment needs of this host: the engine that builds, and the clock.
struct Host {
    engine: HostEngine,
    time: SystemTime,
    since: Instant,
}

impl Host {
    fn now(&self) -> SystemTime {
        self.time + self.since.elapsed()
    }
}

/// Runs the plans of one command.
pub(crate) struct Executor<'a> {
    /// `None` for a swarm of other machines.
    place: Option<(Home, ClusterName)>,
    /// The manager that is queried; without one, any of the cluster.
    swarm: Option<Swarm>,
    /// The cluster of nodes that are unlocked. It is not the `place`, whose locks a command may hold that waits for them.
    unlocked: Option<&'a Cluster>,
    /// Whether the guard only warns of what it would refuse.
    force: bool,
    /// `None` without a cluster, unless stacks are deployed.
    host: Option<Host>,
    on_stage: Box<dyn Fn(Stage) + Send + Sync + 'a>,
    on_rollout: RolloutObserver<'a>,
    context: Context<'a>,
    /// The changes that the caller knows; `None` if it has not asked for a plan.
    shown: Mutex<Option<Vec<Goal>>>,
    /// The guard's warnings so far, which a run after a preview does not repeat.
    warnings: Arc<Mutex<BTreeSet<String>>>,
    /// The user's consent, and what it has been asked for.
    reviewed: Arc<Mutex<Reviewed>>,
    hosts_lock: HostsLock,
    /// Whether the caller knows the effects on services.
    has_shown_effects: AtomicBool,
    outputs: Mutex<Vec<Output>>,
}

impl<'a> Executor<'a> {
    pub(crate) fn new(home: &Home, name: &ClusterName, context: Context<'a>) -> Self {
        Self { place: Some((home.clone(), name.clone())), ..Self::without_cluster(context) }
            .with_host(home.engine(), home.now())
    }

    pub(crate) fn of_cluster(cluster: &Cluster, context: Context<'a>) -> Self {
        Self::new(cluster.home(), &cluster.record().name, context)
    }

    pub(crate) fn of_access(access: &SwarmAccess, context: Context<'a>) -> Self {
        match &access.cluster {
            Some(cluster) => Self::of_cluster(cluster, context),
            None => Self::without_cluster(context).with_swarm(&Swarm::new(&access.manager)),
        }
    }

    pub(crate) fn without_cluster(context: Context<'a>) -> Self {
        Self {
            place: None,
            swarm: None,
            unlocked: None,
            force: false,
            host: None,
            on_stage: Box::new(|_| {}),
            on_rollout: &|_| {},
            context,
            shown: Mutex::default(),
            warnings: Arc::default(),
            reviewed: Arc::default(),
            hosts_lock: HostsLock::Within(context.timeout),
            has_shown_effects: AtomicBool::new(false),
            outputs: Mutex::new(vec![Box::new(())]),
        }
    }

    /// Returns an executor for the same change, with another configuration of its store.
    pub(crate) fn with_home(&self, home: &Home) -> Result<Self, ClusterError> {
        Ok(Self {
            warnings: self.warnings.clone(),
            reviewed: self.reviewed.clone(),
            on_rollout: self.on_rollout,
            ..Self::new(home, self.place()?.1, self.context)
        })
    }

    /// Leaves the lock of a shared cluster to the update of its routes.
    pub(crate) fn without_hosts_lock(self) -> Self {
        Self { hosts_lock: HostsLock::ForRoutes, ..self }
    }

    pub(crate) fn with_lock_timeout(self, timeout: Duration) -> Self {
        Self { hosts_lock: HostsLock::Within(timeout), ..self }
    }

    pub(crate) fn context(&self) -> Context<'a> {
        self.context
    }

    pub(crate) fn with_swarm(self, swarm: &Swarm) -> Self {
        Self { swarm: Some(swarm.clone()), ..self }
    }

    pub(crate) fn unlocking(self, cluster: &'a Cluster) -> Self {
        Self { unlocked: Some(cluster), ..self }
    }

    pub(crate) fn with_force(self, force: bool) -> Self {
        Self { force, ..self }
    }

    pub(crate) fn with_stages(self, on_stage: impl Fn(Stage) + Send + Sync + 'a) -> Self {
        Self { on_stage: Box::new(on_stage), ..self }
    }

    pub(crate) fn with_host(self, engine: &HostEngine, now: SystemTime) -> Self {
        Self {
            host: Some(Host { engine: engine.clone(), time: now, since: Instant::now() }),
            ..self
        }
    }

    pub(crate) fn with_rollouts(self, on_rollout: RolloutObserver<'a>) -> Self {
        Self { on_rollout, ..self }
    }

    pub(crate) fn with_shown_effects(self, are_shown: bool) -> Self {
        self.has_shown_effects.store(are_shown, Ordering::Relaxed);
        self
    }

    /// Notes changes that the caller knows. From now on others are announced, and refused if they delete something.
    pub(crate) fn note_shown(&self, goals: impl IntoIterator<Item = Goal>) {
        lock(&self.shown).get_or_insert_default().extend(goals);
    }

    /// Compares phases with the changes that the caller knows, and announces the others.
    ///
    /// # Errors
    /// [`ClusterError::PlanChanged`] if one of the others deletes something.
    pub(crate) fn compare_with_shown(&self, phases: &[Phase]) -> Result<(), ClusterError> {
        let mut shown = lock(&self.shown);
        let Some(shown) = shown.as_mut() else { return Ok(()) };
        let mut added = Vec::new();
        let mut unconfirmed = Vec::new();
        let mut all = Vec::new();
        for operation in phases.iter().flat_map(|phase| &phase.operations) {
            let description = operation.describe();
            let goals = operation.list_goals();
            let mut new = description.steps;
            if new.len() == goals.len() {
                // Each goal has a step of its own.
                let mut goals = goals.iter();
                new.retain(|_| goals.next().is_some_and(|goal| !shown.contains(goal)));
            } else if goals.iter().all(|goal| shown.contains(goal)) {
                new.clear();
            }
            let steps = if description.deletes { &mut unconfirmed } else { &mut added };
            steps.extend(new.into_iter().map(|(step, _)| step));
            all.extend(goals);
        }
        if !unconfirmed.is_empty() {
            return Err(ClusterError::PlanChanged { unconfirmed });
        }
        self.context.events.announce_steps(&added);
        shown.extend(all);
        Ok(())
    }

    /// Takes the locks of `claim`, and only then plans.
    pub(crate) async fn plan_under_locks(
        &self,
        claim: &Claim,
        plan: Pending<'_, Vec<Phase>>,
    ) -> Result<(Vec<Phase>, HeldLocks), ClusterError> {
        let mut locks = HeldLocks::default();
        self.take_locks(claim, &mut locks).await?;
        let phases = plan.await?;
        self.compare_with_shown(&phases)?;
        Ok((phases, locks))
    }

    /// Runs phases under the locks of all of them, once the guard has cleared all of them.
    pub(crate) async fn run(
        &self,
        phases: &[Phase],
        observer: Observer<'_>,
    ) -> Result<(), ClusterError> {
        let _shared = self.lock_shared().await?;
        self.compare_with_shown(phases)?;
        self.run_holding(phases, HeldLocks::default(), observer).await
    }

    /// As [`run`](Self::run), for phases that were shown, or that are part of an operation that was.
    pub(crate) fn run_holding<'r>(
        &'r self,
        phases: &'r [Phase],
        mut locks: HeldLocks,
        observer: Observer<'r>,
    ) -> Pending<'r, ()> {
        Box::pin(async move {
            let needs = Needs::of(phases);
            self.take_locks(&needs.claim, &mut locks).await?;
            let (cleared, copies) = self.clear(&needs).await?;
            self.settle_clearance(&needs, &cleared, &mut locks).await?;
            self.compare_with_shown(std::slice::from_ref(&copies))?;
            Box::pin(self.protect_data(&needs)).await?;
            let run = Run { executor: self, cleared, locks: Mutex::new(locks), observer };
            for phase in [&copies].into_iter().chain(phases) {
                run.run_phase(phase).await?;
                run.await_changed_nodes(&phase.operations).await?;
            }
            Ok(())
        })
    }

    pub(crate) fn add_output(&self, output: impl Any + Send) {
        lock(&self.outputs).push(Box::new(output));
    }

    /// Removes and returns the results of this type, oldest first.
    pub(crate) fn take_outputs<T: 'static>(&self) -> Vec<T> {
        let mut outputs = lock(&self.outputs);
        let taken = outputs.extract_if(.., |output| output.is::<T>());
        taken.filter_map(|output| output.downcast().ok()).map(|output| *output).collect()
    }

    pub(crate) fn place(&self) -> Result<(&Home, &ClusterName), ClusterError> {
        let missing =
            || ClusterError::Request { reason: "this needs the machines of a cluster".into() };
        self.place.as_ref().map(|(home, name)| (home, name)).ok_or_else(missing)
    }

    fn host(&self) -> Result<&Host, ClusterError> {
        self.host
            .as_ref()
            .ok_or_else(|| ClusterError::request("this needs the engine of this host"))
    }

    /// Opens the cluster with its current record, which operations change.
    fn open_cluster(&self) -> Result<Cluster, ClusterError> {
        let (home, name) = self.place()?;
        Cluster::open(home, name)
    }

    /// Connects to the nodes, with the labels that they have now.
    async fn reach_nodes(&self) -> Result<SwarmAccess, ClusterError> {
        let cluster = self.place.as_ref().map(|_| self.open_cluster()).transpose()?;
        let cancel = self.context.cancel;
        match (&self.swarm, &cluster) {
            (None, Some(cluster)) => SwarmAccess::of_cluster(cluster, cancel).await,
            _ => {
                SwarmAccess::connect(self.find_swarm().await?.engine(), cluster.as_ref(), cancel)
                    .await
            }
        }
    }

    async fn find_swarm(&self) -> Result<Swarm, ClusterError> {
        match &self.swarm {
            Some(swarm) => Ok(swarm.clone()),
            None => Ok(Swarm::new(&self.open_cluster()?.manager(self.context.cancel).await?.0)),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Phases that have their locks, and that the guard has cleared.
struct Run<'r> {
    executor: &'r Executor<'r>,
    cleared: GuardApproval,
    locks: Mutex<HeldLocks>,
    observer: Observer<'r>,
}

impl Run<'_> {
    async fn run_phase(&self, Phase { order, operations }: &Phase) -> Result<(), ClusterError> {
        let answers = match order {
            _ if operations.is_empty() => return Ok(()),
            Order::Sequence => {
                for operation in operations {
                    self.run_operation(operation).await?;
                }
                return Ok(());
            }
            Order::Parallel => self.run_in_parallel(operations.iter().collect()).await,
            Order::Rolling(how) => self.run_rolling(operations, *how).await?,
        };
        if self.executor.context.cancel.is_cancelled() {
            return Err(ClusterError::Cancelled);
        }
        answers::all(answers).map(drop)
    }

    async fn run_in_parallel(&self, operations: Vec<&Operation>) -> Vec<Answer<()>> {
        let machines: Vec<_> =
            operations.iter().flat_map(|operation| operation.machines()).collect();
        let each: Vec<_> =
            operations.into_iter().map(|operation| self.run_operation(operation)).collect();
        let answers = machines.into_iter().zip(join_all(each).await);
        answers.map(|(machine, result)| Answer { machine, result }).collect()
    }

    async fn run_rolling(
        &self,
        operations: &[Operation],
        how: RestartOptions,
    ) -> Result<Vec<Answer<()>>, ClusterError> {
        // Managers that return locked cannot be waited for. The guard has counted all of them as lost.
        let returns_locked = |operation: &&Operation| {
            operation
                .machines()
                .iter()
                .filter_map(|name| self.cleared.survey.local(name))
                .any(|local| local.auto_lock)
        };
        let (locking, others): (Vec<_>, Vec<_>) = operations.iter().partition(returns_locked);
        let names: Vec<_> = others.iter().flat_map(|operation| operation.machines()).collect();
        let cluster = self.executor.open_cluster()?;
        let run = |machine: &MachineRecord| -> Pending<'_, ()> {
            match names.iter().position(|name| *name == machine.name) {
                Some(place) => self.run_operation(others[place]),
                None => Box::pin(async { Ok(()) }),
            }
        };
        let machines = cluster.machines(&names)?;
        let mut answers =
            restarts::in_order(&cluster, &machines, how, self.executor.context, run).await?;
        if answers.iter().all(|answer| answer.result.is_ok()) {
            let locked: Vec<_> = locking.iter().flat_map(|one| one.machines()).collect();
            answers.extend(self.run_in_parallel(locking).await);
            restarts::require_election(&self.cleared.survey, &locked, self.executor.context)
                .await?;
            if self.had_leader(&locked) {
                self.await_swarm(&cluster, &[], &locked).await?;
            }
        }
        Ok(answers)
    }

    fn run_operation<'o>(&'o self, operation: &'o Operation) -> Pending<'o, ()> {
        Box::pin(async move {
            let output = self.executor.run_and_publish(self.dispatch(operation)?).await?;
            (self.observer)(operation, output.downcast_ref() != Some(&false));
            lock(&self.executor.outputs).push(output);
            Ok(())
        })
    }

    /// Runs a phase that an operation has found to be necessary, and that its description includes.
    async fn run_nested(&self, phase: Phase) -> Result<(), ClusterError> {
        let lent = lock(&self.locks).lend();
        self.executor.run_holding(&[phase], lent, self.observer).await
    }

    /// Releases the locks early, for an operation that deletes their files.
    fn release_locks(&self) {
        *lock(&self.locks) = HeldLocks::default();
    }
}

#[cfg(test)]
mod tests;

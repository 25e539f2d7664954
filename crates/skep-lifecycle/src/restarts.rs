//! Restarts engines in an order that keeps services running:
//!
//! - Without a swarm: all engines at once.
//! - Without running tasks: all workers and one manager at once; then the other managers one by
//!   one, the leader last.
//! - With running tasks: the workers without tasks at once; then groups of one manager and several
//!   workers, while each service keeps half of its nodes. The first machine and the leader restart
//!   alone, the leader after all other managers.
//! - If no manager responds: one by one.
//!
//! Each wave begins when all nodes are ready again and every affected service has as many tasks as
//! before, and is planned from the current tasks of each node. So a service on several nodes is
//! never completely down. Tasks that their restart policy does not replace are started again. After a failure, the remaining engines are not restarted. With `drain`,
//! tasks first move to other nodes, one node after the other, and the node's availability is
//! restored afterwards in any case.

mod drained;
mod election;
mod plan;
mod stopped_tasks;
mod workload;

use std::{ops::ControlFlow, time::Duration};

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError, MachineRecord,
    connect::answers::Answer,
    state::readiness::{NodeWait, Obstacle},
};
use skep_context::{Context, Polled, deadline_after, poll_for, scaled};
use skep_data::volumes::protect_ending_tasks;
use skep_guest::certificate::restart_engine;
use skep_model::{MachineName, Reason};
use skep_swarm::{Expected, SwarmError};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use self::drained::put_back;
pub(crate) use self::drained::{drain_node, give_back};
#[expect(deprecated, reason = "programs for earlier versions use it")]
pub use self::election::await_election;
#[doc(hidden)]
#[expect(deprecated, reason = "programs for earlier versions use it")]
#[deprecated]
pub use self::plan::How;
pub use self::plan::RestartOptions;
pub use self::stopped_tasks::StoppedTasks;
pub use self::{
    drained::{restore_availability, try_to_restore},
    election::require_election,
};
use self::{
    plan::{describe_restarts, next_wave},
    workload::{NodeLoad, SwarmLoad},
};

/// Timeout for nodes to be ready after their engines have restarted. It has room for an election and a repair.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

const READY_STEP: &str = "waiting for all nodes to be ready";

/// Interval between queries for nodes and tasks.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Restarts the engines of machines, in order.
///
/// # Errors
/// [`ClusterError::NoMachine`]; [`ClusterError::NoManager`] and [`ClusterError::Swarm`] if not all
/// nodes are ready at the end; [`ClusterError::Cancelled`]. Failures on single machines are in
/// their answers.
pub async fn engines(
    cluster: &Cluster,
    names: &[MachineName],
    drain: bool,
    context: Context<'_>,
) -> Result<Vec<Answer<()>>, ClusterError> {
    let machines = cluster.machines(names)?;
    let how = RestartOptions { drain, certain: true };
    protect_ending_tasks(cluster, names, context).await?;
    in_order(cluster, &machines, how, context, async |machine| {
        let guest = cluster.guest(machine, context.cancel).await?;
        let step = context.events.step(&machine.name, "restarting the engine");
        step.end_with(restart_engine(&guest, context.cancel).await)?;
        Ok(())
    })
    .await
}

/// Runs `work`, which may restart engines, for machines in order. First warns about the tasks that
/// this interrupts. After a failure, the remaining machines are skipped.
///
/// # Errors
/// As [`engines`].
pub async fn in_order<'m, T, F: Future<Output = Result<T, ClusterError>>>(
    cluster: &Cluster,
    machines: &[&'m MachineRecord],
    how: RestartOptions,
    context: Context<'_>,
    work: impl Fn(&'m MachineRecord) -> F,
) -> Result<Vec<Answer<T>>, ClusterError> {
    let Context { events, cancel, .. } = context;
    if machines.is_empty() {
        return Ok(Vec::new());
    }
    try_to_restore(cluster, context).await;
    let mut first = workload::observe_load(cluster, machines, cancel).await?;
    if matches!(first, SwarmLoad::Silent { .. }) {
        // Without the load, no restart waits for tasks, which is too much to lose by one missed query.
        first = workload::observe_load(cluster, machines, cancel).await?;
    }
    let names: Vec<_> = machines.iter().map(|machine| &machine.name).collect();
    if let Some(text) = describe_restarts(&first, &names, how) {
        events.warn("", text);
    }
    let restart = Restart { cluster, how, context };
    let mut answers: Vec<Answer<T>> = Vec::new();
    let mut left = names.clone();
    let mut waves = 0;
    while let Some(next) = left.first().copied() {
        if cancel.is_cancelled() {
            return Err(ClusterError::Cancelled);
        }
        if let Some(before) = answers.iter().find(|answer| answer.result.is_err()) {
            let reason = format!("skipped, because {} has not recovered", before.machine);
            answers.extend(left.iter().map(|name| {
                let reason = reason.clone().into();
                Answer { machine: (*name).clone(), result: Err(ClusterError::Request { reason }) }
            }));
            break;
        }
        let newer = match waves {
            0 => Ok(None),
            _ => restart.look_again(&first, machines).await,
        };
        let newer = match newer {
            Ok(newer) => newer,
            Err(error) => {
                left.retain(|name| *name != next);
                answers.push(Answer { machine: next.clone(), result: Err(error) });
                continue;
            }
        };
        let world = newer.as_ref().unwrap_or(&first);
        let wave = next_wave(world, &left, how, waves > 0);
        left.retain(|name| !wave.contains(name));
        let wave: Vec<_> =
            machines.iter().filter(|machine| wave.contains(&&machine.name)).copied().collect();
        answers.extend(restart.together(&wave, world, &work).await);
        waves += 1;
    }
    if cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    if answers.iter().all(|answer| answer.result.is_ok()) && !matches!(first, SwarmLoad::None) {
        // The last restart may have caused an election, after which all nodes report again.
        let was_ready = |name: &&MachineName| expected_node(&first, name.as_str()).is_some();
        let changed = Vec::from_iter(names.iter().copied().filter(was_ready).cloned());
        if waves > 1 && !changed.is_empty() {
            let step = events.step("", READY_STEP);
            step.end_with(restart.wait_for(&changed).require_ready().await)?;
        }
        restart.wait_for(&changed).settle(&[]).await?;
    }
    let place = |name: &MachineName| names.iter().position(|other| *other == name);
    answers.sort_by_key(|answer| place(&answer.machine));
    Ok(answers)
}

/// Returns the machines with which [`in_order`] would begin.
///
/// # Errors
/// As [`engines`].
pub async fn list_first_wave(
    cluster: &Cluster,
    machines: &[&MachineRecord],
    how: RestartOptions,
    cancel: &CancellationToken,
) -> Result<Vec<MachineName>, ClusterError> {
    let load = workload::observe_load(cluster, machines, cancel).await?;
    let names: Vec<_> = machines.iter().map(|machine| &machine.name).collect();
    Ok(next_wave(&load, &names, how, false).into_iter().cloned().collect())
}

/// The parameters of all restarts.
#[derive(Clone, Copy)]
struct Restart<'a> {
    cluster: &'a Cluster,
    how: RestartOptions,
    context: Context<'a>,
}

/// Returns the expected state of a machine's node after a restart, if it was ready before.
fn expected_node(world: &SwarmLoad, name: &str) -> Option<Expected> {
    let load = world.load(name).filter(|load| load.was_ready)?;
    let expected = Expected::id(&load.node);
    Some(if load.is_manager { expected.as_manager() } else { expected })
}

impl Restart<'_> {
    /// Runs `work` for the machines of one wave, and waits until nodes and tasks have recovered.
    async fn together<'m, T, F: Future<Output = Result<T, ClusterError>>>(
        &self,
        wave: &[&'m MachineRecord],
        world: &SwarmLoad,
        work: &impl Fn(&'m MachineRecord) -> F,
    ) -> Vec<Answer<T>> {
        let each = wave.iter().map(|machine| self.one(machine, world.load(&machine.name), work));
        let mut done = join_all(each).await;
        self.see_each_ready(wave, world, &mut done).await;
        // If a node is missing, its tasks are missing, too: there is nothing to wait for.
        if done.iter().all(Result::is_ok) {
            let mut ended = StoppedTasks::default();
            for load in done.iter().flatten().filter_map(|(_, interrupted)| *interrupted) {
                ended.services.extend(load.services.clone());
                ended.ids.extend(load.ids.iter().cloned());
                ended.starting.clone_from(&load.starting);
            }
            if let Err(error) = ended.until_running_again(self.cluster, self.context).await {
                // Missing tasks cannot be attributed to one of several machines.
                let reason = Reason::of(&error);
                for one in done.iter_mut().filter(|one| matches!(one, Ok((_, Some(_))))) {
                    *one = Err(ClusterError::Request { reason: reason.clone() });
                }
            }
        }
        let mut answers = Vec::new();
        for (machine, done) in wave.iter().zip(done) {
            let back = give_back(self.cluster, machine, self.context.events).await;
            let result = done.and_then(|(done, _)| back.map(|()| done));
            answers.push(Answer { machine: machine.name.clone(), result });
        }
        answers
    }

    /// Runs `work` for one machine. Returns its result, and the load that it has interrupted.
    async fn one<'m, 'l, T, F: Future<Output = Result<T, ClusterError>>>(
        &self,
        machine: &'m MachineRecord,
        load: Option<&'l NodeLoad>,
        work: &impl Fn(&'m MachineRecord) -> F,
    ) -> Result<(T, Option<&'l NodeLoad>), ClusterError> {
        let Some(load) = load.filter(|load| !load.tasks.is_empty()) else {
            return Ok((work(machine).await?, None));
        };
        if self.how.drain {
            drain_node(self.cluster, machine, &load.node, &load.availability, &[], self.context)
                .await?;
            // Its tasks run elsewhere by now, and nothing moves them back.
            return Ok((work(machine).await?, None));
        }
        // After a reboot, the engine may have the same process ID.
        let before = if self.how.certain { None } else { self.engine_process(machine).await };
        let done = work(machine).await?;
        // If `work` has not restarted the engine, its tasks still run: there is nothing to wait for.
        let restarted = before.is_none() || self.engine_process(machine).await != before;
        Ok((done, restarted.then_some(load)))
    }

    /// Returns the process ID of a machine's engine, to detect a restart.
    async fn engine_process(&self, machine: &MachineRecord) -> Option<String> {
        if !machine.system().has_login() {
            return None;
        }
        // On some hosts these are different directories: see `skep_guest::adopt::profile`.
        let script = "cat /run/docker.pid /var/run/docker.pid 2>/dev/null || :";
        let ask = skep_guest::Command::script("checking the running engine", script).as_root();
        // An unknown process counts as a restart, which is then waited for.
        let guest = self.cluster.guest(machine, self.context.cancel).await.ok()?;
        let text = guest.run(&ask, self.context.cancel).await.ok()?.text();
        Some(text).filter(|text| !text.is_empty())
    }

    /// Queries the load of all nodes again once they are ready, because restarts have moved tasks.
    /// Retries, because a restarted manager learns of its nodes and their tasks with a delay.
    /// Returns `None` if the first query did not find a swarm that responds.
    async fn look_again(
        &self,
        first: &SwarmLoad,
        machines: &[&MachineRecord],
    ) -> Result<Option<SwarmLoad>, ClusterError> {
        if !matches!(first, SwarmLoad::Swarm { .. }) {
            return Ok(None);
        }
        self.see_listed(first).await?;
        let cancel = self.context.cancel;
        let looked = poll_for(
            "the tasks of each node",
            cancel,
            POLL_INTERVAL,
            deadline_after(scaled(READY_TIMEOUT)),
            async || {
                let world = workload::observe_load(self.cluster, machines, cancel).await?;
                Ok::<_, ClusterError>(match world {
                    SwarmLoad::Swarm { .. } => ControlFlow::Break(world),
                    SwarmLoad::Silent { .. } | SwarmLoad::None => ControlFlow::Continue(world),
                })
            },
        );
        let reason = match looked.await? {
            Polled::Met(world) => return Ok(Some(world)),
            Polled::Cancelled(_) => return Err(ClusterError::Cancelled),
            Polled::Late(SwarmLoad::Silent { reason }) => {
                format!("cannot query the managers for its tasks: {reason}")
            }
            Polled::Late(_) => "it is no longer in a swarm".to_owned(),
        };
        Err(ClusterError::Request { reason: reason.into() })
    }

    /// Waits until the swarm lists all nodes that it had before, also those of other clusters, so that it can spare the
    /// next ones.
    async fn see_listed(&self, world: &SwarmLoad) -> Result<(), ClusterError> {
        let expected =
            Vec::from_iter(world.ready().into_iter().filter_map(|name| expected_node(world, name)));
        if expected.is_empty() {
            return Ok(());
        }
        let step = self.context.events.step("", READY_STEP);
        let end = deadline_after(scaled(READY_TIMEOUT));
        step.end_with(
            self.cluster.wait_until_ready(&expected, POLL_INTERVAL, end, self.context.cancel).await,
        )
    }

    /// Waits for the nodes of a wave that were ready before. A missing node is only its own machine's failure.
    async fn see_each_ready<T>(
        &self,
        wave: &[&MachineRecord],
        world: &SwarmLoad,
        done: &mut [Result<T, ClusterError>],
    ) {
        let each = wave.iter().map(|machine| &machine.name).zip(done);
        let each =
            Vec::from_iter(each.filter(|(name, done)| {
                done.is_ok() && expected_node(world, name.as_str()).is_some()
            }));
        if each.is_empty() {
            return;
        }
        let names = Vec::from_iter(each.iter().map(|(name, _)| (*name).clone()));
        let step = self.context.events.step("", READY_STEP);
        let begin = Instant::now();
        let polled = self.wait_for(&names).poll().await;
        let mut first = None;
        for (name, done) in each {
            let error = match polled.as_ref().map(|found| Obstacle::find(found, name)) {
                Ok(None) => continue,
                Ok(Some(obstacle)) => {
                    let deadline = Duration::from_secs(begin.elapsed().as_secs() + 1);
                    SwarmError::NotReady { deadline, waiting: vec![obstacle.to_string()] }.into()
                }
                Err(error) => ClusterError::Request { reason: Reason::of(error) },
            };
            first.get_or_insert_with(|| Reason::of(&error));
            *done = Err(error);
        }
        match first {
            None => step.done(),
            Some(reason) => step.failed(reason),
        }
    }

    fn wait_for<'w>(&'w self, changed: &'w [MachineName]) -> NodeWait<'w> {
        NodeWait::new(self.cluster, changed, self.context.within(scaled(READY_TIMEOUT)))
    }
}

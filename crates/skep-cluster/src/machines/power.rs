//! Starting, stopping and restarting of machines.

use std::time::Duration;

use futures_util::future::join_all;
use skep_context::{Context, pause, scaled};
use skep_guest::{Command, Guest, GuestError, Requirement, wait_until_ready};
use skep_machine::{DriverKind, MachineError, Provider, Readiness, System};
use skep_model::{Events, MachineName, MachineState, Reason, Role};
use skep_swarm::LocalState;
use tokio::time::Instant;

use crate::{
    Cluster, ClusterError, MachineRecord,
    certificates::machine as ca_certificates,
    connect::{
        answers::{Answer, all},
        engines::swarm_part,
    },
    guard::{Cleared, Loss, guard, one_by_one},
    images::{copy_for_drain, registry},
    machines::incomplete,
    restarts::Ended,
    state::{problems::set_clock, status::states},
    store::locks,
};

/// Interval between checks whether a host has rebooted.
const LOOK: Duration = Duration::from_millis(200);

/// Timeout for a cluster's lock that another command holds.
const LOCK: Duration = Duration::from_secs(60);

/// Timeout for reading a host's boot ID.
const ANSWER: Duration = Duration::from_secs(10);

/// A change of a machine's power state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    /// Start, and wait until the engine responds or the context's timeout is over.
    On,
    /// Shut the guest down, then power off.
    Off,
    /// Power off immediately.
    Cut,
    /// Stop and start. An adopted host reboots instead, because skep could not start it again.
    Again,
}

impl Power {
    /// Returns the kind of loss that this causes, if any.
    pub fn loss(self) -> Option<Loss> {
        match self {
            Power::On => None,
            Power::Off | Power::Cut => Some(Loss::Stop),
            Power::Again => Some(Loss::Restart),
        }
    }
}

/// Changes the power state of machines in parallel; managers restart one by one. Machines that are
/// already in the desired state are success.
///
/// # Errors
/// [`ClusterError::NoMachine`], and [`ClusterError::Guarded`] unless forced, before anything
/// changes; [`ClusterError::Partly`] with the machines that failed; [`ClusterError::Store`] if
/// another command uses one of them; [`ClusterError::Cancelled`].
pub async fn power(
    cluster: &Cluster,
    names: &[String],
    power: Power,
    force: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let machines = cluster.machines(names)?;
    let record = cluster.record();
    let own = machines.iter().map(|machine| &machine.name);
    let _locks = locks::machines(cluster.home(), &record.name, own)?;
    let driver = cluster.home().provider(record.driver);
    let driver = driver.as_ref();
    let mut cleared = Cleared::default();
    let mut lock = None;
    if let Some(loss) = power.loss() {
        // Two commands that stop one manager each could together cost the quorum: the second one
        // checks after the first has finished.
        lock =
            Some(locks::cluster(cluster.home(), &record.name, context.within(scaled(LOCK))).await?);
        let names: Vec<MachineName> = machines.iter().map(|one| one.name.clone()).collect();
        cleared = guard(cluster, &names, loss, force, context).await?;
        // Saved now, because machines that are off cannot be queried.
        cleared.survey.save_in(cluster.home(), &record.name, |_| {})?;
    }
    if power == Power::Off {
        copy_for_drain(cluster, &cleared.nodes(), true, context).await?;
    }
    if !cleared.takes_managers(record) {
        drop(lock.take());
    }
    // A machine that was stopped a moment ago still has tasks in the swarm's list.
    let starting = match power {
        Power::Again => machines.clone(),
        Power::On => {
            let is_off = |one: &(MachineRecord, MachineState)| one.1 != MachineState::Running;
            let (off, on): (Vec<_>, Vec<_>) = states(cluster).await?.into_iter().partition(is_off);
            let has_manager = on.iter().any(|(one, _)| one.role == Some(Role::Manager));
            let starts = |machine: &&MachineRecord| {
                has_manager && off.iter().any(|(one, _)| one == *machine)
            };
            machines.iter().copied().filter(starts).collect()
        }
        Power::Off | Power::Cut => Vec::new(),
    };
    let ended = Ended::find_at_risk(cluster, &starting, context.cancel).await;
    let work = |machine| switch(cluster, machine, power, driver, context);
    let failures = one_by_one(cluster, &cleared.survey, power.loss(), &machines, context, work);
    let failures = failures.await;
    drop(lock);
    if context.cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    if failures.is_empty() {
        if matches!(power, Power::On | Power::Again) {
            check_nodes(cluster, &machines, context).await?;
        }
        // A manager that has restarted may need its unlock key first.
        let locks = |name| cleared.survey.local(name).is_some_and(|local| local.auto_lock);
        if !cleared.machines.iter().any(locks) {
            ended.until_running_again(cluster, context).await?;
        }
        return incomplete::keep(cluster, machines);
    }
    Err(ClusterError::Partly { failures, of: machines.len() })
}

/// Runs `work` for machines in parallel, without a guard. The caller holds the locks.
pub(crate) async fn all_at_once<'m, F: Future<Output = Result<(), ClusterError>>>(
    machines: &[&'m MachineRecord],
    context: Context<'_>,
    work: impl Fn(&'m MachineRecord) -> F,
) -> Result<(), ClusterError> {
    let done = join_all(machines.iter().map(|machine| async {
        Answer { machine: machine.name.clone(), result: work(machine).await }
    }));
    let done = all(done.await);
    if context.cancel.is_cancelled() { Err(ClusterError::Cancelled) } else { done.map(drop) }
}

pub(crate) async fn switch(
    cluster: &Cluster,
    machine: &MachineRecord,
    power: Power,
    driver: &dyn Provider,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Context { events, cancel, .. } = context;
    let (id, system) = (cluster.id(machine), machine.system());
    match power {
        Power::Again if system == System::Found => return reboot(cluster, machine, context).await,
        Power::Cut => return Ok(at(events, machine, "killing", driver.kill(&id, context)).await?),
        Power::Off | Power::Again => {
            at(events, machine, "stopping", driver.stop(&id, context)).await?;
        }
        Power::On => {}
    }
    if power == Power::Off {
        return Ok(());
    }
    at(events, machine, "starting", driver.start(&id, context)).await?;
    if !system.has_login() {
        return Ok(());
    }
    let access = cluster.access(machine)?;
    let ready = Box::pin(async {
        let guest = Guest::wait(&access, context).await?;
        wait_until_ready(&guest, &[Requirement::engine()], context).await.map(|()| guest)
    });
    let guest = Readiness::new(driver, id, context).while_it_runs(ready).await??;
    // Its clock stops while it is paused or saved. QEMU's driver sets clocks itself.
    if cluster.record().driver == DriverKind::Virtualbox {
        Box::pin(set_clock(cluster, machine, context)).await;
    }
    if system == System::Skep
        && let Err(error) = registry::bring(cluster, machine, &guest, context).await
    {
        if cancel.is_cancelled() {
            return Err(error);
        }
        let text = format!("it cannot reach the cluster's registry: {error}");
        events.warn(&machine.name, Reason::about(text, &error));
    }
    ca_certificates::catch_up(cluster, machine, &guest, context).await
}

/// Returns an error with the machines whose nodes cannot start. Managers list them as ready for some seconds.
pub(crate) async fn check_nodes(
    cluster: &Cluster,
    machines: &[&MachineRecord],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    all_at_once(machines, context, async |machine| {
        if machine.node.is_none() {
            return Ok(());
        }
        let local = swarm_part(cluster, machine.name.as_str(), context.cancel).await;
        let Some(local) = local.ok().filter(LocalState::is_broken) else { return Ok(()) };
        Err(ClusterError::NotManager { machine: machine.name.clone(), local: Box::new(local) })
    })
    .await
}

/// Runs `work` for a machine as a step. Nothing happens to a machine that is only an engine's URL, so no step is shown.
pub(crate) async fn at(
    events: &Events,
    machine: &MachineRecord,
    step: &str,
    work: impl Future<Output = Result<(), MachineError>>,
) -> Result<(), MachineError> {
    if !machine.system().has_login() {
        return work.await;
    }
    let step = events.step(&machine.name, step);
    step.end_with(work.await)
}

/// Reboots a host, and waits until its boot ID has changed.
async fn reboot(
    cluster: &Cluster,
    machine: &MachineRecord,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Context { timeout, events, cancel } = context;
    let access = cluster.access(machine)?;
    let step = events.step(&machine.name, "restarting");
    let silent = Events::none();
    let quiet = Context { events: &silent, ..context };
    let rebooted = async {
        let guest = Guest::connect(&access, cancel).await?;
        let before = guest.run(&boot(), cancel).await?.text();
        // The connection may end before the command returns.
        let asked = guest.run(&Command::new("reboot").as_root(), cancel).await;
        if let Err(error @ GuestError::Failed { .. }) = asked {
            return Err(error);
        }
        let end = Instant::now() + timeout;
        loop {
            // An SSH master whose host is gone would delay the login.
            let _ = Guest::close_master(&access, cancel).await;
            let left = end.saturating_duration_since(Instant::now());
            let guest = Guest::wait(&access, quiet.within(left)).await?;
            match guest.run(&boot(), cancel).await {
                Ok(output) if output.text() != before => return Ok(guest),
                Err(error @ GuestError::Cancelled { .. }) => return Err(error),
                // The host is still shutting down, or the connection was lost with it.
                Ok(_) | Err(_) => {}
            }
            pause(cancel, scaled(LOOK)).await;
        }
    };
    let guest = step.end_with(rebooted.await)?;
    wait_until_ready(&guest, &[Requirement::engine()], context).await?;
    ca_certificates::catch_up(cluster, machine, &guest, context).await
}

/// Returns the command that prints a host's boot ID.
fn boot() -> Command {
    Command::new("cat").arg("/proc/sys/kernel/random/boot_id").deadline(ANSWER)
}

//! Starting, stopping and restarting of machines.

use std::{ops::ControlFlow, time::Duration};

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError, MachineRecord,
    certificates::machine as ca_certificates,
    connect::{
        answers::{Answer, all},
        engines::swarm_part,
    },
    state::problems::set_clock,
};
use skep_context::{Context, poll_for};
use skep_guest::{Command, Guest, GuestError, Requirement, wait_until_ready};
use skep_machine::{DriverKind, MachineError, Provider, Readiness, System};
use skep_model::{Events, MachineName, MachineState, Reason};
use skep_swarm::LocalState;
use tokio::time::Instant;

use crate::{
    guard::Loss,
    machines::{gone, incomplete, pruned::recreate_if_pruned, registry},
};

/// Interval between checks whether a host has rebooted.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Timeout for reading a host's boot ID.
const BOOT_ID_TIMEOUT: Duration = Duration::from_secs(10);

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

/// Changes the power state of a machine. One that is already in the desired state is success.
pub async fn switch_and_check(
    cluster: &Cluster,
    name: &MachineName,
    power: Power,
    from: MachineState,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let machine = cluster.machine(name.as_str())?;
    let driver = cluster.home().provider(cluster.record().driver);
    let switch = Box::pin(async {
        if power == Power::On && !from.exists() {
            recreate_if_pruned(cluster, name, context).await?;
        }
        switch_power(cluster, machine, power, from, driver.as_ref(), context).await
    });
    match power {
        Power::On => Box::pin(gone::start_alone(cluster, name, switch, context)).await?,
        Power::Off | Power::Cut | Power::Again => switch.await?,
    }
    if matches!(power, Power::On | Power::Again) {
        check_node(cluster, machine, context).await?;
    }
    incomplete::clear_marks(cluster, [machine])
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

pub(crate) async fn switch_power(
    cluster: &Cluster,
    machine: &MachineRecord,
    power: Power,
    from: MachineState,
    driver: &dyn Provider,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Context { events, cancel, .. } = context;
    let id = cluster.id(machine);
    let system = machine.system();
    match power {
        Power::Again if system == System::Found => {
            return reboot_host(cluster, machine, context).await;
        }
        Power::Cut => {
            return Ok(run_as_step(events, machine, "killing", driver.kill(&id, context)).await?);
        }
        Power::Off | Power::Again => {
            run_as_step(events, machine, "stopping", driver.stop(&id, context)).await?;
        }
        Power::On => {}
    }
    if power == Power::Off {
        return Ok(());
    }
    run_as_step(events, machine, "starting", driver.start(&id, context)).await?;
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
        && let Err(error) = registry::attach_machine(cluster, machine, &guest, context).await
    {
        if cancel.is_cancelled() {
            return Err(error);
        }
        let text = format!("it cannot reach the cluster's registry: {error}");
        events.warn(&machine.name, Reason::about(text, &error));
    }
    if power == Power::On && from == MachineState::Running {
        // Missed certificates restart its engine, which needs a step and the order of restarts: `up` has both.
        return Ok(());
    }
    ca_certificates::catch_up(cluster, machine, &guest, context).await
}

/// Returns an error if a machine's node cannot start. Managers list it as ready for some seconds.
pub(crate) async fn check_node(
    cluster: &Cluster,
    machine: &MachineRecord,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if machine.node.is_none() {
        return Ok(());
    }
    let local = swarm_part(cluster, machine.name.as_str(), context.cancel).await;
    let Some(local) = local.ok().filter(LocalState::is_broken) else { return Ok(()) };
    Err(ClusterError::NotManager { machine: machine.name.clone(), local: Box::new(local) })
}

/// Runs `work` for a machine as a step. Nothing happens to a machine that is only an engine's URL, so no step is shown.
pub(crate) async fn run_as_step(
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
async fn reboot_host(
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
        let before = guest.run(&boot_id_command(), cancel).await?.text();
        // The connection may end before the command returns.
        let asked = guest.run(&Command::new("reboot").as_root(), cancel).await;
        if let Err(error @ GuestError::Failed { .. }) = asked {
            return Err(error);
        }
        let end = context.deadline();
        let polled = poll_for("a reboot", cancel, POLL_INTERVAL, end, || async {
            // An SSH master whose host is gone would delay the login.
            let _ = Guest::close_master(&access, cancel).await;
            let left = end.saturating_duration_since(Instant::now());
            let guest = Guest::wait(&access, quiet.within(left)).await?;
            match guest.run(&boot_id_command(), cancel).await {
                Ok(output) if output.text() != before => Ok(ControlFlow::Break(guest)),
                Ok(_) => Ok(ControlFlow::Continue("it has not shut down".to_owned())),
                Err(error @ GuestError::Cancelled { .. }) => Err(error),
                // The connection was lost with the host.
                Err(error) => Ok(ControlFlow::Continue(error.to_string())),
            }
        });
        polled.await?.met().map_err(|stderr| GuestError::Deadline {
            machine: machine.name.to_string(),
            what: "`reboot`".into(),
            deadline: timeout,
            stderr,
        })
    };
    let guest = step.end_with(rebooted.await)?;
    wait_until_ready(&guest, &[Requirement::engine()], context).await?;
    ca_certificates::catch_up(cluster, machine, &guest, context).await
}

/// Returns the command that prints a host's boot ID.
fn boot_id_command() -> Command {
    Command::new("cat").arg("/proc/sys/kernel/random/boot_id").deadline(BOOT_ID_TIMEOUT)
}

//! Provisioning of one machine, from its record to a responding engine:
//!
//! ```text
//!  plan      parameters for the driver, with keys and seed
//!  make      creates the machine if necessary, and starts it
//!  finish    waits for it, and configures what its seed could not contain: later certificates, or
//!            an adopted host
//! ```

mod plan;

use std::{ops::ControlFlow, time::Duration};

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    certificates::{machine as ca_certificates, tls},
    engine_options,
};
use skep_context::{Context, Polled, Unmet, deadline_after, poll_for, scaled};
use skep_engine::Engine;
use skep_guest::{
    Command,
    certificate::{restart_engine, restart_engine_within},
    settings,
};
use skep_machine::{MachineError, Provider, Readiness, System, Work};
use skep_model::MachineState;
use skep_pki::Authority;
use skep_store::Journal;
use skep_swarm::{NodeState, Swarm};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

pub use self::plan::machine_plan;
use crate::machines::{
    adopt::{self, Allowed},
    registry,
};

/// Succeeds if the engine runs, or if runit is about to start it.
const RUNS: &str = "pidof dockerd >/dev/null || sv status docker 2>/dev/null | grep -q '^run:'";

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for each query of a running machine and its engine.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for an engine to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Creates, starts and configures machines. Borrows what all of them need.
pub struct MachineProvisioner<'a> {
    pub cluster: &'a Cluster,
    pub driver: &'a dyn Provider,
    pub authority: &'a Authority,
    pub journal: &'a Journal,
    pub allowed: Allowed,
    pub context: Context<'a>,
}

/// A machine whose engine responds.
pub struct Provisioned {
    pub engine: Engine,
    /// Whether the engine was running already, and must restart to read its new certificates. That
    /// happens after all machines are up: see [`crate::restarts`].
    pub restart_due: bool,
}

impl<'a> MachineProvisioner<'a> {
    /// Creates or starts one machine, depending on its state, and configures it.
    pub async fn start_and_configure(
        &self,
        machine: &MachineRecord,
        state: MachineState,
    ) -> Result<Provisioned, ClusterError> {
        self.make(machine, state).await?;
        self.finish(machine, state).await
    }

    pub(crate) async fn create(&self, machine: &MachineRecord) -> Result<(), ClusterError> {
        let work = Work { journal: self.journal, context: self.context };
        let plan = machine_plan(self.cluster, machine, self.authority)?;
        let home = self.cluster.home();
        let version = self.cluster.read_chosen_engine(&machine.name)?;
        // A driver has one guest system for its new machines.
        let other = (version != home.engine_version)
            .then(|| home.clone().with_engine_version(version).provider(machine.options.clone()));
        Ok(other.as_deref().unwrap_or(self.driver).create(&plan, work).await?)
    }

    /// Makes sure that a machine runs and publishes its ports.
    pub(crate) async fn make(
        &self,
        machine: &MachineRecord,
        state: MachineState,
    ) -> Result<(), ClusterError> {
        let id = self.cluster.id(machine);
        let ports = &self.cluster.record().publish;
        if state == MachineState::Running {
            return Ok(self.driver.publish(&id, ports, self.context).await?);
        }
        let step = if state.exists() { "starting" } else { "creating" };
        let step = self.context.events.step(&machine.name, step);
        let power_on = async {
            if !state.exists() {
                // Certificates of an earlier machine of this name are not on the new one.
                ca_certificates::forget(self.cluster, machine)?;
            }
            // Also for an existing machine: the driver keeps it, unless it was never started. Then
            // it is recreated, because its seed may be missing.
            self.create(machine).await?;
            if state.exists() {
                // A new one was created with its ports.
                self.driver.publish(&id, ports, self.context).await?;
            }
            match self.driver.start(&id, self.context).await {
                // The machine was removed outside of skep meanwhile.
                Err(MachineError::NoSuchMachine { .. }) => {
                    self.create(machine).await?;
                    self.driver.start(&id, self.context).await?;
                }
                started => started?,
            }
            Ok(())
        };
        step.end_with(power_on.await)
    }

    /// Waits for a machine that was started, and configures what its seed does not contain.
    pub(crate) async fn finish(
        &self,
        machine: &MachineRecord,
        state: MachineState,
    ) -> Result<Provisioned, ClusterError> {
        let Self { cluster, authority, context, .. } = *self;
        if machine.system() == System::Found && state == MachineState::Running {
            // An adopted host. Only certificates may have been added since.
            let guest = cluster.guest(machine, context.cancel).await?;
            let restart_due = ca_certificates::install(cluster, machine, &guest, context).await?;
            let engine = cluster.engine(machine, context.cancel).await?;
            return Ok(Provisioned { engine, restart_due });
        }
        if machine.system().is_configured_over_ssh() {
            let engine = self.adopt(machine).await?;
            return Ok(Provisioned { engine, restart_due: false });
        }
        if state == MachineState::Running {
            revive_engine(cluster, machine, context).await?;
        }
        let guest = self.waiter(machine).ready(&cluster.access(machine)?).await?;
        let engine = cluster.engine(machine, context.cancel).await?;
        // A new machine has its certificates in its seed. Others may have been created before these were added.
        let due = state.exists()
            && tls::update(cluster, machine, authority, &guest, false, context).await?;
        if state != MachineState::Running {
            registry::attach_machine(cluster, machine, &guest, context).await?;
        }
        let restart_due = due && state == MachineState::Running;
        if due && !restart_due {
            // The machine has just been started, so this interrupts no tasks.
            let step = context.events.step(&machine.name, "restarting the engine");
            step.end_with(restart_engine(&guest, context.cancel).await)?;
        }
        Ok(Provisioned { engine, restart_due })
    }

    /// Connects to the engine of a machine that has resumed. It needs no checks of its readiness, which are slow under
    /// emulation, unless an overloaded host lets the first login time out.
    pub async fn connect(&self, machine: &MachineRecord) -> Result<Engine, ClusterError> {
        let Self { cluster, context, .. } = self;
        let waiter = self.waiter(machine);
        let step = context.events.step(&machine.name, "connecting to the engine");
        let connected = async {
            match waiter.while_it_runs(cluster.engine(machine, context.cancel)).await? {
                Err(error) if !error.is_cancelled() => {
                    waiter.ready(&cluster.access(machine)?).await?;
                    cluster.engine(machine, context.cancel).await
                }
                connected => connected,
            }
        };
        step.end_with(Box::pin(connected).await)
    }

    /// Returns a waiter that stops waiting when the machine stops.
    pub fn waiter(&self, machine: &MachineRecord) -> Readiness<'a> {
        let Self { cluster, driver, context, .. } = *self;
        Readiness::new(driver, cluster.id(machine), context)
    }

    /// Configures a machine over SSH that is not configured by a seed.
    async fn adopt(&self, machine: &MachineRecord) -> Result<Engine, ClusterError> {
        let Self { cluster, authority, context, .. } = *self;
        // Boxed because the future is large, and most machines do not need it.
        let adopted =
            Box::pin(adopt::adopt_host(cluster, machine, authority, self.allowed, context));
        if machine.system() == System::Found {
            // The driver would query the host's sshd, which limits connections without a login.
            return adopted.await;
        }
        self.waiter(machine).while_it_runs(adopted).await?
    }
}

/// Starts the engine of a running machine if it has stopped. Waits for one that is starting or
/// slow, and restarts it if its node is down in the swarm. Does nothing if the machine rejects
/// logins.
pub async fn revive_engine(
    cluster: &Cluster,
    machine: &MachineRecord,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    let looked = poll_for(
        "a starting engine",
        cancel,
        POLL_INTERVAL,
        deadline_after(scaled(START_TIMEOUT)),
        async || {
            if let Ok(Ok(_)) = timeout(scaled(QUERY_TIMEOUT), cluster.engine(machine, cancel)).await
            {
                return Ok::<_, ClusterError>(ControlFlow::Break(None));
            }
            let Ok(Ok(guest)) =
                timeout(scaled(QUERY_TIMEOUT), cluster.guest(machine, cancel)).await
            else {
                return Ok(ControlFlow::Break(None));
            };
            let runs =
                Command::script("looking for the engine", RUNS).as_root().deadline(QUERY_TIMEOUT);
            Ok(match guest.run_any(&runs, cancel).await {
                Ok(output) if output.code == 0 => {
                    ControlFlow::Continue(Unmet::new("it runs, but does not respond", guest))
                }
                Ok(_) => ControlFlow::Break(Some(guest)),
                Err(_) => ControlFlow::Break(None),
            })
        },
    );
    let stopped = match looked.await? {
        Polled::Met(stopped) => stopped,
        Polled::Late(slow) => is_down(cluster, machine, cancel).await.then_some(slow.seen),
        Polled::Cancelled(_) => return Err(ClusterError::Cancelled),
    };
    let Some(guest) = stopped else { return Ok(()) };
    let step = context.events.step(&machine.name, "restarting its engine");
    let started = async {
        if machine.system() == System::Skep {
            // Wrong settings may be what keeps the engine from starting.
            let wanted = engine_options::daemon_json(&machine.engine)?;
            settings::set(&guest, &[], &wanted, cancel).await?;
        }
        Ok::<_, ClusterError>(restart_engine_within(&guest, context.timeout, cancel).await?)
    };
    step.end_with(started.await)
}

/// Whether a manager reports a machine's node as down. A missing response does not count, because it
/// may be due to this host's network.
pub async fn is_down(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> bool {
    let Ok((engine, _)) = cluster.manager(cancel).await else { return false };
    // Only a report counts.
    let nodes = Swarm::new(&engine).nodes(cancel).await.unwrap_or_default();
    let own = nodes.iter().find(|node| Some(&node.id) == machine.node.as_ref());
    own.is_some_and(|node| node.state == NodeState::Down)
}

//! A fake driver, for tests of code that uses drivers.
//!
//! It keeps machines in memory, follows the state machine of [`skep_model::machine`], and can be
//! told to fail. It passes the same contract tests as the real drivers.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::Ipv4Addr,
    panic::{RefUnwindSafe, UnwindSafe},
    path::Path,
    sync::{Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use ipnet::Ipv4Net;
use skep_context::Context;
use skep_model::{Check, ClusterName, MachineName, MachineState, Port, Size, Transition};
use skep_os::Seed;
use skep_store::Resource;
use tokio_util::sync::CancellationToken;

use crate::{
    DriverOptions, MachineError, MachineId, MachinePlan, Reach, Request, Work,
    roles::{Discovery, Lifecycle, Networking, PowerControl, Suspension, SystemReplacement},
    storage, subnet,
};

/// A driver whose machines exist only in memory.
#[derive(Debug, Default)]
pub struct FakeDriver {
    inner: Mutex<Inner>,
    observer: OnceLock<Observer>,
}

struct Observer(Box<dyn Fn() + Send + Sync>);

// The driver was unwind safe without an observer, which only reads it.
impl UnwindSafe for Observer {}
impl RefUnwindSafe for Observer {}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct Inner {
    networks: BTreeMap<ClusterName, Ipv4Net>,
    machines: BTreeMap<MachineId, MachineState>,
    disks: BTreeMap<MachineId, Disk>,
    /// The seed with which each machine was last created.
    seeds: BTreeMap<MachineId, Seed>,
    /// The guest system of each machine, and that of new ones.
    systems: BTreeMap<MachineId, String>,
    current_system: String,
    made: usize,
    pause: Duration,
    refuses: Option<(MachineName, Transition)>,
    refuses_clusters: bool,
    refuses_saved: bool,
    reconfigures: bool,
}

/// The disk of a fake machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disk {
    /// Distinguishes it from every other disk of the driver.
    pub number: usize,
    pub address: Ipv4Addr,
    /// The engine's certificate from its seed, as PEM.
    pub certificate: String,
}

impl Inner {
    fn add_disk(&mut self, plan: &MachinePlan) {
        self.seeds.insert(plan.id.clone(), plan.seed.clone());
        if self.disks.contains_key(&plan.id) {
            return;
        }
        self.made += 1;
        self.systems.insert(plan.id.clone(), self.current_system.clone());
        let certificate = plan.seed.tls.as_ref().map(|tls| tls.certificate.clone());
        let certificate = certificate.unwrap_or_default();
        let disk = Disk { number: self.made, address: plan.address, certificate };
        self.disks.insert(plan.id.clone(), disk);
    }

    fn check_refusal(&self, id: &MachineId, transition: Transition) -> Result<(), MachineError> {
        if self.refuses.as_ref() != Some(&(id.machine.clone(), transition)) {
            return Ok(());
        }
        Err(id.refuse("change", "the fake driver was told to refuse"))
    }
}

impl FakeDriver {
    /// Creates a driver without machines.
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes `transition` fail on machines called `machine` from now on.
    pub fn refuse(&self, machine: MachineName, transition: Transition) {
        self.lock().refuses = Some((machine, transition));
    }

    /// Makes the preparation of clusters fail from now on, as without hardware acceleration.
    pub fn refuse_to_prepare(&self) {
        self.lock().refuses_clusters = true;
    }

    /// Makes [`Suspension::can_resume`] fail from now on, as after a change of the QEMU version.
    pub fn refuse_to_resume(&self) {
        self.lock().refuses_saved = true;
    }

    /// Lets all operations succeed again.
    pub fn clear_failure(&self) {
        let mut inner = self.lock();
        inner.refuses = None;
        inner.refuses_clusters = false;
        inner.refuses_saved = false;
    }

    /// Makes every operation take some time, half of it before its effect.
    pub fn take_time(&self, time: Duration) {
        self.lock().pause = time / 2;
    }

    /// Lets machines be resized, which needs their restart, and lets ports of 127.0.0.1 be forwarded to them.
    pub fn allow_reconfiguration(&self) {
        self.lock().reconfigures = true;
    }

    /// Sets the guest system that new and upgraded machines get.
    pub fn release_system(&self, system: &str) {
        self.lock().current_system = system.into();
    }

    /// Returns the guest system of a machine's latest disk.
    pub fn system(&self, id: &MachineId) -> Option<String> {
        self.lock().systems.get(id).cloned()
    }

    /// Calls `observer` after each change of [`machines`](Self::machines). Only the first observer is kept.
    pub fn on_change(&self, observer: impl Fn() + Send + Sync + 'static) {
        self.observer.get_or_init(|| Observer(Box::new(observer)));
    }

    fn notify(&self) {
        if let Some(Observer(observer)) = self.observer.get() {
            observer();
        }
    }

    /// Returns all machines with their disks. A machine whose disk is left is [`MachineState::Absent`].
    pub fn machines(&self) -> Vec<(MachineId, MachineState, Disk)> {
        let inner = self.lock();
        let state = |id| inner.machines.get(id).copied().unwrap_or(MachineState::Absent);
        inner.disks.iter().map(|(id, disk)| (id.clone(), state(id), disk.clone())).collect()
    }

    /// Returns the seed with which a machine was last created.
    pub fn seed(&self, id: &MachineId) -> Option<Seed> {
        self.lock().seeds.get(id).cloned()
    }

    async fn pause(&self) {
        let pause = self.lock().pause;
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }

    /// Removes a machine, as if by another program than skep.
    pub fn lose(&self, id: &MachineId) {
        let mut inner = self.lock();
        inner.machines.remove(id);
        inner.disks.remove(id);
        drop(inner);
        self.notify();
    }

    /// Removes a machine without its disk, as `docker container prune` does.
    pub fn prune(&self, id: &MachineId) {
        self.lock().machines.remove(id);
        self.notify();
    }

    fn check(cancel: &CancellationToken) -> Result<(), MachineError> {
        if cancel.is_cancelled() { Err(MachineError::Cancelled) } else { Ok(()) }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn apply(&self, id: &MachineId, transition: Transition) -> Result<(), MachineError> {
        let mut inner = self.lock();
        inner.check_refusal(id, transition)?;
        let state = inner.machines.get(id).copied().unwrap_or(MachineState::Absent);
        match state.after(transition) {
            Some(MachineState::Absent) => {
                inner.machines.remove(id);
                inner.disks.remove(id);
            }
            Some(next) => {
                inner.machines.insert(id.clone(), next);
            }
            None => return Err(id.missing()),
        }
        drop(inner);
        self.notify();
        Ok(())
    }
}

/// Returns the first free network of loopback addresses: this host itself refuses connections to
/// fake machines, and no packet leaves it.
fn on_loopback(taken: &[subnet::Taken]) -> Result<Ipv4Net, MachineError> {
    (0..=255)
        .map(|third| Ipv4Net::new_assert(Ipv4Addr::new(127, 77, third, 0), 24))
        .find(|net| !taken.iter().any(|other| other.subnet == *net))
        .ok_or(MachineError::NoFreeSubnet)
}

fn machine_resource(id: &MachineId) -> Resource {
    storage::of_machine(storage::kind::MACHINE, id)
}

#[async_trait]
impl Lifecycle for FakeDriver {
    async fn preflight(&self, _: &Request, _: Context<'_>) -> Vec<Check> {
        vec![Check::pass("memory", "this process's own")]
    }

    async fn prepare(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        work: Work<'_>,
    ) -> Result<Option<Ipv4Net>, MachineError> {
        if self.lock().refuses_clusters {
            let (why, fix) = ("the fake driver was told to refuse".into(), "ask for less".into());
            return Err(MachineError::Acceleration { accel: "kvm", why, fix });
        }
        let network = Resource::new("network", cluster.as_str());
        work.journal.intent(&network)?;
        Self::check(work.context.cancel)?;
        let chosen = {
            let mut inner = self.lock();
            let taken: Vec<_> = inner
                .networks
                .iter()
                .filter(|(other, _)| *other != cluster)
                .map(|(other, &subnet)| subnet::Taken { subnet, by: format!("cluster {other}") })
                .collect();
            let is_free = |own| !taken.iter().any(|one| one.subnet == own);
            let chosen = match (inner.networks.get(cluster), wanted) {
                (Some(&existing), _) => existing,
                // A network that this driver has chosen before.
                (None, Some(own)) if own.network().is_loopback() && is_free(own) => own,
                (None, Some(wanted)) => subnet::accept(wanted, &taken)?,
                (None, None) => on_loopback(&taken)?,
            };
            inner.networks.insert(cluster.clone(), chosen);
            chosen
        };
        work.journal.made(&network)?;
        Ok(Some(chosen))
    }

    async fn create(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError> {
        let resource = machine_resource(&plan.id);
        work.journal.intent(&resource)?;
        Self::check(work.context.cancel)?;
        self.pause().await;
        if let Err(refused) = self.apply(&plan.id, Transition::Create) {
            // It was rejected before anything was created.
            work.journal.gone(&resource)?;
            return Err(refused);
        }
        self.lock().add_disk(plan);
        self.notify();
        self.pause().await;
        Ok(work.journal.made(&resource)?)
    }

    async fn resize(&self, id: &MachineId, _: Size, _: Context<'_>) -> Result<bool, MachineError> {
        let inner = self.lock();
        match inner.machines.get(id) {
            _ if !inner.reconfigures => {
                Err(id.refuse("resize", "its driver cannot resize machines"))
            }
            Some(state) => Ok(*state == MachineState::Running),
            None => Err(id.missing()),
        }
    }

    fn system_replacement(&self) -> Option<&dyn SystemReplacement> {
        Some(self)
    }

    async fn remove(&self, id: &MachineId, work: Work<'_>) -> Result<(), MachineError> {
        Self::check(work.context.cancel)?;
        work.journal.going(&machine_resource(id))?;
        self.pause().await;
        self.apply(id, Transition::Remove)?;
        self.pause().await;
        Ok(work.journal.gone(&machine_resource(id))?)
    }

    async fn remove_resource(
        &self,
        _: &ClusterName,
        found: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        Self::check(work.context.cancel)?;
        work.journal.going(found)?;
        self.pause().await;
        {
            let mut inner = self.lock();
            let machine = inner.machines.keys().find(|id| machine_resource(id) == *found);
            machine.map_or(Ok(()), |id| inner.check_refusal(id, Transition::Remove))?;
            inner.machines.retain(|id, _| machine_resource(id) != *found);
            inner.disks.retain(|id, _| machine_resource(id) != *found);
            inner.networks.retain(|name, _| found.kind != "network" || name.as_str() != found.name);
        }
        self.notify();
        Ok(work.journal.gone(found)?)
    }
}

#[async_trait]
impl SystemReplacement for FakeDriver {
    fn current_system(&self) -> Result<String, MachineError> {
        Ok(self.lock().current_system.clone())
    }

    async fn prepare_system(&self, work: Work<'_>) -> Result<(), MachineError> {
        Self::check(work.context.cancel)
    }

    async fn system_of(&self, id: &MachineId) -> Result<String, MachineError> {
        self.system(id).ok_or_else(|| id.missing())
    }

    async fn replace_system(
        &self,
        plan: &MachinePlan,
        system: &str,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        Self::check(work.context.cancel)?;
        self.pause().await;
        self.lock().systems.insert(plan.id.clone(), system.into());
        self.pause().await;
        Ok(())
    }
}

#[async_trait]
impl PowerControl for FakeDriver {
    async fn start(
        &self,
        id: &MachineId,
        Context { cancel, .. }: Context<'_>,
    ) -> Result<(), MachineError> {
        Self::check(cancel)?;
        self.pause().await;
        self.apply(id, Transition::Start)?;
        self.pause().await;
        Ok(())
    }

    async fn stop(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        Self::check(context.cancel)?;
        self.pause().await;
        self.apply(id, Transition::Stop)?;
        self.pause().await;
        Ok(())
    }

    async fn kill(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        Self::check(context.cancel)?;
        self.pause().await;
        self.apply(id, Transition::Kill)?;
        self.pause().await;
        Ok(())
    }

    async fn states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        let inner = self.lock();
        let of_cluster = inner.machines.iter().filter(|(id, _)| id.cluster == *cluster);
        Ok(of_cluster.map(|(id, &state)| (id.machine.clone(), state)).collect())
    }

    async fn console(&self, id: &MachineId) -> Result<String, MachineError> {
        match self.lock().machines.get(id) {
            Some(_) => Ok("a fake machine says nothing".into()),
            None => Err(id.missing()),
        }
    }
}

#[async_trait]
impl Networking for FakeDriver {
    fn reach(
        &self,
        _: &MachineId,
        address: Ipv4Addr,
        _: &DriverOptions,
    ) -> Result<Reach, MachineError> {
        Ok(Reach::direct(address))
    }

    async fn forward_localhost(
        &self,
        id: &MachineId,
        port: Option<u16>,
        _: Work<'_>,
    ) -> Result<(), MachineError> {
        if port.is_none() || self.lock().reconfigures {
            return Ok(());
        }
        Err(id.refuse("lead to", "its driver does not forward ports of 127.0.0.1"))
    }

    async fn publish(
        &self,
        id: &MachineId,
        _: &[Port],
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        Self::check(context.cancel)?;
        match self.lock().machines.get(id) {
            Some(_) => Ok(()),
            None => Err(id.missing()),
        }
    }
}

#[async_trait]
impl Discovery for FakeDriver {
    fn resource(&self, id: &MachineId) -> Resource {
        machine_resource(id)
    }

    async fn resources(&self, cluster: &ClusterName) -> Result<Vec<Resource>, MachineError> {
        let inner = self.lock();
        let machines = inner.disks.keys().filter(|id| id.cluster == *cluster).map(machine_resource);
        let networks = inner.networks.keys().filter(|name| *name == cluster);
        Ok(machines.chain(networks.map(|name| Resource::new("network", name.as_str()))).collect())
    }

    async fn disks(&self, cluster: &ClusterName) -> Result<BTreeSet<MachineName>, MachineError> {
        let inner = self.lock();
        let of_cluster = inner.disks.keys().filter(|id| id.cluster == *cluster);
        Ok(of_cluster.map(|id| id.machine.clone()).collect())
    }
}

#[async_trait]
impl Suspension for FakeDriver {
    async fn suspend(&self, ids: &[MachineId], context: Context<'_>) -> Result<(), MachineError> {
        Self::check(context.cancel)?;
        ids.iter().try_for_each(|id| self.lock().check_refusal(id, Transition::Suspend))?;
        ids.iter().try_for_each(|id| self.apply(id, Transition::Suspend))
    }

    async fn can_resume(
        &self,
        cluster: &ClusterName,
        _of: &Path,
        _context: Context<'_>,
    ) -> Result<(), MachineError> {
        let inner = self.lock();
        let refused =
            inner.machines.keys().find(|id| inner.refuses_saved && id.cluster == *cluster);
        refused.map_or(Ok(()), |id| Err(id.refuse("resume", "the fake driver was told to refuse")))
    }
}

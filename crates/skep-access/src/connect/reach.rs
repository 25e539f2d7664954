//! From a machine's name to its guest, its engine, and a manager of its swarm.
//!
//! The engine's forwarded socket is tried first, which the SSH master of an earlier command keeps open. A new master is
//! only started if no engine responds there.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
    ops::ControlFlow,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use skep_context::{Polled, poll_for};
use skep_engine::{Engine, EngineError};
use skep_guest::{Access, Guest, Route};
use skep_machine::{DriverOptions, Login, MachineError, MachineId, Reach, System, first_sight};
use skep_model::{ClusterName, MachineName, Role};
use skep_store::layout::MachineLayout;
use skep_swarm::{Expected, Swarm};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::hostnames;
use crate::{
    ClusterError, ClusterRecord, Home, MachineFailure, MachineRecord, store::answers::ask_once,
};

/// The delay before the next manager is queried as well.
const NEXT_MANAGER_DELAY: Duration = Duration::from_secs(1);
/// The delay before machines are queried that are not managers on record. They only help if roles were changed since,
/// and each login to an emulated machine costs a second, in which the others are slower.
const WORKER_QUERY_DELAY: Duration = Duration::from_secs(3);
/// The time limit for an engine's first response.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A cluster of a store, with the record that it was opened with.
#[derive(Debug, Clone)]
pub struct Cluster {
    home: Home,
    record: ClusterRecord,
    /// The machines whose login files were checked.
    checked: Arc<Mutex<BTreeSet<MachineName>>>,
}

impl Cluster {
    /// Opens a cluster by name.
    ///
    /// # Errors
    /// [`ClusterError::NoCluster`], [`ClusterError::Store`].
    pub fn open(home: &Home, name: &ClusterName) -> Result<Self, ClusterError> {
        match ClusterRecord::load(home, name)? {
            Some(record) => Ok(Self::new(home, record)),
            None => Err(ClusterError::NoCluster { name: name.clone() }),
        }
    }

    /// Returns a cluster with a record that the caller has read or changed.
    pub fn new(home: &Home, record: ClusterRecord) -> Self {
        Self { home: home.clone(), record, checked: Arc::default() }
    }

    pub(super) fn with_home(&self, home: Home) -> Self {
        Self { home, ..self.clone() }
    }

    /// The cluster's store.
    pub fn home(&self) -> &Home {
        &self.home
    }

    /// The record it was opened with.
    pub fn record(&self) -> &ClusterRecord {
        &self.record
    }

    /// Returns the paths of a machine's files.
    pub fn files(&self, machine: &MachineName) -> MachineLayout {
        self.home.layout().cluster(&self.record.name).machine(machine)
    }

    /// Returns a machine by name.
    ///
    /// # Errors
    /// [`ClusterError::NoMachine`], with the names of all machines.
    pub fn machine(&self, name: &str) -> Result<&MachineRecord, ClusterError> {
        self.record.machine(name).ok_or_else(|| ClusterError::NoMachine {
            cluster: self.record.name.clone(),
            machine: name.into(),
            known: self.record.machines.iter().map(|machine| machine.name.clone()).collect(),
        })
    }

    /// Returns machines by name, each once: a command takes the lock of each.
    pub fn machines(
        &self,
        names: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<Vec<&MachineRecord>, ClusterError> {
        let mut machines: Vec<&MachineRecord> = Vec::new();
        for name in names {
            let machine = self.machine(name.as_ref())?;
            if !machines.iter().any(|other| other.name == machine.name) {
                machines.push(machine);
            }
        }
        Ok(machines)
    }

    /// Checks the names of machines, and returns each once.
    ///
    /// # Errors
    /// As [`Cluster::machine`].
    pub fn machine_names(
        &self,
        names: &[impl AsRef<str>],
    ) -> Result<Vec<MachineName>, ClusterError> {
        Ok(self.machines(names)?.into_iter().map(|machine| machine.name.clone()).collect())
    }

    /// Returns a machine's address among the nodes, which it advertises in the swarm.
    ///
    /// # Errors
    /// [`ClusterError::NotMade`] if the cluster has no network yet.
    pub fn address(&self, machine: &MachineRecord) -> Result<IpAddr, ClusterError> {
        self.cluster_address(machine).map(IpAddr::V4)
    }

    /// Returns the ID of a machine for its driver.
    pub fn id(&self, machine: &MachineRecord) -> MachineId {
        MachineId { cluster: self.record.name.clone(), machine: machine.name.clone() }
    }

    /// Returns the login of a machine.
    pub fn login(&self, machine: &MachineRecord) -> Login {
        self.home.login(&self.id(machine))
    }

    /// Returns a machine's entry in the user's SSH configuration, if its logins use one.
    #[doc(hidden)]
    pub fn ssh_route(&self, machine: &MachineRecord) -> Option<Route> {
        self.login(machine).access(None).route()
    }

    /// Returns a machine's address among the nodes.
    pub fn cluster_address(&self, machine: &MachineRecord) -> Result<Ipv4Addr, ClusterError> {
        self.record.address(machine).ok_or_else(|| ClusterError::NotMade {
            machine: machine.name.clone(),
            cluster: self.record.name.clone(),
        })
    }

    /// Returns the address and ports at which this host reaches a machine.
    ///
    /// # Errors
    /// As [`Cluster::address`]; [`ClusterError::Machine`].
    pub fn reach(&self, machine: &MachineRecord) -> Result<Reach, ClusterError> {
        let address = match machine.system() {
            System::Nothing => Ipv4Addr::UNSPECIFIED,
            _ => self.cluster_address(machine)?,
        };
        let driver = self.home.provider(self.record.driver);
        Ok(driver.reach(&self.id(machine), address, &machine.options)?)
    }

    /// Returns the error of a machine whose private key is lost. Queries do not show that loss while they can use the
    /// connection of an earlier login.
    #[doc(hidden)]
    pub fn find_lost_key(&self, machine: &MachineRecord) -> Option<ClusterError> {
        let is_lost =
            |error: &_| matches!(error, ClusterError::Machine(MachineError::KeyLost { .. }));
        self.access(machine).err().filter(is_lost)
    }

    /// Returns how to log in to a machine.
    ///
    /// # Errors
    /// [`ClusterError::NoLogin`] for a machine that is only a URL; as [`Cluster::reach`].
    pub fn access(&self, machine: &MachineRecord) -> Result<Access, ClusterError> {
        if !machine.system().has_login() {
            let machine = format!("machine {}", machine.name);
            return Err(ClusterError::NoLogin { machine });
        }
        let reach = self.reach(machine)?;
        let login = self.login(machine);
        let mut checked = self.checked.lock().unwrap_or_else(PoisonError::into_inner);
        if !checked.contains(&machine.name) {
            login.repair(reach, machine.system())?;
            // The files of a new machine are written later.
            if login.exists() {
                checked.insert(machine.name.clone());
            }
        }
        drop(checked);
        let access = login.access(Some(reach));
        Ok(match &machine.options {
            DriverOptions::Ssh(Some(host)) => {
                // A store that has attached to a shared cluster may have no key of its own.
                let key = Some(access.key.clone()).filter(|key| key.exists()).unwrap_or_default();
                Access { user: host.user.clone(), jump: host.jump.clone(), key, ..access }
            }
            _ => access,
        })
    }

    /// Returns the end of a machine's console output; empty if it has no console.
    ///
    /// # Errors
    /// [`ClusterError::Machine`].
    pub async fn console(&self, machine: &MachineRecord) -> Result<String, ClusterError> {
        let driver = self.home.provider(self.record.driver);
        Ok(driver.console(&self.id(machine)).await?)
    }

    /// Connects to the guest of a running machine.
    ///
    /// # Errors
    /// [`ClusterError::Guest`].
    pub async fn guest(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<Guest, ClusterError> {
        let slot = self.home.answers.upgrade().map(|answers| answers.guests.open(self.id(machine)));
        ask_once(slot, Box::pin(self.connect_guest(machine, cancel))).await
    }

    async fn connect_guest(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<Guest, ClusterError> {
        let access = self.access(machine)?;
        self.home.provider(self.record.driver).reconnect(&self.record.name).await?;
        match machine.system() {
            System::Found | System::Boot2docker => {
                let connected = first_sight::connect(&access, machine.system(), cancel);
                Ok(Box::pin(connected).await?)
            }
            System::Skep | System::Nothing => Ok(Guest::connect(&access, cancel).await?),
        }
    }

    /// Connects to the engine of a running machine.
    ///
    /// # Errors
    /// [`ClusterError::Guest`], [`ClusterError::Engine`].
    pub async fn engine(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<Engine, ClusterError> {
        let connect = Box::pin(async {
            match self.forwarded_engine(machine, cancel).await {
                Some(engine) => Ok(engine),
                None if cancel.is_cancelled() => Err(ClusterError::Cancelled),
                // The master is missing, or its machine has been removed.
                None => self.engine_after_login(machine, cancel).await,
            }
        });
        let slot =
            self.home.answers.upgrade().map(|answers| answers.engines.open(self.id(machine)));
        let engine =
            self.add_uplink(machine, self.join_observation(ask_once(slot, connect).await?));
        Ok(hostnames::with_corrected_hostnames(&engine, &self.record))
    }

    fn join_observation(&self, engine: Engine) -> Engine {
        match self.home.answers.upgrade() {
            Some(answers) => engine.observed(&answers.responses),
            None => engine,
        }
    }

    pub(super) async fn engine_after_login(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<Engine, ClusterError> {
        let guest = self.guest(machine, cancel).await?;
        let timeout = skep_context::scaled(CONNECT_TIMEOUT);
        let error = match Engine::connect(guest.engine_socket(cancel).await?, timeout, cancel).await
        {
            Ok(engine) => {
                self.update_pool(machine, Some(&engine));
                return Ok(engine);
            }
            Err(error) => error,
        };
        // The sshd may forward no sockets, and a colleague only joins the engine's group with their first change.
        if machine.system() == System::Found
            && !matches!(error, EngineError::Deadline { .. })
            && let Ok(tunnel) = guest.open_engine_tunnel()
        {
            match Box::pin(Engine::connect_tunnel(tunnel.socket(), timeout, cancel)).await {
                // This engine stays out of the pool, which may never be dropped and would leave the tunnel's socket behind.
                Ok(engine) => return Ok(engine.keeping(tunnel)),
                Err(_) if cancel.is_cancelled() => return Err(ClusterError::Cancelled),
                Err(_) => {}
            }
        }
        Err(error.into())
    }

    /// Connects through the socket that an earlier login has forwarded, which needs no keys.
    pub(super) async fn forwarded_engine(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Option<Engine> {
        let socket = machine.system().has_login().then(|| self.locate_engine(machine))?;
        let timeout = skep_context::scaled(CONNECT_TIMEOUT);
        // After an error, the caller logs in instead, and reports the error of that login.
        let engine = match self.find_pooled(machine) {
            Some(pooled) => self.join_observation(pooled).reconnect(timeout, cancel).await.ok(),
            None => Engine::connect(&socket, timeout, cancel).await.ok(),
        };
        self.update_pool(machine, engine.as_ref());
        engine
    }

    /// Returns the engine of a manager that can be queried about the swarm, and its machine. Tries the managers on
    /// record in order, then all other machines, because roles may have changed since. Each is queried after a delay if
    /// none has responded by then.
    ///
    /// # Errors
    /// [`ClusterError::NoManager`], with each machine that was tried and its error.
    pub async fn manager(
        &self,
        cancel: &CancellationToken,
    ) -> Result<(Engine, &MachineRecord), ClusterError> {
        let mut tried = Vec::new();
        let is_manager = |machine: &&MachineRecord| machine.role == Some(Role::Manager);
        let mut machines: Vec<_> = self.record.machines.iter().collect();
        machines.sort_by_key(|machine| !is_manager(machine));
        let mut next = machines.into_iter().peekable();
        let mut asked = FuturesUnordered::new();
        loop {
            let answer = if let Some(machine) = next.next() {
                asked.push(async move { (machine, self.manager_engine(machine, cancel).await) });
                let time = if next.peek().is_some_and(is_manager) {
                    NEXT_MANAGER_DELAY
                } else {
                    skep_context::scaled(WORKER_QUERY_DELAY)
                };
                // A machine that does not respond, such as one that is off, only delays the others by this time.
                match tokio::time::timeout(time, asked.next()).await {
                    Ok(answer) => answer,
                    Err(_elapsed) => continue,
                }
            } else {
                asked.next().await
            };
            match answer {
                Some((machine, Ok(engine))) => return Ok((engine, machine)),
                Some((_, Err(error))) if error.is_cancelled() => {
                    return Err(ClusterError::Cancelled);
                }
                Some((machine, Err(error))) => {
                    tried.push(MachineFailure { machine: machine.name.clone(), error });
                }
                None => break,
            }
        }
        let place = |name: &MachineName| {
            self.record.machines.iter().position(|machine| machine.name == *name)
        };
        tried.sort_by_key(|failure: &MachineFailure| place(&failure.machine));
        Err(ClusterError::NoManager { name: self.record.name.clone(), tried })
    }

    /// Waits until a manager responds, queried at the interval `every`, and then until `nodes` are ready.
    pub async fn wait_until_ready(
        &self,
        nodes: &[Expected],
        every: Duration,
        end: Instant,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let found =
            poll_for("a manager", cancel, every, end, async || match self.manager(cancel).await {
                Ok((engine, _)) => Ok(ControlFlow::Break(engine)),
                Err(error) if error.is_cancelled() => Err(error),
                Err(error) => Ok(ControlFlow::Continue(error)),
            });
        let engine = match found.await? {
            Polled::Met(engine) => engine,
            Polled::Late(error) => return Err(error),
            Polled::Cancelled(_) => return Err(ClusterError::Cancelled),
        };
        let left = end.saturating_duration_since(Instant::now()).max(every);
        Swarm::new(&engine).wait_until_ready(nodes, left, cancel).await?;
        Ok(())
    }

    async fn manager_engine(
        &self,
        machine: &MachineRecord,
        cancel: &CancellationToken,
    ) -> Result<Engine, ClusterError> {
        // Open connections carry the question beside the check of the engine.
        let early = async {
            let swarm = Swarm::new(&self.join_observation(self.find_pooled(machine)?));
            swarm.local(cancel).await.ok()
        };
        let early = async { Ok(early.await) };
        let (engine, local) = tokio::try_join!(self.engine(machine, cancel), Box::pin(early))?;
        let local = match local {
            Some(local) => local,
            None => Swarm::new(&engine).local(cancel).await?,
        };
        if local.answers_for_swarm() {
            return Ok(engine);
        }
        Err(ClusterError::NotManager { machine: machine.name.clone(), local: Box::new(local) })
    }
}

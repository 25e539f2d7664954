//! The parameters and results of drivers' [`roles`](crate::roles).

use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
    time::SystemTime,
};

use ipnet::Ipv4Net;
use skep_context::{Context, cancellable};
use skep_model::{ClusterName, MachineName, Mount, Port, Reason, Size};
use skep_os::{Builder, OsError, Seed};
use skep_store::{Journal, Resource};

use crate::{DriverOptions, MachineError};

/// Creates the builder of guest systems. Drivers call it only when they need one, because a host
/// that cannot build guest systems can still list and remove machines.
pub type GuestSystems = Box<dyn Fn() -> Result<Builder, OsError> + Send + Sync>;

/// A machine and its cluster. Machine names are unique in a cluster, cluster names in a store.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct MachineId {
    pub cluster: ClusterName,
    pub machine: MachineName,
}

impl MachineId {
    pub(crate) fn refuse(&self, action: &'static str, reason: impl ToString) -> MachineError {
        self.refuse_for(action, reason.to_string().into())
    }

    pub(crate) fn refuse_for(&self, action: &'static str, reason: Reason) -> MachineError {
        MachineError::Driver { machine: self.machine.clone(), action, reason }
    }

    pub(crate) fn missing(&self) -> MachineError {
        MachineError::NoSuchMachine { machine: self.machine.clone() }
    }
}

impl fmt::Display for MachineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.machine)
    }
}

/// Requirements that [`preflight`](crate::roles::Lifecycle::preflight) checks.
#[derive(Debug, Clone)]
pub struct Request {
    pub cluster: ClusterName,
    /// Number of machines to create.
    pub new_machines: usize,
    /// The requested network, or `None` to choose a free one.
    pub subnet: Option<Ipv4Net>,
    /// Whether the cluster's network does not exist yet, and therefore must not overlap others.
    pub new_network: bool,
    pub size: Size,
    /// Published ports of each machine, in addition to SSH and the engine.
    pub publish: Vec<Port>,
    /// Directories of this host to mount in each machine.
    pub mounts: Vec<Mount>,
    pub options: DriverOptions,
}

/// A machine to create.
#[derive(Debug, Clone)]
pub struct MachinePlan {
    /// Also its host name.
    pub id: MachineId,
    /// Its address on the cluster's network, which never changes.
    pub address: Ipv4Addr,
    /// Read by the machine at its first boot. Drivers of virtual machines add the network interfaces.
    pub seed: Seed,
    /// When the seed was written.
    pub written: SystemTime,
    /// Memory, processors and disk.
    pub size: Size,
    /// Published ports, in addition to SSH and the engine.
    pub publish: Vec<Port>,
    /// Directories of this host to mount.
    pub mounts: Vec<Mount>,
    pub options: DriverOptions,
    /// The suspended machine to copy. The copy resumes from the saved memory, then applies its own
    /// seed. Only for drivers with [`Features::suspends`](crate::Features::suspends).
    pub copy_of: Option<Original>,
}

/// A suspended machine that others are copied from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Original {
    /// Its directory, as in [`ClusterLayout::machine`](skep_store::layout::ClusterLayout::machine).
    pub directory: PathBuf,
    /// Whether copies share its memory until they write to it. Preparing that takes as long as
    /// starting one copy.
    pub shares_memory: bool,
    /// Whether the copy can open no connection, except to the other machines of its cluster.
    pub is_isolated: bool,
}

impl MachinePlan {
    /// Plans a machine of the default size, without published ports and mounts.
    pub fn new(id: MachineId, address: Ipv4Addr, seed: Seed, options: DriverOptions) -> Self {
        Self {
            id,
            address,
            seed,
            written: SystemTime::UNIX_EPOCH,
            size: Size::default(),
            publish: Vec::new(),
            mounts: Vec::new(),
            options,
            copy_of: None,
        }
    }
}

/// The address and ports at which this host reaches a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Reach {
    /// The machine's address for this host. It differs from the address among the nodes if this
    /// host is not on their network.
    pub host: IpAddr,
    /// The port of its SSH server.
    pub ssh: u16,
    /// The port of its engine, with TLS.
    pub engine: u16,
}

impl Reach {
    /// Returns the machine's own address and the default ports, for a host on the same network.
    pub fn direct(address: Ipv4Addr) -> Self {
        Self { host: address.into(), ssh: 22, engine: 2376 }
    }
}

/// The machines of a cluster as their driver created them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inventory {
    /// The network between the machines.
    pub subnet: Ipv4Net,
    /// Published ports, in addition to SSH and the engine.
    pub publish: Vec<Port>,
    pub machines: BTreeMap<MachineName, Built>,
}

/// A machine as it was created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Built {
    /// Its address on the cluster's network.
    pub address: Ipv4Addr,
    pub size: Size,
    /// Mounted directories of this host.
    pub mounts: Vec<Mount>,
}

/// Journal and context of an operation that creates or removes resources.
#[derive(Debug, Clone, Copy)]
pub struct Work<'a> {
    /// Records the intent before an effect and the outcome after it.
    pub journal: &'a Journal,
    /// Progress events, cancellation and time limits.
    pub context: Context<'a>,
}

impl Work<'_> {
    /// Creates a resource, with its intent in the journal before and the outcome after.
    pub(crate) async fn create<T>(
        self,
        resource: &Resource,
        make: impl Future<Output = Result<T, MachineError>>,
    ) -> Result<T, MachineError> {
        let made = cancellable(self.context.cancel, async {
            self.journal.intent(resource)?;
            let made = make.await?;
            self.journal.made(resource)?;
            Ok(made)
        });
        let made = made.await;
        if made.as_ref().is_err_and(MachineError::is_refusal) {
            // It was rejected before anything was created.
            self.journal.gone(resource)?;
        }
        made
    }

    /// Removes a resource. The journal records it first, so that the next command can complete an
    /// interrupted removal.
    pub(crate) async fn remove(
        self,
        resource: &Resource,
        remove: impl Future<Output = Result<(), MachineError>>,
    ) -> Result<(), MachineError> {
        let removed = cancellable(self.context.cancel, async {
            self.journal.going(resource)?;
            remove.await
        });
        removed.await?;
        Ok(self.journal.gone(resource)?)
    }
}

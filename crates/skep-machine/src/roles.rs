//! The interface of drivers: five roles, which together are a [`Provider`].
//!
//! Operations are idempotent: one whose result exists already succeeds. Operations on different machines can run in
//! parallel. After a cancelled operation, the journal lists all that it left.
//!
//! Programs implement these traits, so no method is removed, and new ones have a default.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{Ipv4Addr, SocketAddrV4},
    path::Path,
};

use async_trait::async_trait;
use ipnet::Ipv4Net;
use skep_context::Context;
use skep_model::{Check, ClusterName, MachineName, MachineState, Port, Size};
use skep_os::Template;
use skep_store::Resource;

use crate::{DriverOptions, Inventory, MachineError, MachineId, MachinePlan, Reach, Request, Work};

/// A driver, which creates machines or adopts existing hosts. Implemented for every type that has all roles.
pub trait Provider:
    Lifecycle + PowerControl + Networking + Discovery + Suspension + fmt::Debug
{
}

impl<T: Lifecycle + PowerControl + Networking + Discovery + Suspension + fmt::Debug> Provider
    for T
{
}

/// Creates and removes machines, and the resources that they share.
#[async_trait]
pub trait Lifecycle: Send + Sync {
    /// Checks the requirements of `request` without changing anything.
    async fn preflight(&self, request: &Request, context: Context<'_>) -> Vec<Check>;

    /// Creates the resources that the machines of a cluster share: the guest's image and a network.
    /// Returns the network's subnet, which is `wanted` or a free one, or `None` if the machines
    /// share no network.
    async fn prepare(
        &self,
        _cluster: &ClusterName,
        _wanted: Option<Ipv4Net>,
        _work: Work<'_>,
    ) -> Result<Option<Ipv4Net>, MachineError> {
        Ok(None)
    }

    /// Creates a machine without starting it. An existing machine remains unchanged, unless it was
    /// never started: it is recreated, because its seed may be missing.
    async fn create(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError>;

    /// Changes the memory and processors of a machine; omitted values remain unchanged. Returns
    /// whether the machine must be restarted for that.
    ///
    /// # Errors
    /// [`MachineError::Driver`] if the driver does not support it.
    async fn resize(
        &self,
        id: &MachineId,
        _size: Size,
        _context: Context<'_>,
    ) -> Result<bool, MachineError> {
        Err(id.refuse("resize", "its driver cannot resize machines"))
    }

    /// Gives a stopped machine the mounts of `plan`. It keeps its files.
    ///
    /// # Errors
    /// [`MachineError::Driver`] if the driver does not support it.
    async fn remount(&self, plan: &MachinePlan, _work: Work<'_>) -> Result<(), MachineError> {
        Err(plan.id.refuse("change", "its driver cannot mount directories"))
    }

    /// Returns the driver's way to replace guest systems, if it has one.
    fn system_replacement(&self) -> Option<&dyn SystemReplacement> {
        None
    }

    /// Removes a machine with all resources that only it uses.
    async fn remove(&self, id: &MachineId, work: Work<'_>) -> Result<(), MachineError>;

    /// Removes a resource of a cluster of this store. Succeeds without effect if the resource does
    /// not exist or belongs to another store.
    async fn remove_resource(
        &self,
        cluster: &ClusterName,
        resource: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError>;
}

/// Replaces the guest systems of machines. Each has a name that only its driver interprets.
#[async_trait]
pub trait SystemReplacement: Send + Sync {
    /// Returns the guest system that new machines get, whether it is built or not.
    fn current_system(&self) -> Result<String, MachineError>;

    /// Builds or downloads that one, unless it exists.
    async fn prepare_system(&self, work: Work<'_>) -> Result<(), MachineError>;

    /// Returns the guest system of a machine.
    async fn system_of(&self, id: &MachineId) -> Result<String, MachineError>;

    /// Gives a stopped machine the current guest system, or the one that it had before. It keeps its disk, its identity,
    /// and the files that it has written. Also completes an interrupted replacement.
    async fn replace_system(
        &self,
        plan: &MachinePlan,
        system: &str,
        work: Work<'_>,
    ) -> Result<(), MachineError>;
}

/// Starts and stops machines.
#[async_trait]
pub trait PowerControl: Send + Sync {
    /// Starts a machine, reconnected to its cluster's network if necessary. Does not wait for its guest.
    async fn start(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError>;

    /// Shuts the guest down, and powers the machine off if that takes longer than 75 s. A virtual
    /// machine gets the context's time limit, if that is longer and finite. A suspended machine
    /// remains suspended.
    async fn stop(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError>;

    /// Powers a machine off immediately. A suspended machine loses its saved memory.
    async fn kill(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError>;

    /// Returns the states of a cluster's machines, by name, without machines that are being removed.
    async fn states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError>;

    /// Returns the end of a machine's console output, for error messages; empty without a console.
    async fn console(&self, _id: &MachineId) -> Result<String, MachineError> {
        Ok(String::new())
    }
}

/// Connects this host to machines. The defaults are for machines that it reaches directly.
#[async_trait]
pub trait Networking: Send + Sync {
    /// Returns where this host reaches a machine of a prepared cluster, whether the machine runs or
    /// not. Queries no other program. The default is a machine that is reached directly.
    fn reach(
        &self,
        _id: &MachineId,
        address: Ipv4Addr,
        _options: &DriverOptions,
    ) -> Result<Reach, MachineError> {
        Ok(Reach::direct(address))
    }

    /// Returns whether this host reaches the machines of a cluster only at forwarded ports, although the driver lacks
    /// [`Features::forwards_ports`](crate::Features::forwards_ports).
    fn is_relayed(&self, _cluster: &ClusterName) -> bool {
        false
    }

    /// Returns the port at the host address that leads to a published TCP port of one such machine.
    fn find_relayed_port(&self, _cluster: &ClusterName, _target: SocketAddrV4) -> Option<u16> {
        None
    }

    /// Restores this host's connection to such machines, before a login.
    async fn reconnect(&self, _cluster: &ClusterName) -> Result<(), MachineError> {
        Ok(())
    }

    /// Publishes `ports` of a machine at its host address, now and after each start. Succeeds if
    /// they are published already, or if this host reaches all ports directly.
    async fn publish(
        &self,
        _id: &MachineId,
        _ports: &[Port],
        _context: Context<'_>,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    /// Also publishes `ports` of a running machine at this host's 127.0.0.1, now and after each start. Only warns of a port
    /// that is taken. Does nothing if [`publish`](Self::publish) opens ports there.
    async fn publish_at_localhost(
        &self,
        _id: &MachineId,
        _ports: &[Port],
        _context: Context<'_>,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    /// Returns the `ports` that [`publish`](Self::publish) and [`publish_at_localhost`](Self::publish_at_localhost) would
    /// still open at 127.0.0.1 for a running machine. The cluster's record does not tell: it also has the ports of
    /// services, and those that were taken, or that led to a removed machine.
    async fn list_unpublished(
        &self,
        _id: &MachineId,
        _ports: &[Port],
    ) -> Result<Vec<Port>, MachineError> {
        Ok(Vec::new())
    }

    /// Forwards a TCP port of this host's 127.0.0.1 to the same port of a machine, now and after
    /// each start. Replaces the previous forwarding; `None` only removes it.
    ///
    /// # Errors
    /// [`MachineError::Localhost`] if the port is unavailable; [`MachineError::Driver`] if the
    /// driver does not support it.
    async fn forward_localhost(
        &self,
        id: &MachineId,
        port: Option<u16>,
        _work: Work<'_>,
    ) -> Result<(), MachineError> {
        match port {
            None => Ok(()),
            Some(_) => Err(id.refuse("lead to", "its driver does not forward ports of 127.0.0.1")),
        }
    }
}

/// Finds the resources of a cluster, also after an interrupted command or without its record.
#[async_trait]
pub trait Discovery: PowerControl {
    /// Returns the main resource of a machine, which represents it in the journal.
    fn resource(&self, id: &MachineId) -> Resource;

    /// Returns all existing resources of a cluster, machines before the resources that they use.
    async fn resources(&self, cluster: &ClusterName) -> Result<Vec<Resource>, MachineError>;

    /// Returns the machines of a cluster whose disk exists, and with it their swarm state, even if
    /// nothing else of them exists.
    async fn disks(&self, cluster: &ClusterName) -> Result<BTreeSet<MachineName>, MachineError> {
        Ok(self.states(cluster).await?.into_keys().collect())
    }

    /// Returns the machines of a cluster as they were created, for a store that has lost its record
    /// of them. `None` if there are none, or if their configuration is not known completely.
    async fn inventory(&self, _cluster: &ClusterName) -> Result<Option<Inventory>, MachineError> {
        Ok(None)
    }

    /// Returns the options of a cluster's machines from the driver's own records. Empty for a
    /// driver that creates its machines, which has an [`inventory`](Self::inventory) instead.
    ///
    /// # Errors
    /// [`MachineError::Store`] if a record cannot be read.
    fn configured(
        &self,
        _cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, DriverOptions>, MachineError> {
        Ok(BTreeMap::new())
    }
}

/// Saves machines with their memory, and copies them. The defaults are for drivers without
/// [`Features::suspends`](crate::Features::suspends).
#[async_trait]
pub trait Suspension: Send + Sync {
    /// Suspends machines, all at the same moment: stops them and saves their memory, so that
    /// `start` resumes them. Machines that do not run remain unchanged. If one machine cannot be
    /// suspended, all continue to run.
    async fn suspend(&self, _ids: &[MachineId], _context: Context<'_>) -> Result<(), MachineError> {
        Ok(())
    }

    /// Suspends machines briefly: their saved state can be copied until `start` resumes them.
    async fn hold(&self, ids: &[MachineId], context: Context<'_>) -> Result<(), MachineError> {
        self.suspend(ids, context).await
    }

    /// Checks whether this host can resume the machines of a cluster whose directory is `of`, for
    /// example in a snapshot.
    ///
    /// # Errors
    /// [`MachineError::Driver`] for the first machine that it cannot resume.
    async fn can_resume(
        &self,
        _cluster: &ClusterName,
        _of: &Path,
        _context: Context<'_>,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    /// Prepares a cluster whose machines will be copies of another cluster's, whose directory is or
    /// was `of`. Copies keep their addresses on the nodes' network. That network is isolated, so
    /// the addresses cannot clash.
    async fn prepare_copy(
        &self,
        _cluster: &ClusterName,
        _of: &Path,
        _work: Work<'_>,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    /// Returns whether this host has free processor time for all machines of a cluster. Waits briefly for machines that
    /// have just started to become idle.
    async fn has_capacity(&self, _cluster: &ClusterName, _context: Context<'_>) -> bool {
        true
    }

    /// Returns the driver's swarm templates, if it has them.
    fn swarm_templates(&self) -> Option<&dyn SwarmTemplates> {
        None
    }
}

/// Saves the machines of a new swarm, so that later clusters start as copies of them.
#[async_trait]
pub trait SwarmTemplates: Send + Sync {
    /// Returns the template from which a machine would start by itself, after creating it if necessary. Machines with
    /// the same one are interchangeable. `None` if the machine cannot be copied.
    async fn template_of(
        &self,
        plan: &MachinePlan,
        context: Context<'_>,
    ) -> Result<Option<Template>, MachineError>;

    /// Suspends running machines once they are idle, and saves them in `directory`. They may share files with it, so
    /// either they or the directory must be removed before they start again.
    async fn save(
        &self,
        ids: &[MachineId],
        directory: &Path,
        context: Context<'_>,
    ) -> Result<(), MachineError>;

    /// Creates a suspended copy of a saved machine, which has the directory of its name in that of the swarm.
    async fn create_copy(
        &self,
        plan: &MachinePlan,
        directory: &Path,
        work: Work<'_>,
    ) -> Result<(), MachineError>;

    /// Starts such a copy. Returns `true` if it has resumed with its own identity and accepts connections, and `false`
    /// if it boots instead.
    async fn start_copy(&self, id: &MachineId, context: Context<'_>) -> Result<bool, MachineError>;
}

//! Virtual machines of VirtualBox, managed with `VBoxManage` as in docker-machine.
//!
//! A machine has two network cards: NAT for outside networks, and a host-only network for the other
//! nodes and this host. All its files are in its directory in the store. In VirtualBox, it is
//! identified by its UUID, never by its name.
//!
//! The calls of `VBoxManage`, in this order:
//!
//! ```text
//! preflight  --version; list hostinfo, hostonlyifs
//! prepare    list hostonlyifs; hostonlyif create; list hostonlyifs, dhcpservers; hostonlyif ipconfig
//! create     in parallel: createmedium; convertfromraw stdin (the seed); list vms, createvm;
//!            then modifyvm (all settings); storagectl; storageattach (ISO, disk, seed)
//!            boot2docker: convertfromraw stdin (format-me); guestproperty; sharedfolder;
//!            setextradata; list dhcpservers; dhcpserver add or modify (--fixed-address), restart
//! start      showvminfo; list hostonlyifs; startvm
//! stop       showvminfo; controlvm acpipowerbutton; list runningvms until it is off
//! states     showvminfo of each; when repeated, list runningvms
//! remove     showvminfo (without a record: of all); controlvm poweroff; unregistervm --delete
//! ```
//!
//! `program` runs the calls, `parse` reads their output, and `version` has the names of options.
//! `network` and `networks_conf` manage the host-only network, `making` and `arguments` create
//! machines, `life` starts and stops them, and `states` polls them.

mod arguments;
mod create;
mod network;
mod networks_conf;
pub(crate) mod options;
mod parse;
mod ports;
mod power;
mod preflight;
mod program;
mod record;
mod replace;
mod states;
#[cfg(test)]
mod tests;
mod version;

use std::{collections::BTreeMap, fmt, io, path::PathBuf, time::Duration};

use async_trait::async_trait;
use ipnet::Ipv4Net;
use skep_context::{Context, cancellable};
use skep_model::{Check, ClusterName, MachineName, MachineState, Port};
use skep_store::{Layout, Resource, StoreError};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

pub use self::options::{Iso, Options, Share};
use self::{create::RemovalReason, power::MachinePaths, program::VBoxManage, record::Cluster};
pub use crate::vbox_error::{Refusal, VBoxError};
use crate::{
    GuestSystems, Inventory, MachineError, MachineId, MachinePlan, Request, Work, console,
    roles::{Discovery, Lifecycle, Networking, PowerControl, Suspension, SystemReplacement},
    storage::{
        self, DriverStorage,
        kind::{MACHINE, NETWORK},
        of_machine,
    },
};

/// The operating system of a host, as far as VirtualBox differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Os {
    /// Linux and similar systems.
    Linux,
    Macos,
    Windows,
}

impl Os {
    /// Returns the system that this program was built for.
    pub fn here() -> Self {
        match std::env::consts::OS {
            "macos" => Os::Macos,
            "windows" => Os::Windows,
            _ => Os::Linux,
        }
    }
}

/// Properties of the host that the driver needs.
#[derive(Debug, Clone)]
pub struct Host {
    /// The root directory of its configuration files: `/`, except in tests.
    pub root: PathBuf,
    pub os: Os,
    /// A directory of this user, the same for all stores. It contains the lock for operations that
    /// VirtualBox cannot run in parallel.
    pub runtime: PathBuf,
    /// The description of this program for others while it has that lock: `process 4711, skep up`.
    pub holder: String,
}

/// The `virtualbox` driver.
pub struct VirtualBoxDriver {
    storage: DriverStorage,
    store: String,
    os: GuestSystems,
    host: Host,
    vbox: VBoxManage,
    given_iso: Option<PathBuf>,
    observed: Mutex<states::Observed>,
}

impl fmt::Debug for VirtualBoxDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VirtualBoxDriver")
            .field("root", &self.storage.layout.root())
            .field("vbox", &self.vbox)
            .finish_non_exhaustive()
    }
}

impl VirtualBoxDriver {
    /// Creates a driver for the store at `layout` with the ID `store`. `os` creates the builder of
    /// guest systems. Runs no program.
    pub fn new(layout: Layout, store: impl Into<String>, os: GuestSystems, host: Host) -> Self {
        let vbox = VBoxManage::new(host.runtime.join("virtualbox.lock"), host.holder.clone());
        let storage = DriverStorage::new(layout, "virtualbox");
        Self {
            storage,
            store: store.into(),
            os,
            host,
            vbox,
            given_iso: None,
            observed: Mutex::default(),
        }
    }

    /// Uses this VBoxManage, rather than searching for one.
    #[must_use]
    pub fn with_program(mut self, program: impl Into<PathBuf>) -> Self {
        self.vbox.places = vec![program.into()];
        self
    }

    /// Changes the time limit for calls. Calls that write disks or start machines have ten times as long.
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.vbox.deadline = deadline;
        self
    }

    /// Uses this ISO, rather than building one of skep's guest system.
    #[must_use]
    pub fn with_iso(self, iso: impl Into<PathBuf>) -> Self {
        Self { given_iso: Some(iso.into()), ..self }
    }

    /// Returns the paths of a machine's files, whether it exists or not.
    fn paths(&self, id: &MachineId) -> MachinePaths {
        MachinePaths { id: id.clone(), files: self.storage.files(id, "vdi") }
    }

    /// Reads the record of a cluster that must have been prepared.
    fn cluster(&self, cluster: &ClusterName) -> Result<Cluster, MachineError> {
        self.storage.cluster(cluster)
    }

    fn refuse(action: &str, error: VBoxError) -> MachineError {
        match error {
            VBoxError::Cancelled => MachineError::Cancelled,
            source => MachineError::VirtualBox { action: action.into(), source },
        }
    }

    /// Returns all machine directories of a cluster, even of machines that do not exist.
    fn machines(&self, cluster: &ClusterName) -> Result<Vec<MachinePaths>, StoreError> {
        Ok(self.storage.machines(cluster)?.iter().map(|id| self.paths(id)).collect())
    }
}

#[async_trait]
impl Lifecycle for VirtualBoxDriver {
    async fn preflight(&self, request: &Request, context: Context<'_>) -> Vec<Check> {
        let looked = context.cancel.run_until_cancelled(preflight::run_checks(
            self,
            request,
            context.cancel,
        ));
        // `None` means cancelled, which the next step reports.
        let mut checks = looked.await.unwrap_or_default();
        checks.extend(crate::openssh::check_ssh(context.cancel).await);
        checks
    }

    async fn prepare(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        work: Work<'_>,
    ) -> Result<Option<Ipv4Net>, MachineError> {
        let network = storage::network_resource(cluster);
        if work.context.cancel.is_cancelled() {
            return Err(MachineError::Cancelled);
        }
        work.journal.intent(&network)?;
        // It checks the token itself, because a part of it must not be interrupted.
        let made = Box::pin(self.create_network(cluster, wanted, work.context.cancel)).await;
        match &made {
            Ok(_) => work.journal.made(&network)?,
            Err(error) if error.is_refusal() && !self.storage.cluster_record(cluster).exists() => {
                // It was rejected before anything was created.
                work.journal.gone(&network)?;
            }
            Err(_) => {}
        }
        made.map(Some)
    }

    async fn create(&self, plan: &MachinePlan, work: Work<'_>) -> Result<(), MachineError> {
        let made = Box::pin(self.create_machine(plan, work.context));
        work.create(&of_machine(MACHINE, &plan.id), made).await
    }

    fn system_replacement(&self) -> Option<&dyn SystemReplacement> {
        Some(self)
    }

    async fn remove(&self, id: &MachineId, work: Work<'_>) -> Result<(), MachineError> {
        let paths = self.paths(id);
        let clear = self.remove_machine(&paths, RemovalReason::Requested, work.context.cancel);
        work.remove(&of_machine(MACHINE, id), Box::pin(clear)).await
    }

    async fn remove_resource(
        &self,
        cluster: &ClusterName,
        resource: &Resource,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        match (resource.kind.as_str(), storage::resource_owner(cluster, resource)) {
            (MACHINE, Some(id)) => {
                let paths = self.paths(&id);
                let clear =
                    self.remove_machine(&paths, RemovalReason::Leftover, work.context.cancel);
                work.remove(resource, Box::pin(clear)).await
            }
            (NETWORK, _) if resource.name == cluster.as_str() => {
                let removed = self.remove_network(cluster, work.context.cancel);
                work.remove(resource, Box::pin(removed)).await
            }
            _ => Ok(work.journal.gone(resource)?),
        }
    }
}

#[async_trait]
impl PowerControl for VirtualBoxDriver {
    async fn start(
        &self,
        id: &MachineId,
        Context { cancel, .. }: Context<'_>,
    ) -> Result<(), MachineError> {
        // It checks the token itself, because a part of it must not be interrupted.
        Box::pin(self.power_on(&self.paths(id), cancel)).await
    }

    async fn stop(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        cancellable(context.cancel, Box::pin(self.power_off(&self.paths(id), context))).await
    }

    async fn kill(&self, id: &MachineId, context: Context<'_>) -> Result<(), MachineError> {
        cancellable(context.cancel, Box::pin(self.force_off(&self.paths(id), context.cancel))).await
    }

    async fn states(
        &self,
        cluster: &ClusterName,
    ) -> Result<BTreeMap<MachineName, MachineState>, MachineError> {
        Box::pin(self.read_states(cluster, &CancellationToken::new())).await
    }

    async fn console(&self, id: &MachineId) -> Result<String, MachineError> {
        let paths = self.paths(id);
        paths.record()?;
        let refuse = |error: io::Error| paths.id.refuse("read the console of", error);
        console::tail(&paths.files.console()).map_err(refuse)
    }
}

#[async_trait]
impl Networking for VirtualBoxDriver {
    async fn publish_at_localhost(
        &self,
        id: &MachineId,
        ports: &[Port],
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        Box::pin(self.forward_from_localhost(&self.paths(id), ports, context)).await
    }

    async fn list_unpublished(
        &self,
        id: &MachineId,
        ports: &[Port],
    ) -> Result<Vec<Port>, MachineError> {
        Box::pin(self.list_unforwarded(&self.paths(id), ports, &CancellationToken::new())).await
    }
}

#[async_trait]
impl Discovery for VirtualBoxDriver {
    fn resource(&self, id: &MachineId) -> Resource {
        of_machine(MACHINE, id)
    }

    async fn resources(&self, cluster: &ClusterName) -> Result<Vec<Resource>, MachineError> {
        Box::pin(self.existing_resources(cluster, &CancellationToken::new())).await
    }

    async fn inventory(&self, cluster: &ClusterName) -> Result<Option<Inventory>, MachineError> {
        Box::pin(self.read_inventory(cluster, &CancellationToken::new())).await
    }
}

impl Suspension for VirtualBoxDriver {}

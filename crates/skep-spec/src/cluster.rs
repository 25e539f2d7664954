//! The desired state of a cluster.

mod mounts;
mod nodes;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

use ipnet::Ipv4Net;
use skep_access::{
    ClusterRecord, Home, MachineRecord,
    certificates::trust::MachineSelection,
    engine_versions::EngineVersions,
    error::conflict::Conflict,
    store::{
        network::{NetworkKeys, PrivateAddresses, assign_addresses},
        user_ssh::UserSsh,
    },
};
use skep_deploy::{deployment::Deployment, ownership::Checkout};
use skep_machine::{DriverKind, DriverOptions, qemu};
use skep_model::{ClusterName, MachineName, Mount, Port, Role, Size};
use skep_pki::CaCertificate;
use skep_service::stack::Project;

pub use self::mounts::resolve_mounts;
use crate::file::{Node, Settings};

/// The desired state of a cluster. Omitted values stay unchanged, or get a default in a new cluster.
///
/// ```
/// use skep_spec::ClusterSpec;
///
/// let mut spec = ClusterSpec::with_nodes(3, 2);
/// spec.publish.push("8080:80".parse()?);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ClusterSpec {
    pub driver: Option<DriverKind>,
    /// Options of the driver `qemu`.
    pub qemu: qemu::Options,
    pub subnet: Option<Ipv4Net>,
    pub nodes: Nodes,
    /// The size of all machines.
    pub size: Size,
    /// The engines of new machines. Existing ones must have theirs, or be upgraded first.
    pub engine_versions: EngineVersions,
    /// Directories of this host to mount in all machines, as absolute paths, in addition to existing ones.
    pub mounts: Vec<Mount>,
    /// Ports that all machines publish at their host addresses, in addition to existing ones.
    pub publish: Vec<Port>,
    pub certificates: Certificates,
    pub swarm: Settings,
    /// Whether the cluster has a registry.
    pub registry: Option<bool>,
    /// Images to load onto all machines: from this host's engine, or archives.
    pub images: Vec<String>,
    /// The stacks, and no others of this project. `None` keeps them.
    pub stacks: Option<Vec<Project>>,
    /// The builds and other options of `stacks`, matched by name. Those without one have neither builds nor pins.
    pub deployments: Vec<Deployment>,
    /// The content of the scripts that nodes name.
    pub scripts: BTreeMap<PathBuf, Vec<u8>>,
    /// The cluster's name in its file, if it differs.
    pub of_file: Option<ClusterName>,
    /// Whether to create a new swarm if all managers of the old one are lost, and with them all services.
    pub replace_swarm: bool,
    /// Whether to remove new machines that fail to start. Their console output is kept.
    pub remove_failed: bool,
    /// Whether existing hosts that the swarm lists as down are left out, instead of failing the change.
    pub skips_down_hosts: bool,
    /// Whether services may start without data that they had. Otherwise such a change is refused.
    pub accepts_data_loss: bool,
    /// A `known_hosts` file with the keys of existing hosts. Without one, a new host is trusted at first sight.
    pub known_hosts: Option<PathBuf>,
    /// Whether deletions need the cluster's name from now on.
    pub protects: Option<bool>,
    /// The table `[network]` of a cluster file.
    #[doc(hidden)]
    pub network: NetworkKeys,
    /// The stacks that a restore is about to bring, and to which `network` applies, too.
    #[doc(hidden)]
    pub later_stacks: Vec<String>,
    #[doc(hidden)]
    pub private_addresses: PrivateAddresses,
    #[doc(hidden)]
    pub user_ssh: Arc<UserSsh>,
    /// The cluster file that it is from.
    #[doc(hidden)]
    pub checkout: Option<Arc<Checkout>>,
    /// Whether a missing guest system is built, even if one could be downloaded.
    #[doc(hidden)]
    pub builds_guest_system: bool,
}

/// The nodes of a cluster.
#[derive(Debug, Clone)]
pub enum Nodes {
    /// Numbers of managers and workers. `None` keeps a number.
    Count { managers: Option<usize>, workers: Option<usize> },
    /// These nodes, and the existing ones.
    Including(Vec<Node>),
    /// These nodes, and no others.
    Exactly(Vec<Node>),
}

impl Default for Nodes {
    fn default() -> Self {
        Self::Count { managers: None, workers: None }
    }
}

/// The CA certificates that all machines trust.
#[derive(Debug, Clone)]
pub enum Certificates {
    /// These, and the existing ones.
    Including(Vec<CaCertificate>),
    /// These, and no others.
    Exactly(Vec<CaCertificate>),
}

impl Default for Certificates {
    fn default() -> Self {
        Self::Including(Vec::new())
    }
}

impl Certificates {
    /// Returns the certificates that are listed.
    pub fn named(&self) -> &[CaCertificate] {
        match self {
            Self::Including(named) | Self::Exactly(named) => named,
        }
    }
}

impl From<&ClusterSpec> for ClusterSpec {
    fn from(spec: &ClusterSpec) -> Self {
        spec.clone()
    }
}

impl ClusterSpec {
    /// Returns `home` with the settings for this spec's existing hosts.
    #[doc(hidden)]
    pub fn configure_home(&self, home: &Home) -> Home {
        let mut home = home.clone().with_known_hosts(self.known_hosts.clone());
        home.engine_port = self.network.engine_port;
        home.adopts_nodes = true;
        home.user_ssh = self.user_ssh.clone();
        home
    }

    /// Returns a spec with these numbers of managers and workers.
    pub fn with_nodes(managers: usize, workers: usize) -> Self {
        let nodes = Nodes::Count { managers: Some(managers), workers: Some(workers) };
        Self { nodes, ..Self::default() }
    }

    /// Sets the driver, instead of selecting the best one for this host.
    #[must_use]
    pub fn with_driver(self, driver: DriverKind) -> Self {
        Self { driver: Some(driver), ..self }
    }

    /// Returns the named nodes; none if only numbers are given.
    pub fn named(&self) -> &[Node] {
        match &self.nodes {
            Nodes::Count { .. } => &[],
            Nodes::Including(nodes) | Nodes::Exactly(nodes) => nodes,
        }
    }

    /// Returns the role with which a machine joins. Only a list of all nodes overrides the recorded role.
    pub fn role_of(&self, machine: &MachineRecord) -> Option<Role> {
        let Nodes::Exactly(nodes) = &self.nodes else { return machine.role };
        nodes.iter().find(|node| node.name == machine.name).map(|node| node.role).or(machine.role)
    }

    /// Changes the record of a cluster to the desired one.
    ///
    /// `made` are the existing machines: those that the driver knows, or that the journal lists as created.
    /// Only they, and individually created machines, restrict a new spec. A machine that an `up` has only
    /// recorded is changed or dropped.
    ///
    /// # Errors
    /// [`Conflict`] for an impossible change: no manager, too many machines, fewer machines than exist, or another
    /// driver, subnet or size than theirs. The record is then unchanged.
    pub fn apply_to(
        &self,
        record: &mut ClusterRecord,
        made: &BTreeSet<MachineName>,
    ) -> Result<(), Conflict> {
        let mut wanted = record.clone();
        let is_bound =
            |machine: &&MachineRecord| machine.role.is_none() || made.contains(&machine.name);
        let bound: Vec<MachineName> =
            record.machines.iter().filter(is_bound).map(|machine| machine.name.clone()).collect();
        self.refuse_drivers_of_others(record)?;
        self.refuse_machines_by_themselves(record)?;
        self.choose_driver(&mut wanted, &bound)?;
        self.choose_subnet(&mut wanted, &bound)?;
        self.choose_size(&mut wanted, &bound)?;
        self.choose_mounts(&mut wanted, &bound)?;
        if bound.is_empty() && !self.publish.is_empty() {
            wanted.publish.clear();
        }
        wanted.add_publish(&self.publish)?;
        match &self.nodes {
            Nodes::Count { managers, workers } => {
                nodes::resize(&mut wanted, *managers, *workers, made)?;
            }
            Nodes::Including(nodes) | Nodes::Exactly(nodes) => {
                nodes::include(&mut wanted, nodes, made)?;
            }
        }
        assign_addresses(&mut wanted, &self.private_addresses);
        wanted.add_anchors(self.certificates.named(), None, MachineSelection::All);
        *record = wanted;
        Ok(())
    }

    /// Returns a kind of driver with its options.
    pub fn driver_options(&self, kind: DriverKind) -> DriverOptions {
        match kind {
            DriverKind::Qemu => DriverOptions::Qemu(self.qemu.clone()),
            other => other.into(),
        }
    }

    fn refuse_drivers_of_others(&self, record: &ClusterRecord) -> Result<(), Conflict> {
        let kind = self.driver.unwrap_or(record.driver);
        let are_hosts =
            !self.named().is_empty() && self.named().iter().all(|one| one.host.is_some());
        if !kind.features().makes_machines && !are_hosts {
            return Err(Conflict::MakesNone { driver: kind });
        }
        Ok(())
    }

    fn refuse_machines_by_themselves(&self, record: &ClusterRecord) -> Result<(), Conflict> {
        let alone = record.machines.iter().all(|machine| machine.role.is_none());
        let is_meant = match &self.nodes {
            Nodes::Count { managers, .. } => managers.is_some(),
            Nodes::Including(nodes) | Nodes::Exactly(nodes) => {
                nodes.iter().any(|node| record.machine(node.name.as_str()).is_some())
            }
        };
        if record.machines.is_empty() || !alone || is_meant {
            return Ok(());
        }
        let machines = record.machines.iter().map(|machine| machine.name.clone()).collect();
        Err(Conflict::ByThemselves { cluster: record.name.clone(), machines })
    }

    fn choose_driver(
        &self,
        wanted: &mut ClusterRecord,
        bound: &[MachineName],
    ) -> Result<(), Conflict> {
        let kind = self.driver.unwrap_or(wanted.driver);
        if kind == wanted.driver {
            return Ok(());
        }
        if !bound.is_empty() {
            let cluster = wanted.name.clone();
            let machines = bound.to_vec();
            return Err(Conflict::Driver { cluster, driver: wanted.driver, machines, asked: kind });
        }
        // Options for the other driver may be invalid for this one.
        wanted.driver = kind;
        for machine in &mut wanted.machines {
            machine.options = kind.into();
        }
        wanted.subnet = None;
        wanted.size = Size::default();
        wanted.mounts.clear();
        wanted.publish.clear();
        Ok(())
    }

    /// Drops the recorded network if another one is requested and no machine uses it. The new one is created later.
    fn choose_subnet(
        &self,
        wanted: &mut ClusterRecord,
        bound: &[MachineName],
    ) -> Result<(), Conflict> {
        let (Some(asked), Some(there)) = (self.subnet, wanted.subnet) else { return Ok(()) };
        if asked == there {
            return Ok(());
        }
        if !bound.is_empty() {
            let cluster = wanted.name.clone();
            let machines = bound.to_vec();
            return Err(Conflict::Network { cluster, network: there, machines, asked });
        }
        wanted.subnet = None;
        Ok(())
    }

    fn choose_size(
        &self,
        wanted: &mut ClusterRecord,
        bound: &[MachineName],
    ) -> Result<(), Conflict> {
        let size = self.size.or(wanted.size);
        if size != wanted.size && !bound.is_empty() {
            let cluster = wanted.name.clone();
            let machines = bound.to_vec();
            return Err(Conflict::Size { cluster, machines });
        }
        wanted.size = size;
        Ok(())
    }

    fn choose_mounts(
        &self,
        wanted: &mut ClusterRecord,
        bound: &[MachineName],
    ) -> Result<(), Conflict> {
        if self.mounts.is_empty() || self.mounts == wanted.mounts {
            return Ok(());
        }
        if bound.is_empty() {
            wanted.mounts.clear();
        } else if !wanted.driver.can_mount() {
            return Err(Conflict::Mounts { machines: bound.to_vec() });
        }
        // Existing machines keep theirs until they are restarted.
        for machine in wanted.machines.iter_mut().filter(|machine| bound.contains(&machine.name)) {
            machine.mounts.get_or_insert_with(|| wanted.mounts.clone());
        }
        wanted.mounts = mounts::add_mounts(&wanted.mounts, &self.mounts);
        Ok(())
    }
}

#[cfg(test)]
mod tests;

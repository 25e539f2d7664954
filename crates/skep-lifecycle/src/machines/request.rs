//! The options of a new machine, and the stages of its creation.

use std::path::PathBuf;

use skep_access::EngineOptions;
use skep_machine::DriverOptions;
use skep_model::{ClusterName, MachineName, Port, Size};
use skep_pki::CaCertificate;

/// The options of a new machine.
#[derive(Debug, Clone)]
pub struct NewMachine {
    pub name: MachineName,
    /// The cluster to create it in; if `None`, [`place_for`](super::place_for) chooses one.
    pub cluster: Option<ClusterName>,
    /// The cluster that is tried first.
    pub default_cluster: ClusterName,
    /// The driver with its options; if `None`, it is selected as for `auto`.
    pub driver: Option<DriverOptions>,
    /// The driver chooses what is not set.
    pub size: Size,
    pub engine: EngineOptions,
    /// Ports at its host address, besides SSH and the engine.
    pub publish: Vec<Port>,
    /// The CA certificates that the machine trusts from its first start.
    pub ca_certificates: Vec<CaCertificate>,
    /// The private key for a host that already knows the public key (`ssh`).
    pub key: Option<PathBuf>,
    /// Whether to install an engine on a host without one (`ssh`).
    pub install_engine: bool,
    /// Whether to take over a host that another store manages, or that is in another swarm (`ssh`).
    pub force: bool,
}

impl NewMachine {
    /// A machine of the driver that `auto` selects, with default options.
    pub fn new(name: MachineName, default_cluster: ClusterName) -> Self {
        Self {
            name,
            cluster: None,
            default_cluster,
            driver: None,
            size: Size::default(),
            engine: EngineOptions::default(),
            publish: Vec::new(),
            ca_certificates: Vec::new(),
            key: None,
            install_engine: false,
            force: false,
        }
    }

    /// Returns the login of an existing host.
    pub fn login(&self) -> Option<&skep_machine::ssh::Host> {
        self.driver.as_ref()?.login()
    }
}

/// A stage of the creation of a machine. docker-machine has its own messages for them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Checking whether the machine can be created.
    Looking,
    Making,
    /// The machine was started, and does not respond yet.
    Waiting,
    Ready,
}

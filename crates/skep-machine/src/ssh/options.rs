//! Options of the `ssh` driver.

use std::net::{Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::features::{Features, System};

pub(crate) const FEATURES: Features = Features {
    makes_machines: false,
    sizes_disks: false,
    forwards_ports: false,
    suspends: false,
    system: System::Found,
};

/// A host, and the settings for logins to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// Its address, also among the nodes.
    pub address: Ipv4Addr,
    pub ssh_port: u16,
    /// The port of its engine, with TLS.
    pub engine_port: u16,
    pub user: String,
    /// Jump hosts in the format of `ssh -J`, if the host is not reached directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jump: Option<String>,
}

impl Host {
    /// Returns the address and port of its sshd.
    pub(super) fn sshd(&self) -> SocketAddr {
        (self.address, self.ssh_port).into()
    }
}

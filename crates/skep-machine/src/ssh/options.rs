//! Options of the `ssh` driver.

use std::net::{Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};
use skep_guest::Route;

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
#[serde(from = "StoredHost", into = "StoredHost")]
pub struct Host {
    /// Its address, also among the nodes.
    pub address: Ipv4Addr,
    pub ssh_port: u16,
    /// The port of its engine, with TLS.
    pub engine_port: u16,
    pub user: String,
    /// Jump hosts in the format of `ssh -J`, if the host is not reached directly. For a host of a cluster file, the text
    /// also has the host's name in the user's SSH configuration. Pass it to `Access::jump` unchanged.
    pub jump: Option<String>,
}

/// A host in a record. Without `route`, as in the shared state, it has the format that earlier releases read.
#[derive(Serialize, Deserialize)]
struct StoredHost {
    address: Ipv4Addr,
    ssh_port: u16,
    engine_port: u16,
    user: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    jump: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<Route>,
}

impl From<Host> for StoredHost {
    fn from(host: Host) -> Self {
        let mut route = host.route();
        let jump = route.jump.take();
        let Host { address, ssh_port, engine_port, user, .. } = host;
        Self {
            address,
            ssh_port,
            engine_port,
            user,
            jump,
            route: route.alias.is_some().then_some(route),
        }
    }
}

impl From<StoredHost> for Host {
    fn from(stored: StoredHost) -> Self {
        let StoredHost { address, ssh_port, engine_port, user, jump, route } = stored;
        let mut route = route.unwrap_or_default();
        route.jump = jump;
        Self { address, ssh_port, engine_port, user, jump: route.to_text() }
    }
}

impl Host {
    /// Returns how `ssh` reaches the host.
    #[doc(hidden)]
    pub fn route(&self) -> Route {
        Route::parse(self.jump.as_deref())
    }

    /// Returns the address and port of its sshd.
    pub(super) fn sshd(&self) -> SocketAddr {
        (self.address, self.ssh_port).into()
    }
}

//! Reasons why a cluster cannot use a network.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use skep_process::platform::Route;

use crate::vbox_error::VBoxError;

pub(crate) const OVERLAY_POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);

/// An existing network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Taken {
    pub subnet: Ipv4Net,
    /// Its user: `the host's route through eth0`, `the Docker network bridge`.
    pub by: String,
}

/// Reasons why a cluster cannot use a network, each with a fix.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Unusable {
    #[error("use a /16 to /24: machines have the addresses .100 to .199")]
    Prefix,
    #[error("it is a host address, not a network: use {}", .network)]
    Host { network: Ipv4Net },
    #[error("it is not a private network (192.168.0.0/16 or 172.16.0.0/12)")]
    NotPrivate,
    #[error("swarm mode uses {} for overlay networks: choose one in 192.168.0.0/16", OVERLAY_POOL)]
    Overlay,
    #[error("it overlaps {}, {}", .0.subnet, .0.by)]
    Overlaps(Taken),
    /// VirtualBox restricts the addresses of host-only interfaces.
    #[error("{}: {fix}", not_allowed(.allowed))]
    NotAllowed {
        /// The permitted addresses.
        allowed: String,
        fix: String,
    },
    #[error(
        "the host uses {address} on {interface}, which a machine needs: run `VBoxManage hostonlyif \
         ipconfig {interface} --ip {gateway}`"
    )]
    HostIsMachine { address: Ipv4Addr, interface: String, gateway: Ipv4Addr },
    /// Two interfaces use the network.
    #[error("both {0} and {1} have it: remove one with `VBoxManage hostonlyif remove`")]
    Twice(String, String),
    #[error(transparent)]
    Refused(VBoxError),
}

pub(crate) fn not_allowed(allowed: &str) -> String {
    format!("VirtualBox allows host-only addresses in {allowed} only")
}

/// Returns the network that a route of the host takes. Omits default routes, and the two halves of one that VPNs add,
/// because they overlap every network.
pub(crate) fn reserve_route(route: Route) -> Option<Taken> {
    let subnet = Ipv4Net::with_netmask(route.network, route.netmask).ok()?;
    let by = format!("the host's route through {}", route.interface);
    (subnet.prefix_len() >= 8).then_some(Taken { subnet, by })
}

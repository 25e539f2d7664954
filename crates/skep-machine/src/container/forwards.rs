//! The ports of this host's 127.0.0.1 that lead to a cluster's machines: the driver's record of a cluster.
//!
//! ```text
//!  127.0.0.1:9000             published     ──►  the first machine:80
//!  127.0.0.1:BLOCK + 2·N      SSH           ──►  x.x.x.N:22        ┐
//!  127.0.0.1:BLOCK + 2·N + 1  its engine    ──►  x.x.x.N:2376      ├ only without a route to the machines
//!  127.0.0.1:ANY              published     ──►  x.x.x.N:80        ┘
//! ```
//!
//! All use 127.0.0.1, because macOS has no other loopback address.

use std::net::{Ipv4Addr, SocketAddrV4};

use serde::{Deserialize, Serialize};
use skep_model::Port;

use crate::{Reach, record::Record};

/// The size of a cluster's block of ports.
pub(super) const BLOCK: u16 = 512;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Forwards {
    /// The first port of its block, if this host has no route to the machines.
    pub(super) block: Option<u16>,
    pub(super) list: Vec<Forward>,
}

impl Record for Forwards {}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Forward {
    pub(super) port: u16,
    pub(super) target: SocketAddrV4,
    pub(super) purpose: Purpose,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Purpose {
    /// A machine's SSH server or engine.
    Login,
    /// A published port of one machine.
    Machine,
    /// A published port of the cluster, which leads to its first machine.
    Cluster,
    /// See [`forward_localhost`](crate::roles::Networking::forward_localhost).
    Localhost,
}

impl Forwards {
    pub(super) fn reach(&self, address: Ipv4Addr) -> Reach {
        let Some(block) = self.block else { return Reach::direct(address) };
        let ssh = block + 2 * u16::from(address.octets()[3]);
        Reach { host: Ipv4Addr::LOCALHOST.into(), ssh, engine: ssh + 1 }
    }

    /// Returns the port that leads to a published port of one machine.
    pub(super) fn find_port(&self, target: SocketAddrV4) -> Option<u16> {
        let leads = |one: &&Forward| one.purpose == Purpose::Machine && one.target == target;
        self.list.iter().find(leads).map(|one| one.port)
    }

    /// Returns the published TCP ports that do not lead to the cluster.
    pub(super) fn list_missing(&self, published: &[Port]) -> Vec<Port> {
        let is_missing = |port: &&Port| {
            let leads = |one: &Forward| one.purpose == Purpose::Cluster && one.port == port.host;
            port.protocol == skep_model::Protocol::Tcp && !self.list.iter().any(leads)
        };
        published.iter().filter(is_missing).copied().collect()
    }

    /// Adds the missing ports of a machine. `free` returns an unused port.
    pub(super) fn add_machine(
        &mut self,
        address: Ipv4Addr,
        published: &[Port],
        free: impl Fn() -> Option<u16>,
    ) {
        let at = |port| SocketAddrV4::new(address, port);
        let (here, there) = (self.reach(address), Reach::direct(address));
        for (port, target) in [(here.ssh, at(there.ssh)), (here.engine, at(there.engine))] {
            let login = Forward { port, target, purpose: Purpose::Login };
            if self.block.is_some() && !self.list.contains(&login) {
                self.list.push(login);
            }
        }
        for port in published {
            let target = at(port.machine);
            let is_same =
                |one: &&mut Forward| one.purpose == Purpose::Cluster && one.port == port.host;
            match self.list.iter_mut().find(is_same) {
                Some(one) => {
                    one.target = SocketAddrV4::new(address.min(*one.target.ip()), port.machine);
                }
                None => {
                    self.list.push(Forward { port: port.host, target, purpose: Purpose::Cluster });
                }
            }
            if self.block.is_some() && self.find_port(target).is_none() {
                self.list.extend(free().map(|port| Forward {
                    port,
                    target,
                    purpose: Purpose::Machine,
                }));
            }
        }
    }

    /// Removes the ports of all machines except `remaining`. The first of these takes over the cluster's ports.
    pub(super) fn retain_machines(&mut self, remaining: &[Ipv4Addr]) {
        self.list.retain_mut(|one| match (one.purpose, remaining.iter().min()) {
            (Purpose::Cluster, Some(first)) => {
                one.target.set_ip(*first);
                true
            }
            _ => remaining.contains(one.target.ip()),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Ipv4Addr = Ipv4Addr::new(192, 168, 99, 100);
    const SECOND: Ipv4Addr = Ipv4Addr::new(192, 168, 99, 101);

    fn describe(forwards: &Forwards) -> Vec<String> {
        forwards.list.iter().map(|one| format!("{} {}", one.port, one.target)).collect()
    }

    #[test]
    fn a_published_port_leads_to_the_first_machine_that_exists() {
        let mut forwards = Forwards::default();
        let ports = ["9000:80", "53/udp"].map(|port| port.parse().unwrap());
        assert_eq!(forwards.list_missing(&ports), ports[..1]);
        for address in [SECOND, FIRST, SECOND] {
            forwards.add_machine(address, &ports[..1], || None);
        }
        assert_eq!(forwards.list_missing(&ports), []);
        assert_eq!(describe(&forwards), ["9000 192.168.99.100:80"]);
        assert_eq!(forwards.reach(FIRST), Reach::direct(FIRST));
        forwards.retain_machines(&[SECOND]);
        assert_eq!(describe(&forwards), ["9000 192.168.99.101:80"]);
        forwards.retain_machines(&[]);
        assert_eq!(forwards.list, []);
    }

    #[test]
    fn without_a_route_each_machine_has_its_own_ports() {
        let mut forwards = Forwards { block: Some(20_000), list: Vec::new() };
        for _ in 0..2 {
            forwards.add_machine(SECOND, &["80".parse().unwrap()], || Some(40_000));
        }
        let all = ["20202 192.168.99.101:22", "20203 192.168.99.101:2376"];
        let all = [&all[..], &["80 192.168.99.101:80", "40000 192.168.99.101:80"]].concat();
        assert_eq!(describe(&forwards), all);
        assert_eq!(forwards.find_port(SocketAddrV4::new(SECOND, 80)), Some(40_000));
    }
}

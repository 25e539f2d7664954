//! The user's own SSH settings for the hosts of a cluster file.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use skep_guest::{KnownHosts, Route};
use skep_model::MachineName;

/// The part of the hosts' logins that neither nodes nor records hold.
#[derive(Debug, Clone, Default)]
pub struct UserSsh {
    /// The key has the address, so that a route stops applying if a program gives its node another host.
    pub routes: BTreeMap<(MachineName, Ipv4Addr), Route>,
    /// The path of `~/.ssh/known_hosts`.
    pub known_hosts: Option<PathBuf>,
}

impl UserSsh {
    /// Returns the settings of a user, without routes.
    pub fn new(home_directory: Option<&Path>) -> Self {
        let known_hosts = home_directory.map(|directory| directory.join(".ssh/known_hosts"));
        Self { known_hosts, ..Self::default() }
    }

    /// Returns the route of a machine at an address.
    pub fn find_route(&self, machine: &MachineName, address: Ipv4Addr) -> Option<&Route> {
        self.routes.get(&(machine.clone(), address))
    }

    /// Reads the user's known hosts. Like `ssh`, this skips a file that it cannot read.
    pub fn read_known_hosts(&self) -> KnownHosts {
        self.known_hosts.iter().filter_map(|file| KnownHosts::read(file).ok()).collect()
    }
}

//! Records of a cluster's network and of its machines.
//!
//! A machine's directory, `clusters/CLUSTER/machines/MACHINE/virtualbox/`:
//!
//! ```text
//! skep.iso              its boot image, or boot2docker.iso
//! before/DIGEST         the one before its last upgrade
//! data.vdi              its disk, or disk.vmdk with boot2docker
//! NAME/NAME.vbox        its settings in VirtualBox
//! ```

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use crate::record::{DesiredPower, Record};

/// Files in a machine's directory.
pub(super) const SKEP_ISO: &str = "skep.iso";
pub(super) const BOOT2DOCKER_ISO: &str = "boot2docker.iso";
pub(super) const BOOT2DOCKER_DISK: &str = "disk.vmdk";

/// `virtualbox.json`: the network of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cluster {
    /// The network of the machines and this host.
    pub(super) subnet: Ipv4Net,
    pub(super) wire: Wire,
    /// Whether skep created it for this cluster, and removes it with the cluster.
    pub(super) is_ours: bool,
}

/// The connection between a cluster's machines and this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Wire {
    /// A host-only interface, by name.
    Interface(String),
    /// A host-only network of macOS, by name.
    Net(String),
}

impl Wire {
    pub(super) fn name(&self) -> &str {
        match self {
            Wire::Interface(name) | Wire::Net(name) => name,
        }
    }

    /// Returns VirtualBox's name for its network.
    pub(super) fn network(&self) -> String {
        match self {
            Wire::Interface(name) => format!("HostInterfaceNetworking-{name}"),
            Wire::Net(name) => format!("hostonly-{name}"),
        }
    }
}

impl Record for Cluster {}

/// `machine.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Machine {
    pub(super) wanted: DesiredPower,
    pub(super) uuid: String,
    pub(super) name: String,
    /// Whether it was created by docker-machine.
    pub(super) is_adopted: bool,
    pub(super) address: Ipv4Addr,
    /// The type of its window, or `headless`.
    pub(super) ui: String,
    /// The port of 127.0.0.1 that is forwarded to its SSH server.
    pub(super) ssh_port: Option<u16>,
    /// The network whose DHCP server reserves its address.
    pub(super) lease: Option<String>,
    /// The digest of its ISO's definition, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) system: Option<String>,
}

impl Machine {
    pub(super) fn new(uuid: String, name: String, address: Ipv4Addr, ui: String) -> Self {
        Self {
            wanted: DesiredPower::Made,
            uuid,
            name,
            is_adopted: false,
            address,
            ui,
            ssh_port: None,
            lease: None,
            system: None,
        }
    }
}

impl Record for Machine {}

#[cfg(test)]
mod tests {
    use crate::record::same_as_ever;

    use super::*;

    #[test]
    fn records_are_written_as_ever() {
        same_as_ever::<Cluster>(
            r#"{"schema":1,"subnet":"192.168.99.0/24","wire":{"interface":"vboxnet0"},"is_ours":true}"#,
        );
        same_as_ever::<Machine>(
            r#"{"schema":1,"wanted":"made","uuid":"u","name":"web1","is_adopted":false,"address":"192.168.99.100","ui":"headless","ssh_port":2200,"lease":null}"#,
        );
    }
}

//! Records of a cluster's network and of a machine.
//!
//! A machine's directory, `clusters/CLUSTER/machines/MACHINE/qemu/`:
//!
//! ```text
//! machine.json   written last, so that there is no machine without its disks
//! pid            written and locked by QEMU while it runs
//! lock           locked from before QEMU's start until its exit
//! ```

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use skep_model::{Mount, Port, Size};
use skep_store::StoreError;

use super::{Accel, DISKS, NAME, Segment};
use crate::{
    record::{DesiredPower, Record},
    storage::MachineFiles,
};

/// The file to which QEMU writes its process ID, and which it locks while it runs.
pub(super) const PID: &str = "pid";
/// The empty file whose lock QEMU inherits: see [`Claim`](super::process::Claim).
pub(super) const LOCK: &str = "lock";

/// `qemu.json`: what the machines of a cluster share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cluster {
    /// The network that connects the nodes.
    pub(super) subnet: Ipv4Net,
    /// The loopback addresses at which this host reaches them.
    pub(super) host: Ipv4Net,
    pub(super) segment: Wire,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) binary: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) accel: Option<Accel>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Wire {
    /// A multicast group on this host's loopback.
    Multicast { group: Ipv4Addr, port: u16 },
    /// A bridge of this host.
    Bridge { name: String },
}

impl Wire {
    /// Returns the option that selects this segment.
    pub(super) fn choice(&self) -> Segment {
        match self {
            Self::Multicast { .. } => Segment::Multicast,
            Self::Bridge { name } => Segment::Bridge(name.clone()),
        }
    }
}

impl Record for Cluster {}

/// `machine.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Machine {
    #[serde(rename = "power")]
    pub(super) wanted: DesiredPower,
    pub(super) address: Ipv4Addr,
    /// The MAC address of the network interface to the outside.
    pub(super) outer_mac: String,
    /// The MAC address of the network interface to the other nodes.
    pub(super) inner_mac: String,
    /// The digest of the machine's guest system.
    pub(super) image: String,
    pub(super) size: Size,
    /// Published ports at its host address, besides SSH and the engine.
    pub(super) publish: Vec<Port>,
    /// The port of 127.0.0.1 that is forwarded to the same port of the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) localhost: Option<u16>,
    /// The published ports that are open at 127.0.0.1, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) at_localhost: Vec<Port>,
    /// Directories of this host that the machine mounts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) mounts: Vec<Mount>,
    /// The digest of the template from which the machine will start, until it has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) template: Option<String>,
    /// Whether the saved or running memory may still have the identity of a template or of another machine. The machine
    /// takes its own when it resumes or boots.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) becoming: bool,
    /// Whether it is a copy, which leaves processor time to the originals.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) yields: bool,
    /// Whether its card to the outside only accepts connections.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) is_isolated: bool,
}

impl Machine {
    /// Whether the machine has not taken its identity yet.
    pub(super) fn has_no_identity(&self) -> bool {
        self.template.is_some() || self.becoming
    }
}

fn is_false(value: &bool) -> bool {
    !value
}

impl Record for Machine {}

/// Returns the digests of the guest system and the template that a machine starts from. `machine` is the machine's
/// directory, which can be anywhere. Machines of other drivers need none: they have their own copy.
///
/// # Errors
/// [`StoreError`] if its record cannot be read.
pub fn guest_systems(machine: &Path) -> Result<Vec<String>, StoreError> {
    let found = MachineFiles::new(machine.join(NAME), DISKS).read::<Machine>()?;
    Ok(found.into_iter().flat_map(|found| [Some(found.image), found.template]).flatten().collect())
}

#[cfg(test)]
mod tests {
    use crate::record::same_as_ever;

    use super::*;

    #[test]
    fn records_are_written_as_ever() {
        same_as_ever::<Cluster>(
            r#"{"schema":1,"subnet":"192.168.99.0/24","host":"127.70.3.0/24","segment":{"multicast":{"group":"239.192.1.2","port":20123}},"accel":"tcg"}"#,
        );
        same_as_ever::<Machine>(
            r#"{"schema":1,"power":"on","address":"192.168.99.100","outer_mac":"52:54:00:00:00:01","inner_mac":"52:54:00:00:00:02","image":"ab","size":{"memory":1073741824,"cpus":2},"publish":[{"host":8080,"machine":80,"protocol":"tcp"}]}"#,
        );
        same_as_ever::<Machine>(
            r#"{"schema":1,"power":"on","address":"192.168.99.100","outer_mac":"52:54:00:00:00:01","inner_mac":"52:54:00:00:00:02","image":"ab","size":{},"publish":[],"mounts":[{"host":"/home/me/src","machine":"/srv/src","read_only":true}]}"#,
        );
        same_as_ever::<Machine>(
            r#"{"schema":1,"power":"new","address":"192.168.99.100","outer_mac":"52:54:00:00:00:01","inner_mac":"52:54:00:00:00:02","image":"ab","size":{},"publish":[],"template":"cd","becoming":true}"#,
        );
    }
}

//! Impossible changes of a cluster.

use ipnet::Ipv4Net;
use skep_machine::{DriverKind, subnet::MAX_MACHINES};
use skep_model::{Advice, Advise, ClusterName, MachineName, Port, Role, Setting};

use crate::swarms::format_names;

/// Why a cluster cannot be changed as requested. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Conflict {
    #[error("driver {driver} does not create machines")]
    MakesNone { driver: DriverKind },
    #[error(
        "the machines of cluster {cluster} were created individually ({}) and are not in a swarm",
        format_names(.machines)
    )]
    ByThemselves { cluster: ClusterName, machines: Vec<MachineName> },
    #[error(
        "cluster {cluster} uses driver {driver} ({}), which cannot change to {asked}",
        format_names(.machines)
    )]
    Driver {
        cluster: ClusterName,
        driver: DriverKind,
        machines: Vec<MachineName>,
        asked: DriverKind,
    },
    /// An individual machine is requested with another driver than that of its cluster.
    #[error("cluster {cluster} uses driver {driver}, and a cluster has only one driver")]
    OtherDriver { cluster: ClusterName, driver: DriverKind, asked: DriverKind },
    #[error(
        "cluster {cluster} uses the network {network} ({}), which cannot change to {asked}",
        format_names(.machines)
    )]
    Network { cluster: ClusterName, network: Ipv4Net, machines: Vec<MachineName>, asked: Ipv4Net },
    /// An individual machine is requested on another network than that of its cluster.
    #[error("cluster {cluster} uses the network {network}")]
    OtherNetwork { cluster: ClusterName, network: Ipv4Net },
    #[error(
        "the size of existing machines of cluster {cluster} cannot change ({})",
        format_names(.machines)
    )]
    Size { cluster: ClusterName, machines: Vec<MachineName> },
    #[error("the disk size of {} cannot change", format_names(.machines))]
    Disk { machines: Vec<MachineName> },
    #[error("the driver of {} cannot mount directories of this host", format_names(.machines))]
    Mounts { machines: Vec<MachineName> },
    #[error("{machine} is the host at {there}, but its name now points to {asked}")]
    Moved { machine: MachineName, there: std::net::Ipv4Addr, asked: std::net::Ipv4Addr },
    /// An initial setting of a swarm, which cannot change later.
    #[error("the swarm of cluster {cluster} has {what} {there}, which cannot change to {asked}")]
    Founded { cluster: ClusterName, what: &'static str, there: String, asked: String },
    #[error("a swarm needs at least one manager")]
    NoManager,
    #[error(
        "{managers} managers and {workers} workers{} exceed the limit of {} machines per cluster",
        match .by_themselves {
            0 => String::new(),
            count => format!(", with {count} individual machines,"),
        },
        MAX_MACHINES
    )]
    TooMany { managers: usize, workers: usize, by_themselves: usize },
    #[error("cluster {cluster} has {} machines, which is the limit", MAX_MACHINES)]
    Full { cluster: ClusterName },
    #[error("cluster {cluster} has {there} {role}{}", if *.there == 1 { "" } else { "s" })]
    Fewer { cluster: ClusterName, role: Role, there: usize },
    #[error("port {}/{} is already published as {other}", .port.host, .port.protocol)]
    Published { port: Port, other: Port },
    #[error("the removal of cluster {cluster} was interrupted")]
    Removal { cluster: ClusterName },
}

impl Advise for Conflict {
    fn advice(&self) -> Option<Advice> {
        Some(match self {
            Self::MakesNone { driver } => Advice::TakeHosts(driver.to_string()),
            Self::ByThemselves { .. } => Advice::JoinSingles,
            Self::Driver { asked, .. } => Advice::OtherDriver(asked.to_string()),
            Self::OtherDriver { cluster, asked, .. } => Advice::set_instead(
                format!("omit {{}}, or use another cluster than {cluster} for driver {asked}"),
                [Setting::Cluster],
            ),
            Self::Network { .. } => Advice::OtherSubnet,
            Self::OtherNetwork { .. } => Advice::set_instead(
                "omit {}, or create the machine in another cluster with {}",
                [Setting::VirtualboxHostOnlyCidr, Setting::Cluster],
            ),
            Self::Size { .. } => Advice::OtherSize,
            Self::Disk { .. } => {
                "omit `disk`; a new size needs a new machine without the old data".into()
            }
            Self::Mounts { .. } => "use the driver container or qemu".into(),
            Self::Founded { what, .. } => format!("omit `{what}`").into(),
            Self::NoManager => Advice::set_instead("use {} 1 or more", [Setting::Managers]),
            Self::Full { .. } => {
                Advice::set_instead("choose another one with {}", [Setting::Cluster])
            }
            Self::Fewer { role, there, .. } => Advice::KeepMachines(*role, *there),
            Self::Removal { cluster } => Advice::GoOnRemoving(cluster.clone()),
            Self::Moved { .. } => {
                "replace the node to change to the new server, or restore the host's address".into()
            }
            Self::TooMany { .. } | Self::Published { .. } => return None,
        })
    }
}

//! The addresses that a node was given when it joined. Its engine forgets them when it leaves, so a mark keeps them.

use std::net::{IpAddr, SocketAddr};

use serde_json::Value;
use skep_access::{
    Cluster, ClusterError, MachineRecord,
    store::marks::{self, NodeAddresses},
};
use skep_context::Context;
use skep_guest::Command;
use skep_swarm::{Addresses, NodeAddress, options::MANAGER_PORT};
use tokio_util::sync::CancellationToken;

/// The addresses with which a node continues.
#[derive(Debug, PartialEq)]
pub(super) struct Kept {
    pub(super) addresses: NodeAddresses,
    /// Those that its machine no longer has, such as `listen address 10.0.0.5`.
    pub(super) lost: Vec<String>,
}

/// Returns the addresses of a machine's node, as far as the machine still has them. The others are defaults.
///
/// # Errors
/// [`ClusterError::Guest`], [`ClusterError::Engine`].
pub async fn read_node_addresses(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Result<Addresses, ClusterError> {
    let default = cluster.address(machine)?;
    Ok(convert(find_kept(cluster, machine, default, false, cancel).await?.addresses))
}

/// Marks the addresses of a node that is about to leave and join again.
pub async fn remember(
    cluster: &Cluster,
    machine: &MachineRecord,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let kept =
        find_kept(cluster, machine, cluster.address(machine)?, false, context.cancel).await?;
    for lost in kept.lost {
        context.events.warn(&machine.name, format!("it no longer has its {lost}"));
    }
    Ok(marks::addresses(&cluster.files(&machine.name)).set(kept.addresses)?)
}

/// Returns the marked addresses of a machine, or else the defaults.
pub fn load(cluster: &Cluster, machine: &MachineRecord) -> Result<Addresses, ClusterError> {
    Ok(convert(load_marked(cluster, machine)?))
}

pub(super) fn load_marked(
    cluster: &Cluster,
    machine: &MachineRecord,
) -> Result<NodeAddresses, ClusterError> {
    match marks::addresses(&cluster.files(&machine.name)).get()? {
        Some(marked) => Ok(marked),
        None => Ok(list_defaults(cluster.address(machine)?)),
    }
}

/// Reads the addresses of a machine's node, or of the one that has left. If `default` `is_new`, it is advertised even
/// if the machine still has the earlier address.
pub(super) async fn find_kept(
    cluster: &Cluster,
    machine: &MachineRecord,
    default: IpAddr,
    is_new: bool,
    cancel: &CancellationToken,
) -> Result<Kept, ClusterError> {
    let path = format!("{}/swarm/docker-state.json", cluster.data_root(machine, cancel).await?);
    let read = Command::new("sh").args(["-c", r#"[ ! -e "$0" ] || cat "$0""#, &path]).as_root();
    let guest = cluster.guest(machine, cancel).await?;
    let stored = match parse_stored(&guest.run(&read, cancel).await?.stdout, default) {
        Some(stored) => stored,
        None => load_marked(cluster, machine)?,
    };
    if stored == list_defaults(default) {
        return Ok(Kept { addresses: stored, lost: Vec::new() });
    }
    let list = Command::new("ip").args(["-o", "address"]).as_root();
    let list = guest.run(&list, cancel).await?.text();
    Ok(keep_present(stored, default, is_new, |address| list.contains(&format!(" {address}/"))))
}

fn list_defaults(address: IpAddr) -> NodeAddresses {
    NodeAddresses {
        advertise: SocketAddr::new(address, MANAGER_PORT),
        listen: SocketAddr::from(([0, 0, 0, 0], MANAGER_PORT)),
        data_path: address,
    }
}

/// Parses `nodeStartConfig` of moby, in which interfaces are resolved, and addresses that were not given are empty.
/// Returns `None` for a missing or damaged file, from which the engine gets no addresses either.
fn parse_stored(file: &[u8], default: IpAddr) -> Option<NodeAddresses> {
    let stored: Value = serde_json::from_slice(file).ok()?;
    let listen: SocketAddr = stored["ListenAddr"].as_str()?.parse().ok()?;
    let text = |key: &str| stored[key].as_str().unwrap_or_default();
    let own = Some(listen.ip()).filter(|ip| !ip.is_unspecified()).unwrap_or(default);
    let advertise = text("AdvertiseAddr").parse().unwrap_or(SocketAddr::new(own, listen.port()));
    let data_path = text("DataPathAddr").parse().unwrap_or(advertise.ip());
    Some(NodeAddresses { advertise, listen, data_path })
}

fn keep_present(
    mut addresses: NodeAddresses,
    default: IpAddr,
    is_new: bool,
    has: impl Fn(IpAddr) -> bool,
) -> Kept {
    let before = addresses.advertise.ip();
    let advertised = if is_new || !has(before) { default } else { before };
    let mut lost = Vec::new();
    let mut keep = |kind: &str, address: IpAddr| {
        if address == before {
            return advertised;
        }
        if address.is_unspecified() || has(address) {
            return address;
        }
        lost.push(format!("{kind} address {address}"));
        advertised
    };
    addresses.listen.set_ip(keep("listen", addresses.listen.ip()));
    addresses.data_path = keep("data path", addresses.data_path);
    addresses.advertise.set_ip(advertised);
    Kept { addresses, lost }
}

fn convert(addresses: NodeAddresses) -> Addresses {
    Addresses {
        advertise: NodeAddress::from(addresses.advertise),
        data_path: addresses.data_path.into(),
        listen: addresses.listen.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = br#"{"LocalAddr":"","RemoteAddr":"","ListenAddr":"10.0.0.5:2400",
        "AdvertiseAddr":"10.0.0.5:2400","DataPathAddr":"10.1.0.5","JoinInProgress":false}"#;

    fn keep(default: &str, is_new: bool, present: &[&str]) -> String {
        let default = default.parse().unwrap();
        let has = |address: IpAddr| present.contains(&address.to_string().as_str());
        let kept = keep_present(parse_stored(STORED, default).unwrap(), default, is_new, has);
        let Addresses { advertise, listen, data_path } = convert(kept.addresses);
        format!("{advertise} {listen} {data_path} {:?}", kept.lost)
    }

    #[test]
    fn a_node_keeps_the_addresses_that_its_machine_has() {
        let all = ["10.0.0.5", "10.0.0.9", "10.1.0.5"];
        assert_eq!(keep("10.0.0.9", false, &all), "10.0.0.5:2400 10.0.0.5:2400 10.1.0.5 []");
        assert_eq!(keep("10.0.0.9", true, &all), "10.0.0.9:2400 10.0.0.9:2400 10.1.0.5 []");
        assert_eq!(
            keep("10.0.0.9", false, &["10.0.0.9"]),
            r#"10.0.0.9:2400 10.0.0.9:2400 10.0.0.9 ["data path address 10.1.0.5"]"#
        );
    }

    #[test]
    fn addresses_that_were_not_given_are_the_defaults() {
        let default = "10.0.0.9".parse().unwrap();
        let stored = br#"{"ListenAddr":"0.0.0.0:2377","AdvertiseAddr":"","DataPathAddr":""}"#;
        assert_eq!(parse_stored(stored, default), Some(list_defaults(default)));
        assert_eq!(parse_stored(b"", default), None);
    }
}

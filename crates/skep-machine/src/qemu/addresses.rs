//! Addresses and ports of a cluster's virtual machines on this host.
//!
//! ```text
//!  this host                               a machine
//!  127.A.B.100:2222  ── user networking ──► 198.51.100.15:22     NIC 1, also to the outside
//!  127.A.B.100:2376                      ──►             :2376
//!  127.A.B.100:8080  (published)         ──►             :8080
//!  239.X.Y.Z:PORT    ── segment ──────────► 192.168.99.100       NIC 2, to the other nodes
//! ```
//!
//! On Linux, this host has every address in 127.0.0.0/8, so each machine gets its own address with
//! the usual ports. Where only 127.0.0.1 exists (macOS), each machine would need its own ports
//! instead; only this file would have to change.

use std::{
    io,
    net::{Ipv4Addr, TcpListener, UdpSocket},
};

use ipnet::Ipv4Net;
use skep_model::{ClusterName, Port, Protocol};

use crate::{
    Reach,
    host::HostRoot,
    identity::{digest, digest_number},
    network_cards::Nat,
    subnet,
};

/// The network between a machine and QEMU: a range reserved for documentation, so that it hides no
/// network that a machine may need. QEMU's name server forwards queries to that of this host.
pub(super) const OUTER: Nat = Nat {
    net: Ipv4Net::new_assert(Ipv4Addr::new(198, 51, 100, 0), 24),
    machine: Ipv4Addr::new(198, 51, 100, 15),
    gateway: Ipv4Addr::new(198, 51, 100, 2),
    names: Ipv4Addr::new(198, 51, 100, 3),
};

/// The port of a machine's SSH server at its host address, because 22 needs a permission.
pub(super) const SSH: u16 = 2222;
/// The port of a machine's engine at its host address.
pub(super) const ENGINE: u16 = 2376;

pub(super) const ALWAYS: [Port; 2] = [
    Port { host: SSH, machine: 22, protocol: Protocol::Tcp },
    Port { host: ENGINE, machine: ENGINE, protocol: Protocol::Tcp },
];

/// Returns the loopback networks that a cluster can use, in the order in which they are tried:
/// 127.64.0.0/24 to 127.254.255.0/24 without 127.77, starting at a position that depends on the
/// cluster.
pub(super) fn host_networks(
    store: &str,
    cluster: &ClusterName,
) -> impl Iterator<Item = Ipv4Net> + use<> {
    const COUNT: u64 = 191 * 256;
    let start = digest_number(&[store, cluster.as_str(), "host"]) % COUNT;
    let nets = (0..COUNT).map(move |step| {
        let [.., second, third] = ((start + step) % COUNT).to_be_bytes();
        Ipv4Net::new_assert(Ipv4Addr::new(127, 64 + second, third, 0), 24)
    });
    nets.filter(|net| net.addr().octets()[1] != 77)
}

/// Returns the multicast groups that a cluster can use, each with a UDP port, in the order in which
/// they are tried. They have organization-local scope (RFC 2365), and systems do not assign the
/// ports automatically.
pub(super) fn multicast_groups(
    store: &str,
    cluster: &ClusterName,
) -> impl Iterator<Item = (Ipv4Addr, u16)> + use<> {
    let words = [store.to_owned(), cluster.to_string()];
    (0..64_u8).map(move |attempt| {
        let attempt = attempt.to_string();
        let [a, b, c, d, e, ..] = digest(&[&words[0], &words[1], "group", &attempt]);
        // Linux assigns ports from 32768 on (`ip_local_port_range`), other systems from 49152 on.
        let port = 20_000 + u16::from_be_bytes([d, e]) % 10_000;
        (Ipv4Addr::new(239, 192 + a % 4, b, c.clamp(1, 254)), port)
    })
}

/// Returns a machine's loopback address, which ends with the same number as its address among the
/// nodes.
pub(super) fn host_address(network: Ipv4Net, address: Ipv4Addr) -> Ipv4Addr {
    let [a, b, c, _] = network.network().octets();
    Ipv4Addr::new(a, b, c, address.octets()[3])
}

pub(super) fn reach(network: Ipv4Net, address: Ipv4Addr) -> Reach {
    Reach { host: host_address(network, address).into(), ssh: SSH, engine: ENGINE }
}

/// Formats a forwarded port for QEMU: `tcp:127.64.0.100:8080-198.51.100.15:80`.
pub(super) fn format_forward(host: Ipv4Addr, port: &Port) -> String {
    format!("{}:{host}:{}-{}:{}", port.protocol, port.host, OUTER.machine, port.machine)
}

/// Formats the forward from a port of 127.0.0.1 to the same port of a machine.
pub(super) fn forward_localhost(port: u16) -> String {
    format_forward(
        Ipv4Addr::LOCALHOST,
        &Port { host: port, machine: port, protocol: Protocol::Tcp },
    )
}

/// Checks whether this user can open a port at one of this host's addresses now.
pub(super) fn is_free(host: Ipv4Addr, port: u16, protocol: Protocol) -> io::Result<()> {
    match protocol {
        Protocol::Tcp => TcpListener::bind((host, port)).map(drop),
        Protocol::Udp => UdpSocket::bind((host, port)).map(drop),
    }
}

/// Returns the next free port to suggest instead of an unavailable one. For ports that need a
/// permission, these are the usual alternatives: 8080 for 80, 8443 for 443.
pub(super) fn free_instead(host: Ipv4Addr, wanted: Port) -> Option<u16> {
    let first = if wanted.host < 1024 { 8000 + wanted.host } else { wanted.host.checked_add(1)? };
    let mut candidates = (first..=u16::MAX).take(1000);
    candidates.find(|&port| {
        !is_reserved(port, wanted.protocol) && is_free(host, port, wanted.protocol).is_ok()
    })
}

/// Whether a port at the host address is a machine's SSH server or engine.
pub(super) fn is_reserved(port: u16, protocol: Protocol) -> bool {
    ALWAYS.iter().any(|always| always.host == port && always.protocol == protocol)
}

/// Returns the first loopback network whose machines can use `ports`, according to the first
/// machine's address. The error has the reason and the fix.
pub(super) fn first_usable(
    networks: impl Iterator<Item = Ipv4Net>,
    ports: &[Port],
) -> Result<Ipv4Net, (String, &'static str)> {
    let mut refused = None;
    for network in networks {
        let first = subnet::machine_address(network, 0).unwrap_or(network.network());
        let refusal =
            |port: &Port| Some((port.host, is_free(first, port.host, port.protocol).err()?));
        refused = ports.iter().find_map(refusal);
        if refused.is_none() {
            return Ok(network);
        }
    }
    Err(match refused {
        Some((port, error)) if error.kind() == io::ErrorKind::AddrInUse => {
            let why = format!("another program uses port {port} on all addresses");
            (why, "stop it (see `ss -ltnp`)")
        }
        _ => ("no loopback address is available".into(), "run `sudo ip link set lo up`"),
    })
}

/// Whether a process has opened a UDP port on a multicast group or on all addresses, according to
/// Linux's `/proc/net/udp`. Opening the port as a test could make another machine fail that starts
/// at that moment.
pub(super) fn is_group_taken(udp_table: &str, group: Ipv4Addr, port: u16) -> bool {
    udp_table.lines().skip(1).filter_map(parse_socket).any(|(address, other)| {
        other == port && (address == group || address == Ipv4Addr::UNSPECIFIED)
    })
}

/// Parses the local address and port in the second field of a line, both in hexadecimal. The
/// address has the byte order of the machine.
fn parse_socket(line: &str) -> Option<(Ipv4Addr, u16)> {
    let (address, port) = line.split_whitespace().nth(1)?.split_once(':')?;
    let address = u32::from_str_radix(address, 16).ok()?.to_ne_bytes();
    Some((Ipv4Addr::from(address), u16::from_str_radix(port, 16).ok()?))
}

pub(super) fn udp_table(host: &HostRoot) -> String {
    host.text("/proc/net/udp").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cluster(name: &str) -> ClusterName {
        name.parse().unwrap()
    }

    fn port(text: &str) -> Port {
        text.parse().unwrap()
    }

    #[test]
    fn machines_keep_their_place_at_the_host() {
        let network = "127.70.3.0/24".parse().unwrap();
        let reach = reach(network, Ipv4Addr::new(192, 168, 99, 103));
        assert_eq!(reach.host.to_string(), "127.70.3.103");
        assert_eq!((reach.ssh, reach.engine), (2222, 2376));
    }

    #[test]
    fn every_loopback_network_is_tried_once() {
        let all: Vec<_> = host_networks("a", &cluster("demo")).collect();
        let unique: std::collections::BTreeSet<_> = all.iter().collect();
        assert_eq!(unique.len(), all.len());
        assert_eq!(all.len(), 190 * 256);
        assert!(all.iter().all(|net| {
            let [first, second, ..] = net.addr().octets();
            first == 127 && (64..=254).contains(&second) && second != 77
        }));
    }

    #[test]
    fn a_forward_names_both_ends() {
        let host = Ipv4Addr::new(127, 70, 3, 100);
        assert_eq!(format_forward(host, &ALWAYS[0]), "tcp:127.70.3.100:2222-198.51.100.15:22");
        assert_eq!(
            format_forward(host, &port("1053:53/udp")),
            "udp:127.70.3.100:1053-198.51.100.15:53"
        );
    }

    #[test]
    fn a_port_in_use_is_refused_and_another_is_offered() {
        let host = Ipv4Addr::new(127, 0, 0, 1);
        let taken = TcpListener::bind((host, 0)).unwrap();
        let number = taken.local_addr().unwrap().port();
        let wanted = Port { host: number, machine: 80, protocol: Protocol::Tcp };
        let error = is_free(host, number, Protocol::Tcp).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        assert!(free_instead(host, wanted).is_none_or(|free| free > number));
        assert!(free_instead(host, port("80")).is_some_and(|free| free >= 8080));
    }

    #[test]
    fn a_port_in_use_on_all_addresses_is_named() {
        let other = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
        let number = other.local_addr().unwrap().port();
        let port = Port { host: number, machine: 22, protocol: Protocol::Tcp };
        let networks = || host_networks("a", &cluster("demo")).take(3);
        let (why, _) = first_usable(networks(), &[port]).unwrap_err();
        assert_eq!(why, format!("another program uses port {number} on all addresses"));
        assert_eq!(first_usable(networks(), &[]).ok(), networks().next());
    }

    #[test]
    fn a_group_in_use_is_detected() {
        let table = "\
   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
 9885: 030201EF:1E61 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 121873
 9886: 00000000:1E62 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 121874
";
        let group = Ipv4Addr::new(239, 1, 2, 3);
        // The table was recorded on a little-endian machine.
        assert_eq!(is_group_taken(table, group, 7777), cfg!(target_endian = "little"));
        assert!(is_group_taken(table, group, 7778));
        assert!(!is_group_taken(table, group, 7779));
        assert!(!is_group_taken(table, Ipv4Addr::new(239, 1, 2, 4), 7777));
    }

    #[test]
    fn a_group_of_our_own_is_in_the_hosts_table() {
        let group = Ipv4Addr::new(239, 192, 7, 7);
        let socket = UdpSocket::bind((group, 0)).unwrap();
        let port = socket.local_addr().unwrap().port();
        assert!(is_group_taken(&udp_table(&HostRoot::new("/")), group, port));
    }

    proptest! {
        #[test]
        fn groups_are_of_an_organisations_own_scope(store in "[a-f0-9]{1,8}", name in "[a-z]{1,9}") {
            for (group, port) in multicast_groups(&store, &cluster(&name)) {
                prop_assert!(group.is_multicast());
                prop_assert!(Ipv4Net::new_assert(Ipv4Addr::new(239, 192, 0, 0), 14).contains(&group));
                prop_assert!((20_000..30_000).contains(&port));
            }
        }

        #[test]
        fn any_table_is_survived(text in "\\PC{0,200}") {
            is_group_taken(&format!("header\n{text}"), Ipv4Addr::LOCALHOST, 1);
        }
    }
}

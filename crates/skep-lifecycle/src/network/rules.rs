//! The rules of one host, and the script that loads them.
//!
//! The first chain drops packets for the closed ports, before Docker translates their address. The second chain covers
//! ports that the docker CLI has published since: it drops what Docker has redirected into a swarm network, except for
//! the open ports. Neither chain accepts anything for another firewall, whose own verdict still counts.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use serde::{Deserialize, Serialize};

use super::ports::{HostPort, Transport, list_ranges};

/// Loads the rules in its variables, also at each boot.
pub(super) const SCRIPT: &str = include_str!("firewall.sh");

/// The host itself, and its containers.
const OWN_INTERFACES: [&str; 3] = ["lo", "docker0", SWARM_BRIDGE];

/// All published ports of the routing mesh, and those of containers in overlay networks, lead through this bridge.
pub(super) const SWARM_BRIDGE: &str = "docker_gwbridge";

/// The script on the host has these values as JSON. Hosts only get a script with other rules if the prefix changes.
pub(super) const PREFIX: &str = "# rules-1 ";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rules {
    /// The addresses from which each node sends.
    pub(super) nodes: BTreeMap<String, BTreeSet<IpAddr>>,
    pub(super) closed: BTreeSet<HostPort>,
    pub(super) open: BTreeSet<HostPort>,
}

impl Rules {
    pub(super) fn to_script(&self) -> String {
        // The values have only strings as keys, and JSON escapes line ends.
        let json = serde_json::to_string(self).unwrap_or_default();
        let nftables = self.to_nftables();
        let [ipv4, ipv6] = [true, false].map(|is_ipv4| self.to_iptables(is_ipv4));
        format!(
            "#!/bin/sh\n{PREFIX}{json}\nNAME=skep-firewall TABLE=skep CHAIN=SKEP\nNFTABLES='{nftables}'\nIPV4='{ipv4}'\nIPV6='{ipv6}'\n{SCRIPT}"
        )
    }

    fn list_addresses(&self) -> BTreeSet<&IpAddr> {
        self.nodes.values().flatten().collect()
    }

    fn to_nftables(&self) -> String {
        let mut trusted = vec!["ct direction reply accept".to_owned()];
        trusted.extend(OWN_INTERFACES.map(|name| format!("iifname \"{name}\" accept")));
        trusted.extend(self.list_addresses().iter().map(|address| {
            format!("{} saddr {address} accept", if address.is_ipv4() { "ip" } else { "ip6" })
        }));
        let trusted = trusted.join("\n    ");
        let closed = write_ranges(&self.closed, '-', |protocol, range| {
            format!("    {protocol} dport {range} fib daddr type local drop\n")
        });
        let open = write_ranges(&self.open, '-', |protocol, range| {
            format!("    meta l4proto {protocol} ct original proto-dst {range} accept\n")
        });
        format!(
            "table inet skep {{
  chain host {{
    type filter hook prerouting priority -150; policy accept;
    {trusted}
{closed}  }}
  chain published {{
    type filter hook forward priority -150; policy accept;
    {trusted}
{open}    oifname \"{SWARM_BRIDGE}\" ct status dnat meta l4proto {{ 6, 17, 132 }} drop
  }}
}}"
        )
    }

    fn to_iptables(&self, is_ipv4: bool) -> String {
        let mut trusted = vec!["-m conntrack --ctdir REPLY".to_owned()];
        trusted.extend(OWN_INTERFACES.map(|name| format!("-i {name}")));
        let addresses = self.list_addresses().into_iter().filter(|one| one.is_ipv4() == is_ipv4);
        trusted.extend(addresses.map(|address| format!("-s {address}")));
        let mut text = String::new();
        for chain in ["SKEP-PREROUTING", "SKEP-FORWARD"] {
            text.extend(trusted.iter().map(|rule| format!("-A {chain} {rule} -j RETURN\n")));
        }
        text += &write_ranges(&self.closed, ':', |protocol, range| {
            format!(
                "-A SKEP-PREROUTING -p {protocol} --dport {range} -m addrtype --dst-type LOCAL -j DROP\n"
            )
        });
        text += &write_ranges(&self.open, ':', |protocol, range| {
            format!(
                "-A SKEP-FORWARD -p {protocol} -m conntrack --ctorigdstport {range} -j RETURN\n"
            )
        });
        text.extend(Transport::ALL.map(Transport::as_str).map(|protocol| {
            format!("-A SKEP-FORWARD -p {protocol} -o {SWARM_BRIDGE} -m conntrack --ctstate DNAT -j DROP\n")
        }));
        text
    }
}

/// Returns a rule for each range of ports. `write` receives the protocol, and the range with `separator` in it.
fn write_ranges(
    ports: &BTreeSet<HostPort>,
    separator: char,
    write: impl Fn(&str, &str) -> String,
) -> String {
    let rules =
        list_ranges(ports.iter().copied()).into_iter().map(|(HostPort(transport, first), last)| {
            let range =
                if first == last { first.to_string() } else { format!("{first}{separator}{last}") };
            write(transport.as_str(), &range)
        });
    rules.collect()
}

//! Output about networks.

use std::{net::Ipv4Addr, ops::RangeInclusive};

use ipnet::Ipv4Net;

use super::{super::record::Wire, field_value, line_values, split_records};

/// A host-only interface, or a host-only network of macOS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::virtualbox) struct HostOnly {
    pub(in crate::virtualbox) wire: Wire,
    /// The host's address on it, if it has one.
    pub(in crate::virtualbox) address: Option<Ipv4Net>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::virtualbox) struct Dhcp {
    pub(in crate::virtualbox) network: String,
    pub(in crate::virtualbox) address: Option<Ipv4Net>,
    /// The addresses that it assigns to clients.
    pub(in crate::virtualbox) gives: Option<RangeInclusive<Ipv4Addr>>,
    pub(in crate::virtualbox) is_enabled: bool,
}

/// Returns the addresses in a record, in order, and its mask.
fn record_addresses(record: &[&str]) -> (Vec<Ipv4Addr>, Option<Ipv4Addr>) {
    let all =
        line_values(record.iter().copied()).filter_map(|value| value.parse::<Ipv4Addr>().ok());
    let (masks, addresses): (Vec<_>, Vec<_>) = all.partition(|one| one.octets()[0] == 255);
    (addresses, masks.first().copied())
}

/// Returns an address with its mask; `None` if it is missing or 0.0.0.0.
fn with_mask(address: Option<&Ipv4Addr>, mask: Option<Ipv4Addr>) -> Option<Ipv4Net> {
    let address = address.filter(|address| !address.is_unspecified())?;
    Ipv4Net::with_netmask(*address, mask?).ok()
}

/// Reads `list hostonlyifs`, and `list hostonlynets`, which only macOS has: there the host has the first
/// address. `wire` is the kind of these.
pub(in crate::virtualbox) fn host_only(text: &str, wire: fn(String) -> Wire) -> Vec<HostOnly> {
    let found = split_records(text).into_iter().filter_map(|record| {
        let name = line_values(record.iter().copied()).next().filter(|name| !name.is_empty())?;
        let (addresses, mask) = record_addresses(&record);
        Some(HostOnly { wire: wire(name.to_owned()), address: with_mask(addresses.first(), mask) })
    });
    found.collect()
}

/// Reads `list dhcpservers`: the server's own address, and the first and last one that it assigns.
pub(in crate::virtualbox) fn dhcpservers(text: &str) -> Vec<Dhcp> {
    let found = split_records(text).into_iter().filter_map(|record| {
        let (addresses, mask) = record_addresses(&record);
        Some(Dhcp {
            network: line_values(record.iter().copied()).next()?.to_owned(),
            address: with_mask(addresses.first(), mask),
            gives: addresses.get(1).zip(addresses.get(2)).map(|(lower, upper)| *lower..=*upper),
            // False in other languages, so the server is enabled again.
            is_enabled: record.iter().any(|line| field_value(line, "Enabled") == Some("Yes")),
        })
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::{super::stdout, *};

    #[test]
    fn interfaces_are_read() {
        let text = stdout(include_str!("../fixtures/121-list-hostonlyifs-standin.txt"));
        let one = |name: &str, net: &str| HostOnly {
            wire: Wire::Interface(name.into()),
            address: net.parse().ok(),
        };
        let host_only = |text: &str| host_only(text, Wire::Interface);
        let expected = [one("vboxnet0", "172.30.1.1/24"), one("vboxnet1", "192.168.57.1/24")];
        assert_eq!(host_only(text), expected);
        let russian = text.replace("Name:", "Имя:").replace("IPAddress:", "IP-адрес:");
        assert_eq!(host_only(&russian.replace("NetworkMask:", "Маска:")), expected);
        let bare = "Name: VirtualBox Host-Only Ethernet Adapter #2\r\nIPAddress: 0.0.0.0\r\n\
                    NetworkMask: 0.0.0.0\r\n";
        let bare = host_only(bare);
        assert_eq!(bare[0].wire.name(), "VirtualBox Host-Only Ethernet Adapter #2");
        assert_eq!(bare[0].address, None);
    }

    #[test]
    fn networks_of_macos_are_read() {
        let text = "Name:            skep\nGUID:            1\n\nState:           Enabled\n\
                    NetworkMask:     255.255.255.0\nLowerIP:         192.168.99.1\n\
                    UpperIP:         192.168.99.99\nVBoxNetworkName: hostonly-skep\n\n";
        let net = &host_only(text, Wire::Net)[0];
        assert_eq!(net.wire, Wire::Net("skep".into()));
        assert_eq!(net.address, Some("192.168.99.1/24".parse().unwrap()));
    }

    #[test]
    fn dhcp_servers_are_read() {
        let text = stdout(include_str!("../fixtures/089-list-dhcpservers-2.txt"));
        let found = dhcpservers(text);
        assert_eq!(found.len(), 2);
        assert_eq!(
            found[0],
            Dhcp {
                network: "HostInterfaceNetworking-vboxnet0".into(),
                address: Some("192.168.99.7/24".parse().unwrap()),
                gives: Some([192, 168, 99, 101].into()..=[192, 168, 99, 254].into()),
                is_enabled: true,
            }
        );
    }
}

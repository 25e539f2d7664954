//! What keeps hosts from using a private network, or from encrypting. Swarm reports none of it, and drops the packets.

use std::collections::BTreeMap;

use skep_access::{ClusterRecord, store::network::PrivateAddresses};
use skep_model::{Check, EngineVersion, MachineName};

use super::facts::HostNetwork;

/// These engines number their security associations differently from all others (moby, commit 51664a25d7).
fn has_other_associations(release: &str) -> bool {
    let numbers = release.split(|c: char| !c.is_ascii_digit()).map_while(|one| one.parse().ok());
    matches!(Vec::<u32>::from_iter(numbers)[..], [28, 2, 2, ..] | [29, 0 | 1, ..] | [29, 2, 0, ..])
}

/// Returns whether engines of these versions exchange encrypted traffic.
pub(crate) fn are_compatible(one: EngineVersion, other: EngineVersion) -> bool {
    has_other_associations(&one.to_string()) == has_other_associations(&other.to_string())
}

/// Returns a failed check for each host that lacks its private address.
pub fn list_missing_addresses(
    addresses: &PrivateAddresses,
    hosts: &BTreeMap<MachineName, HostNetwork>,
) -> Vec<Check> {
    let checks = addresses.iter().filter_map(|(name, address)| {
        let found = format!("no interface of the host has {address}");
        let fix = "connect the host to the private network first, or correct its `address`";
        hosts.get(name)?.lacks_address(*address).then(|| Check::fail(name.as_str(), found, fix))
    });
    checks.collect()
}

/// Returns a failed check for each obstacle of the machines of `record`.
pub fn list_obstacles(
    record: &ClusterRecord,
    hosts: &BTreeMap<MachineName, HostNetwork>,
) -> Vec<Check> {
    let mut checks = Vec::new();
    let mut engines = BTreeMap::new();
    for machine in &record.machines {
        let name = &machine.name;
        let Some(host) = hosts.get(name) else { continue };
        if !host.has_esp {
            let fix = "install iproute2 and a kernel with the module esp4, or use a private network instead of `encrypt`";
            checks.push(Check::fail(
                name.as_str(),
                "its kernel has no ESP, which encryption needs",
                fix,
            ));
        }
        if let Some(address) = record.address(machine).filter(|one| host.lacks_address(*one)) {
            let found = format!(
                "it is behind NAT, which encrypted traffic does not pass: no interface has {address}"
            );
            let fix =
                "set the `address` of each node to its address in a network that the hosts share";
            checks.push(Check::fail(name.as_str(), found, fix));
        }
        if let Some(release) = &host.engine {
            engines.insert(has_other_associations(release), (name, release));
        }
    }
    if let (Some((name, release)), Some((other, usual))) = (engines.get(&true), engines.get(&false))
    {
        let found = format!(
            "Engine {release} cannot exchange encrypted traffic with Engine {usual} of {other}"
        );
        checks.push(Check::fail(name.as_str(), found, "upgrade it to 29.2.1 or later"));
    }
    checks
}

#[cfg(test)]
mod tests {
    use skep_access::MachineRecord;
    use skep_machine::DriverKind;

    use super::*;

    #[test]
    fn each_obstacle_is_named() {
        let mut record = ClusterRecord::new("prod".parse().unwrap(), DriverKind::Ssh);
        for (name, last) in [("a", 1), ("b", 2)] {
            let machine = MachineRecord::new(name.parse().unwrap(), None, 0, DriverKind::Ssh);
            record
                .machines
                .push(MachineRecord { address: Some([192, 0, 2, last].into()), ..machine });
        }
        for (facts, expected) in [
            ("esp\naddress 2: eth0 inet 192.0.2.2/24\nengine Docker version 29.2.1, build a", None),
            ("", Some("no ESP")),
            ("esp\naddress 2: eth0 inet 10.0.0.2/24", Some("behind NAT")),
            ("esp\nengine Docker version 28.2.2, build a", Some("28.2.2 cannot")),
            ("esp\nengine Docker version 29.1.3+dfsg1, build a", Some("with Engine 26.1.5 of a")),
            ("esp\nengine Docker version 29.2.0, build a", Some("29.2.0 cannot")),
        ] {
            let hosts = [("a", "esp\nengine Docker version 26.1.5, build a"), ("b", facts)];
            let hosts =
                hosts.map(|(name, facts)| (name.parse().unwrap(), HostNetwork::parse(facts)));
            match (&list_obstacles(&record, &hosts.into())[..], expected) {
                ([], None) => {}
                ([check], Some(words)) if check.found.contains(words) => {}
                (checks, _) => panic!("{facts}: {checks:?}"),
            }
        }
    }
}

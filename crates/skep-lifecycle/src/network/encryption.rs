//! What keeps hosts from using a private network, or from encrypting. Swarm reports none of it, and drops the packets.

use std::{collections::BTreeMap, net::Ipv4Addr};

use skep_access::{ClusterRecord, MachineRecord, store::network::PrivateAddresses};
use skep_model::{Check, EngineVersion, MachineName};

use super::facts::HostNetwork;

/// These engines number their security associations differently from all others (moby, commit 51664a25d7).
fn has_other_associations(release: &str) -> bool {
    let numbers = release.split(|c: char| !c.is_ascii_digit()).map_while(|one| one.parse().ok());
    matches!(
        Vec::<u32>::from_iter(numbers)[..],
        [25, 0, 13 | 14, ..] | [28, 2, 2, ..] | [29, 0 | 1, ..] | [29, 2, 0, ..]
    )
}

/// Returns whether engines of these versions exchange encrypted traffic.
pub fn are_compatible(one: EngineVersion, other: EngineVersion) -> bool {
    has_other_associations(&one.to_string()) == has_other_associations(&other.to_string())
}

/// Returns whether several machines are selected, and one of them has a public address for the traffic of its node.
pub fn crosses_internet(
    record: &ClusterRecord,
    is_selected: impl Fn(&MachineRecord) -> bool,
) -> bool {
    let selected = record.machines.iter().filter(|one| is_selected(one));
    let addresses = Vec::from_iter(selected.filter_map(|one| record.address(one)));
    // Providers and Tailscale use 100.64.0.0/10 for private networks (RFC 6598).
    let is_public =
        |one: &Ipv4Addr| !(one.is_private() || matches!(one.octets(), [100, 64..128, ..]));
    addresses.len() > 1 && addresses.iter().any(is_public)
}

/// Returns what the `obstacles` mean for a new swarm of the selected machines, whose file has not asked for encryption: a
/// refusal between public addresses, and otherwise a warning.
pub fn judge_obstacles(
    record: &ClusterRecord,
    is_selected: impl Fn(&MachineRecord) -> bool,
    mut obstacles: Vec<Check>,
) -> Vec<Check> {
    if !obstacles.is_empty() && crosses_internet(record, &is_selected) {
        obstacles.push(refuse_clear_text(
            "remove these obstacles, or accept that with `encrypt = false` in [network]",
        ));
        return obstacles;
    }
    let has_traffic = record.machines.iter().filter(|one| is_selected(one)).count() > 1;
    let warn = |one: Check| {
        Check::warn(one.what, format!("the swarm is not encrypted: {}", one.found), one.fix)
    };
    obstacles.into_iter().take(usize::from(has_traffic)).map(warn).collect()
}

/// Returns the failed check for traffic that would begin to cross the internet without encryption.
pub fn refuse_clear_text(fix: &'static str) -> Check {
    Check::fail("the traffic between the hosts", "it would cross the internet in clear text", fix)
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
    let mut engines = Vec::new();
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
        engines
            .extend(host.running_engine.iter().chain(&host.engine).map(|release| (name, release)));
    }
    let (other, usual): (Vec<_>, Vec<_>) =
        engines.into_iter().partition(|(_, release)| has_other_associations(release));
    let mut pairs = other.iter().flat_map(|one| usual.iter().map(move |peer| (one, peer)));
    if let Some(((name, release), (peer, usual))) =
        pairs.find(|((name, _), (peer, _))| name != peer)
    {
        let is_pending =
            hosts[*peer].running_engine.as_ref().is_some_and(|running| running != *usual);
        let when = if is_pending { " after its next restart" } else { "" };
        let found = format!(
            "Engine {release} cannot exchange encrypted traffic with Engine {usual} of {peer}{when}"
        );
        let fix = match is_pending {
            true => "upgrade the package on all hosts, and restart all their engines",
            false => {
                "give all hosts the same system, or upgrade it to 29.2.1 or later; if Ubuntu has no such package, use \
                 Docker's own (servers.md#know-the-faults-of-ubuntus-engine)"
            }
        };
        checks.push(Check::fail(name.as_str(), found, fix));
    }
    checks
}

/// Returns a note if the hosts only exchange encrypted traffic because all their engines have the same fault.
pub fn describe_shared_fault(hosts: &BTreeMap<MachineName, HostNetwork>) -> Option<String> {
    let mut releases =
        hosts.values().flat_map(|host| host.running_engine.iter().chain(&host.engine));
    let first = releases.clone().next().filter(|_| hosts.len() > 1)?;
    releases.all(|release| has_other_associations(release)).then(|| {
        format!(
            "Engine {first} cannot exchange encrypted traffic with 29.2.1 or later, so the upgrade of one host would cut \
             it off; on Ubuntu, run `sudo apt-mark hold docker.io` on each host, and upgrade all of them together \
             (servers.md#know-the-faults-of-ubuntus-engine)"
        )
    })
}

#[cfg(test)]
mod tests {
    use skep_machine::DriverKind;

    use super::*;

    #[test]
    fn only_public_addresses_need_encryption() {
        use skep_model::Verdict::{Fail, Warn};
        for (addresses, expected) in [
            ("203.0.113.1", &[][..]),
            ("10.0.0.1 100.64.0.2 192.168.1.3", &[Warn]),
            ("10.0.0.1 203.0.113.2", &[Fail, Fail]),
        ] {
            let mut record = ClusterRecord::new("prod".parse().unwrap(), DriverKind::Ssh);
            record.machines.extend(addresses.split(' ').zip(1..).map(|(address, place)| {
                MachineRecord {
                    address: address.parse().ok(),
                    ..MachineRecord::new(
                        format!("web{place}").parse().unwrap(),
                        None,
                        place,
                        DriverKind::Ssh,
                    )
                }
            }));
            let checks =
                judge_obstacles(&record, |_| true, vec![Check::fail("web1", "no ESP", "")]);
            assert_eq!(
                Vec::from_iter(checks.iter().map(|one| one.verdict)),
                expected,
                "{addresses}"
            );
            assert!(judge_obstacles(&record, |_| true, Vec::new()).is_empty());
        }
    }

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
            ("esp\nengine Docker version 25.0.14, build a", Some("25.0.14 cannot")),
            ("esp\ncandidate 29.1.3-0ubuntu3~24.04.1", Some("29.1.3 cannot")),
            ("esp\nrunning 29.1.3\nengine Docker version 29.2.1, build a", Some("29.1.3 cannot")),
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

    #[test]
    fn only_hosts_that_share_the_fault_get_a_note() {
        let ubuntu = "running 29.1.3\nengine Docker version 29.1.3, build 29.1.3-0ubuntu3~24.04.1";
        let debian = "running 26.1.5+dfsg1\nengine Docker version 26.1.5+dfsg1, build a72d7cd";
        for (facts, has_note) in [
            (&[ubuntu, ubuntu][..], true),
            (&[ubuntu], false),
            (&[debian, debian], false),
            (&[ubuntu, debian], false),
        ] {
            let hosts = facts
                .iter()
                .zip(["a", "b"])
                .map(|(facts, name)| (name.parse().unwrap(), HostNetwork::parse(facts)));
            assert_eq!(describe_shared_fault(&hosts.collect()).is_some(), has_note, "{facts:?}");
        }
    }
}

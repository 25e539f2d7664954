//! Finds the traffic between nodes that ufw or firewalld blocks. They belong to the host's owner, so skep only prints the
//! command that opens them. Rules outside of their own commands are unknown, so a finding is only a warning.

use std::{collections::BTreeSet, fmt, net::Ipv4Addr};

use skep_access::{ClusterRecord, MachineRecord};
use skep_model::{Check, Role};

use super::{
    facts::{HostNetwork, parse_network},
    ports::HostPort,
};

/// The data path port in firewalld's service `docker-swarm`, which also has the other ports and ESP.
const FIREWALLD_DATA_PORT: u16 = 4789;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Traffic {
    Port(HostPort),
    Esp,
}

impl Traffic {
    /// Compares it with a protocol, and with a list of numbers and ranges. Both can be `any`.
    fn matches(self, protocol: &str, ports: &str) -> bool {
        let Self::Port(HostPort(transport, number)) = self else {
            return ["any", "esp", "50"].contains(&protocol) && ports == "any";
        };
        let has_number = |range: &str| {
            let (first, last) = range.split_once([':', '-']).unwrap_or((range, range));
            matches!((first.parse(), last.parse()), (Ok(first), Ok(last)) if (first..=last).contains(&number))
        };
        ["any", transport.as_str()].contains(&protocol)
            && (ports == "any" || ports.split(',').any(has_number))
    }

    fn is_in_swarm_service(self) -> bool {
        self == Self::Esp
            || HostPort::list_of_swarm(FIREWALLD_DATA_PORT).map(Self::Port).contains(&self)
    }
}

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(port) => port.fmt(f),
            Self::Esp => f.write_str("ESP"),
        }
    }
}

/// Traffic from another node.
#[derive(Debug, Clone, Copy)]
struct Packet<'a> {
    traffic: Traffic,
    source: Ipv4Addr,
    interface: &'a str,
}

impl Packet<'_> {
    fn is_from(&self, network: &str) -> bool {
        parse_network(network).is_some_and(|network| network.contains(&self.source))
    }
}

/// Returns a warning for each firewall of a machine that blocks other machines of `record`.
pub fn check_other_firewalls(
    record: &ClusterRecord,
    machine: &MachineRecord,
    host: &HostNetwork,
    data_port: u16,
    encrypts: bool,
) -> Vec<Check> {
    let ports = HostPort::list_of_swarm(data_port).map(Traffic::Port);
    // Only managers listen at the first port.
    let mut needed = ports[usize::from(machine.role != Some(Role::Manager))..].to_vec();
    needed.extend(encrypts.then_some(Traffic::Esp));
    let others = record.machines.iter().filter(|other| other.name != machine.name);
    let packets = others.filter_map(|other| record.address(other)).flat_map(|source| {
        let interface = host.interfaces.get(&source).map_or("", String::as_str);
        needed.iter().map(move |&traffic| Packet { traffic, source, interface })
    });
    let check = |program: &str, find_opening: &dyn Fn(Packet<'_>) -> Option<String>| {
        let blocked =
            Vec::from_iter(packets.clone().filter_map(|one| Some((one, find_opening(one)?))));
        let traffic = join_distinct(blocked.iter().map(|(one, _)| one.traffic), ", ");
        let sources = join_distinct(blocked.iter().map(|(one, _)| one.source), " ");
        let commands = join_distinct(blocked.iter().map(|(_, command)| command), "; ");
        let name = machine.name.as_str();
        let found = format!("{program} blocks {traffic} from other nodes");
        let fix = format!("run on {name}: for node in {sources}; do {commands}; done");
        (!blocked.is_empty()).then(|| Check::warn(name, found, fix))
    };
    let ufw = check("ufw", &|packet| find_ufw_opening(&host.ufw, packet));
    let firewalld = check("firewalld", &|packet| find_firewalld_opening(&host.firewalld, packet));
    ufw.into_iter().chain(firewalld).collect()
}

fn join_distinct<T: Ord + ToString>(items: impl Iterator<Item = T>, separator: &str) -> String {
    Vec::from_iter(BTreeSet::from_iter(items).iter().map(T::to_string)).join(separator)
}

/// Returns the command that lets a packet from `$node` pass, if ufw blocks it. A rule in `user.rules` has the form
/// `### tuple ### ACTION PROTOCOL PORTS DESTINATION SOURCE_PORTS SOURCE [APPLICATIONS] DIRECTION[_INTERFACE] [COMMENT]`.
fn find_ufw_opening(lines: &[String], packet: Packet<'_>) -> Option<String> {
    let verdict = lines.iter().find_map(|line| {
        let words = Vec::from_iter(line.strip_prefix("### tuple ### ")?.split(' '));
        let [action, protocol, ports, _, "any", source, rest @ ..] = &words[..] else {
            return None;
        };
        let is_incoming =
            |word: &&str| *word == "in" || word.strip_prefix("in_") == Some(packet.interface);
        let applies = !action.starts_with("route:")
            && rest.iter().any(is_incoming)
            && packet.is_from(source)
            && packet.traffic.matches(protocol, ports);
        applies.then(|| action.starts_with("allow") || action.starts_with("limit"))
    });
    let policy = lines.iter().find(|line| line.starts_with("DEFAULT_INPUT_POLICY"))?;
    let rule = match packet.traffic {
        _ if verdict.unwrap_or(policy.contains("ACCEPT")) => return None,
        Traffic::Port(HostPort(transport, number)) => {
            format!("port {number} proto {}", transport.as_str())
        }
        Traffic::Esp => "proto esp".into(),
    };
    Some(format!("sudo ufw prepend allow from $node to any {rule}"))
}

/// A zone in the output of `firewall-cmd --list-all-zones`: a line with its name, and indented lines.
#[derive(Clone, Copy)]
struct Zone<'a>(&'a [String]);

impl<'a> Zone<'a> {
    fn name(self) -> &'a str {
        self.0[0].split(' ').next().unwrap_or_default()
    }

    fn has(self, key: &str, is_wanted: impl Fn(&str) -> bool) -> bool {
        let values =
            self.0.iter().filter_map(|line| line.trim().strip_prefix(key)?.strip_prefix(':'));
        values.flat_map(str::split_whitespace).any(is_wanted)
    }

    fn accepts(self, packet: Packet<'_>) -> bool {
        let traffic = packet.traffic;
        let is_service = |name: &str| name == "docker-swarm" && traffic.is_in_swarm_service();
        let is_port = |one: &str| {
            one.split_once('/').is_some_and(|(ports, protocol)| traffic.matches(protocol, ports))
        };
        let is_rich_rule = |rule: &String| {
            let value = |key: &str| rule.split_once(&format!(" {key}=\""))?.1.split('"').next();
            let protocol = value("protocol").or(value("protocol value"));
            rule.trim_start().starts_with("rule ")
                && rule.contains(" accept")
                && value("source address").is_none_or(|source| packet.is_from(source))
                && value("service name").is_none_or(is_service)
                && traffic.matches(protocol.unwrap_or("any"), value("port port").unwrap_or("any"))
        };
        self.has("target", |target| target == "ACCEPT")
            || self.has("services", is_service)
            || self.has("ports", is_port)
            || self.has("protocols", |protocol| traffic.matches(protocol, "any"))
            || self.0.iter().any(is_rich_rule)
    }
}

/// As [`find_ufw_opening`]. The command needs no reload, which erases the rules of the routing mesh (moby issue 50443).
fn find_firewalld_opening(lines: &[String], packet: Packet<'_>) -> Option<String> {
    let zones = || lines.chunk_by(|_, next| next.starts_with([' ', '\t'])).map(Zone);
    let default = lines.iter().find_map(|line| line.strip_prefix("DefaultZone="));
    let zone = zones()
        .find(|zone| zone.has("sources", |source| packet.is_from(source)))
        .or_else(|| zones().find(|zone| zone.has("interfaces", |name| name == packet.interface)))
        .or_else(|| zones().find(|zone| zone.name() == default.unwrap_or("public")))?;
    let element = match packet.traffic {
        _ if zone.accepts(packet) => return None,
        Traffic::Port(HostPort(transport, number)) if !packet.traffic.is_in_swarm_service() => {
            format!("port port={number} protocol={}", transport.as_str())
        }
        _ => "service name=docker-swarm".into(),
    };
    Some(format!(
        "for when in -q --permanent; do sudo firewall-cmd $when --zone={} \
         --add-rich-rule=\"rule family=ipv4 source address=$node {element} accept\"; done",
        zone.name()
    ))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the blocked traffic from 10.0.0.2 on eth1.
    fn list_blocked(find: fn(&[String], Packet<'_>) -> Option<String>, text: &str) -> String {
        let lines = Vec::from_iter(text.lines().map(String::from));
        let all =
            HostPort::list_of_swarm(4790).map(Traffic::Port).into_iter().chain([Traffic::Esp]);
        let packet = |traffic| Packet { traffic, source: [10, 0, 0, 2].into(), interface: "eth1" };
        join_distinct(all.filter(|traffic| find(&lines, packet(*traffic)).is_some()), " ")
    }

    const ALL: &str = "2377/tcp 7946/tcp 4790/udp 7946/udp ESP";

    #[test]
    fn the_first_matching_rule_of_ufw_decides() {
        for (rules, expected) in [
            ("limit tcp 22 0.0.0.0/0 any 0.0.0.0/0 OpenSSH - in", ALL),
            ("allow any any 0.0.0.0/0 any 10.0.0.0/24 in comment=6869", ""),
            ("allow any any 0.0.0.0/0 any 10.0.0.3 in", ALL),
            ("allow any any 0.0.0.0/0 any 0.0.0.0/0 in_eth0", ALL),
            ("route:allow any any 0.0.0.0/0 any 0.0.0.0/0 in", ALL),
            ("allow tcp 2000:3000,7946 0.0.0.0/0 any 10.0.0.2 in", "4790/udp 7946/udp ESP"),
            (
                "deny any 7946 0.0.0.0/0 any 0.0.0.0/0 in\nallow any any 0.0.0.0/0 any 0.0.0.0/0 in_eth1",
                "7946/tcp 7946/udp",
            ),
        ] {
            let text =
                format!("DEFAULT_INPUT_POLICY=\"DROP\"\n{rules}").replace('\n', "\n### tuple ### ");
            assert_eq!(list_blocked(find_ufw_opening, &text), expected, "{rules}");
        }
        assert_eq!(list_blocked(find_ufw_opening, "DEFAULT_INPUT_POLICY=\"ACCEPT\""), "");
    }

    #[test]
    fn the_zone_of_the_source_or_the_interface_decides() {
        for (public, trusted, expected) in [
            ("services: ssh", "sources: 10.0.1.0/24", ALL),
            ("interfaces: eth1", "sources: 10.0.0.0/24", ""),
            ("services: ssh", "interfaces: eth1", ""),
            ("services: ssh docker-swarm", "", "4790/udp"),
            ("ports: 2377/tcp 4000-8000/udp\n  protocols: esp", "", "7946/tcp"),
            (r#"rule family="ipv4" source address="10.0.0.2" accept"#, "", ""),
            (r#"rule family="ipv4" source address="10.0.0.3" accept"#, "", ALL),
            (r#"rule port port="1-9999" protocol="udp" accept"#, "", "2377/tcp 7946/tcp ESP"),
        ] {
            let text =
                format!("public (active)\n  {public}\n\ntrusted\n  target: ACCEPT\n  {trusted}");
            assert_eq!(list_blocked(find_firewalld_opening, &text), expected, "{text}");
        }
    }

    proptest! {
        #[test]
        fn nothing_is_blocked_without_a_policy_or_a_zone(text in "(### tuple ### |deny |any |in|rule |ports:|\"|/|\n|[0-9: ]){0,40}") {
            prop_assert_eq!(list_blocked(find_ufw_opening, &text), "");
            prop_assert_eq!(list_blocked(find_firewalld_opening, &text), "");
        }
    }
}

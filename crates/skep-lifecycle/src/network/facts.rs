//! The facts about one host's network, from one script that changes nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
};

use ipnet::Ipv4Net;
use skep_access::ClusterRecord;
use skep_guest::{
    Command, Guest, GuestError,
    adopt::drift::{HostSetup, build_inspection},
    data_root::FIND_DATA,
};
use skep_node::NODE_DIRECTORY;
use skep_service::readiness::FIND_PROGRAM;
use tokio_util::sync::CancellationToken;

use super::{
    ports::HostPort,
    rules::{PREFIX, Rules},
};

const INSPECT: &str = include_str!("inspect.sh");

/// What hosts are asked.
#[derive(Debug, Clone, Default)]
pub struct Inspection {
    nodes: BTreeSet<String>,
    tests_esp: bool,
    reads_setup: bool,
}

impl Inspection {
    /// Asks for the paths to the machines of `record`, and with `tests_esp` whether the host can encrypt.
    pub fn new(record: &ClusterRecord, tests_esp: bool) -> Self {
        Self { nodes: record.addresses(), tests_esp, reads_setup: false }
    }

    /// Also reads what else skep relies on, in the same round trip.
    #[doc(hidden)]
    #[must_use]
    pub fn with_setup(self) -> Self {
        Self { reads_setup: true, ..self }
    }

    /// Asks one host.
    ///
    /// # Errors
    /// As [`Guest::run`].
    pub async fn run(
        &self,
        guest: &Guest,
        cancel: &CancellationToken,
    ) -> Result<HostNetwork, GuestError> {
        Ok(self.parse(&guest.run(&self.to_command(), cancel).await?.text()))
    }

    /// Returns the script that asks a host.
    #[doc(hidden)]
    pub fn to_command(&self) -> Command {
        let what = "inspecting its network";
        let script =
            format!("root={FIND_DATA}program={NODE_DIRECTORY}/skep-node{FIND_PROGRAM}{INSPECT}");
        let arguments = [self.tests_esp.to_string()].into_iter().chain(self.nodes.clone());
        match self.reads_setup {
            true => build_inspection(what, &script, arguments),
            false => Command::script(what, script).args(arguments).as_root(),
        }
    }

    /// Reads the output of that script.
    pub(super) fn parse(&self, text: &str) -> HostNetwork {
        let setup = self.reads_setup.then(|| HostSetup::parse(text));
        HostNetwork { setup, ..HostNetwork::parse(text) }
    }
}

/// The network of a host.
#[derive(Debug, Clone, Default)]
pub struct HostNetwork {
    /// Empty if they are unknown.
    addresses: BTreeSet<Ipv4Addr>,
    /// The destinations of its routes, each with its interface.
    pub(super) routes: Vec<(Ipv4Net, String)>,
    /// The interface through which it reaches each node.
    pub(super) interfaces: BTreeMap<Ipv4Addr, String>,
    /// The addresses from which it sends to the other nodes.
    pub(super) sources: BTreeSet<IpAddr>,
    /// The ports at which programs other than Docker listen for other hosts.
    pub(super) other_ports: BTreeSet<HostPort>,
    pub is_node: bool,
    /// Whether its engine has skep's certificates for a TLS port.
    pub has_tls: bool,
    pub is_restart_due: bool,
    #[doc(hidden)]
    pub has_health_program: bool,
    #[doc(hidden)]
    pub has_node_program: bool,
    /// As `uname -m` names it.
    #[doc(hidden)]
    pub processor: String,
    /// Whether skep's firewall is installed, even if it is damaged.
    pub has_firewall: bool,
    pub(super) rules: Option<Rules>,
    /// Whether the kernel has these rules, and gets them again at the next boot.
    pub are_rules_loaded: bool,
    /// The configuration of ufw and of firewalld; empty if they are off.
    pub(super) ufw: Vec<String>,
    pub(super) firewalld: Vec<String>,
    /// The version with which its engine starts next, or that it would install. This and the following fields are only
    /// known if the inspection has tested ESP.
    pub(super) engine: Option<String>,
    pub(super) running_engine: Option<String>,
    pub(super) has_esp: bool,
    /// Only an inspection [with the setup](Inspection::with_setup) has it.
    pub(crate) setup: Option<HostSetup>,
}

impl HostNetwork {
    /// Returns whether it is certain that no interface of the host has an address.
    pub fn lacks_address(&self, address: Ipv4Addr) -> bool {
        !self.addresses.is_empty() && !self.addresses.contains(&address)
    }

    pub(super) fn parse(text: &str) -> Self {
        let mut host = Self::default();
        for line in text.lines() {
            let (kind, rest) = line.split_once(' ').unwrap_or((line, ""));
            host.add_fact(kind, rest);
        }
        host
    }

    /// Returns `None` for a line without a fact.
    fn add_fact(&mut self, kind: &str, text: &str) -> Option<()> {
        let words = Vec::from_iter(text.split_whitespace());
        let after = |key: &str| words.iter().skip_while(|word| **word != key).nth(1).copied();
        match kind {
            "address" => self.addresses.extend(parse_network(after("inet")?).map(|one| one.addr())),
            "route" => self.routes.push((parse_network(words.first()?)?, after("dev")?.into())),
            "path" => {
                self.interfaces.insert(words.first()?.parse().ok()?, after("dev")?.into());
                self.sources.insert(after("src")?.parse().ok()?);
            }
            "socket" => {
                let (address, number) = words.get(4)?.rsplit_once(':')?;
                let is_local =
                    ["127.", "[::1]", "[::ffff:127."].iter().any(|one| address.starts_with(one));
                if !is_local && !text.contains("\"dockerd\"") && !text.contains("\"docker-proxy\"")
                {
                    self.other_ports.extend(HostPort::new(words[0], number.parse().ok()?));
                }
            }
            "node" => {
                self.is_node = true;
                self.sources.insert(text.rsplit('"').next()?.parse().ok()?);
            }
            "tls" => self.has_tls = true,
            "health-program" => self.has_health_program = true,
            "node-program" => self.has_node_program = true,
            "processor" => self.processor = text.into(),
            "restart-due" => self.is_restart_due = true,
            "firewall" => {
                self.has_firewall = true;
                self.rules = serde_json::from_str(text.strip_prefix(PREFIX)?).ok();
            }
            "loaded" => self.are_rules_loaded = true,
            "ufw" => self.ufw.push(text.into()),
            "firewalld" => self.firewalld.push(text.into()),
            "engine" => self.engine = Some(after("version")?.trim_end_matches(',').into()),
            "candidate" => self.engine = Some(text.split('-').next()?.into()),
            "running" => self.running_engine = Some((*words.first()?).into()),
            "esp" => self.has_esp = true,
            _ => return None,
        }
        Some(())
    }
}

/// Parses a network, or a single address.
pub(super) fn parse_network(text: &str) -> Option<Ipv4Net> {
    text.parse().or_else(|_| text.parse::<Ipv4Addr>().map(Ipv4Net::from)).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_other_programs_that_listen_for_other_hosts_have_other_ports() {
        let host = HostNetwork::parse(
            r#"socket tcp LISTEN 0 128 0.0.0.0:2222 0.0.0.0:* users:(("sshd",pid=7,fd=3))
socket tcp LISTEN 0 128 127.0.0.1:5432 0.0.0.0:* users:(("postgres",pid=8,fd=3))
socket tcp LISTEN 0 128 [::]:8080 [::]:* users:(("docker-proxy",pid=9,fd=4))
socket tcp LISTEN 0 128 *:2377 *:* users:(("dockerd",pid=10,fd=4))
socket udp UNCONN 0 0 [::]:51820 [::]:*"#,
        );
        let ports = Vec::from_iter(host.other_ports.iter().map(ToString::to_string));
        assert_eq!(ports, ["2222/tcp", "51820/udp"]);
    }

    proptest! {
        #[test]
        fn any_answer_is_read(text in "(socket |path |route |node |firewall |dev |src |10\\.0\\.0\\.1|:|/|\"|\n|[a-z9 ]){0,40}") {
            prop_assert!(HostNetwork::parse(&text).rules.is_none());
        }
    }
}

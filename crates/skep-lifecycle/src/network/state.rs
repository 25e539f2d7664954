//! The observed network of a cluster, and the rules that follow from it.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use futures_util::future::join_all;
use ipnet::Ipv4Net;
use serde::Deserialize as _;
use serde_json::Value;
use skep_access::{
    Cluster, ClusterError, ClusterRecord, MachineRecord,
    connect::observation::Observation,
    error::with_causes,
    store::network::{NetworkSettings, StackPorts},
};
use skep_context::scaled;
use skep_engine::Engine;
use skep_guest::adopt::{AdoptError, drift::Finding};
use skep_model::MachineName;
use skep_service::{Services, api::ContainerPort};
use skep_swarm::{Node, Swarm};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{
    facts::{HostNetwork, Inspection},
    ports::{Exposure, HostPort, Publisher, Transport},
    rules::Rules,
};

/// The time limit for a login, and for a request to an engine.
const HOST_TIMEOUT: Duration = Duration::from_secs(10);

const DEFAULT_DATA_PORT: u16 = 4789;

/// Swarm's IDs have this length, and those of an engine's own networks have 64 characters.
const SWARM_ID_LENGTH: usize = 25;

/// The network of a cluster.
#[derive(Debug, Default)]
pub struct NetworkState {
    pub hosts: BTreeMap<MachineName, HostNetwork>,
    /// The hosts that have not answered, each with the reason.
    pub silent: BTreeMap<MachineName, String>,
    /// The silent hosts whose login or `sudo` has failed for a known reason.
    pub(crate) refusals: BTreeMap<MachineName, Finding>,
    /// The running containers of each engine that has answered.
    containers: BTreeMap<MachineName, Vec<Value>>,
    /// `None` without a manager.
    pub swarm: Option<SwarmNetwork>,
}

/// What a manager knows of the network.
#[derive(Debug, Default)]
pub struct SwarmNetwork {
    pub services: Vec<Publisher>,
    pub nodes: Vec<Node>,
    pub pools: Vec<Ipv4Net>,
    pub data_port: u16,
}

impl SwarmNetwork {
    /// Asks a manager.
    ///
    /// # Errors
    /// [`ClusterError::Service`], [`ClusterError::Swarm`].
    pub async fn observe(
        manager: &Engine,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let client = Services::new(manager);
        let swarm = Swarm::new(manager);
        let (services, nodes, initial) =
            tokio::join!(client.list(cancel), client.nodes(cancel), swarm.made_with(cancel));
        let (pools, _, data_port) = initial?;
        let services = services?.iter().map(Publisher::of_service).collect();
        Ok(Self { services, nodes: nodes?, pools, data_port })
    }
}

/// The planned changes that the rules must cover, in addition to the observed state.
#[derive(Debug, Clone, Default)]
pub struct Upcoming {
    /// The services that a deployment is about to apply.
    pub services: Vec<Publisher>,
    /// The data path port of a swarm that does not exist yet.
    pub data_port: Option<u16>,
}

impl NetworkState {
    /// Asks the hosts of a cluster, except the `skipped` ones.
    pub async fn observe_hosts(
        cluster: &Cluster,
        inspection: &Inspection,
        skipped: &[MachineName],
        cancel: &CancellationToken,
    ) -> Self {
        let observation = Observation::begin(cluster.home());
        let cluster = &observation.include(cluster);
        let machines = cluster.record().machines.iter().filter(|one| !skipped.contains(&one.name));
        let each = machines.map(|machine| async move {
            (machine, observe_host(cluster, machine, inspection, cancel).await)
        });
        let mut state = Self::default();
        for (machine, answer) in join_all(Vec::from_iter(each)).await {
            let name = machine.name.clone();
            match answer {
                Ok((host, containers)) => {
                    state.containers.extend(containers.map(|all| (name.clone(), all)));
                    state.hosts.insert(name, host);
                }
                Err(error) => {
                    state
                        .refusals
                        .extend(find_refusal(machine, &error).map(|one| (name.clone(), one)));
                    state.silent.insert(name, with_causes(&error));
                }
            }
        }
        state
    }

    /// Returns whether the engine of a host has answered.
    pub(crate) fn has_engine(&self, name: &MachineName) -> bool {
        self.containers.contains_key(name)
    }

    /// Returns whether a program other than Docker has a TCP port of a host.
    pub(crate) fn is_taken(&self, name: &MachineName, number: u16) -> bool {
        let port = HostPort(Transport::Tcp, number);
        let mut published = self.containers.get(name).into_iter().flatten().flat_map(list_ports);
        self.hosts.get(name).is_some_and(|host| host.other_ports.contains(&port))
            && published.all(|one| one != port)
    }

    /// Returns the services of the swarm; none if they are unknown.
    pub fn services(&self) -> &[Publisher] {
        self.swarm.as_ref().map_or(&[], |swarm| &swarm.services)
    }

    /// Returns the ports that strangers reach, although their services do not say whether they are public. The rules of a
    /// removed cluster outlive its `settings`, and what they close must not become public.
    pub fn list_undecided_ports(&self, settings: &NetworkSettings) -> StackPorts {
        let rules = self.hosts.values().filter_map(|host| host.rules.as_ref());
        let closed = BTreeSet::from_iter(rules.flat_map(|rules| &rules.closed));
        let mut stacks = StackPorts::new();
        for service in self.services().iter().filter(|one| one.is_undecided()) {
            let is_open = |port: &HostPort| match settings.has_firewall() {
                true => service.is_public(*port, settings),
                false => !closed.contains(port),
            };
            for port in service.list_ports().into_iter().filter(is_open) {
                stacks.entry(service.stack.clone()).or_default().insert(port.1);
            }
        }
        stacks
    }

    /// Returns the UDP port of the overlay networks.
    pub fn data_port(&self, upcoming: &Upcoming) -> u16 {
        let port = self.swarm.as_ref().map(|swarm| swarm.data_port).or(upcoming.data_port);
        port.unwrap_or(DEFAULT_DATA_PORT)
    }

    /// Returns the hosts whose rules must change.
    pub fn list_outdated(
        &self,
        record: &ClusterRecord,
        settings: &NetworkSettings,
        upcoming: &Upcoming,
    ) -> Vec<MachineName> {
        self.plan_rules(record, settings, upcoming).into_keys().collect()
    }

    /// Returns the hosts whose rules must change, each with its new rules, or with `None` for their removal.
    pub(super) fn plan_rules(
        &self,
        record: &ClusterRecord,
        settings: &NetworkSettings,
        upcoming: &Upcoming,
    ) -> BTreeMap<MachineName, Option<Rules>> {
        let changes = record.machines.iter().filter_map(|machine| {
            let host = self.hosts.get(&machine.name)?;
            if !settings.keys.firewall? {
                return host.has_firewall.then(|| (machine.name.clone(), None));
            }
            let nodes = self.list_nodes(record, host);
            let rules = Some(Rules { nodes, ..self.sort_ports(machine, host, settings, upcoming) });
            (rules != host.rules || !host.are_rules_loaded).then(|| (machine.name.clone(), rules))
        });
        changes.collect()
    }

    /// Returns the addresses that `host` admits. It keeps those of the nodes that cannot be asked.
    fn list_nodes(
        &self,
        record: &ClusterRecord,
        host: &HostNetwork,
    ) -> BTreeMap<String, BTreeSet<IpAddr>> {
        let mut nodes = host.rules.clone().unwrap_or_default().nodes;
        nodes.retain(|name, _| {
            let is_silent = |machine: &MachineRecord| !self.hosts.contains_key(&machine.name);
            self.swarm.is_none() || record.machine(name).is_some_and(is_silent)
        });
        for machine in &record.machines {
            let Some(address) = record.address(machine) else { continue };
            // Behind NAT, the addresses of a host's own interfaces mean nothing to the others.
            let direct = self.hosts.get(&machine.name).filter(|one| !one.lacks_address(address));
            let sources = direct.into_iter().flat_map(|one| one.sources.iter().copied());
            nodes
                .entry(machine.name.to_string())
                .or_default()
                .extend(sources.chain([address.into()]));
        }
        // A node that has joined with the docker CLI is not in the record.
        for node in self.swarm.iter().flat_map(|swarm| &swarm.nodes) {
            let advertised =
                node.manager.as_ref().and_then(|one| Some(one.addr.rsplit_once(':')?.0));
            for text in advertised.into_iter().chain([node.address.as_str()]) {
                let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() else { continue };
                let is_known = nodes.values().any(|known| known.contains(&address));
                if !is_known && !address.is_unspecified() && !address.is_loopback() {
                    nodes.entry(node.hostname.clone()).or_default().insert(address);
                }
            }
        }
        nodes
    }

    /// Returns the rules of a host without their nodes. It keeps its ports while they are unknown.
    fn sort_ports(
        &self,
        machine: &MachineRecord,
        host: &HostNetwork,
        settings: &NetworkSettings,
        upcoming: &Upcoming,
    ) -> Rules {
        let containers = self.containers.get(&machine.name);
        let is_known = self.swarm.is_some() && containers.is_some();
        let mut rules = host.rules.clone().filter(|_| !is_known).unwrap_or_default();
        let Exposure { public, closed } =
            Exposure::during_deployment(self.services(), &upcoming.services, settings);
        rules.open.retain(|port| !closed.contains_key(port));
        rules.open.extend(public.keys());
        rules.closed.extend(closed.keys());
        let (ssh_port, engine_port) =
            machine.options.login().map_or((22, 2376), |login| (login.ssh_port, login.engine_port));
        rules
            .closed
            .extend(settings.closes_engine_port().then_some(HostPort(Transport::Tcp, engine_port)));
        let mut other_ports = host.other_ports.clone();
        for container in containers.into_iter().flatten() {
            let Some(name) = container["Labels"]["com.docker.swarm.service.name"].as_str() else {
                other_ports.extend(list_ports(container));
                rules.open.extend(list_ports(container).filter(|_| is_in_swarm_network(container)));
                continue;
            };
            let Some(service) = self.services().iter().find(|one| one.service == name) else {
                continue;
            };
            // The task has chosen such a port itself, or is left of an earlier version of its service.
            for port in list_ports(container).filter(|port| !closed.contains_key(port)) {
                let is_public = match service.has_task_ports() {
                    true => service.is_public(port, settings),
                    false => host.rules.as_ref().is_some_and(|old| old.open.contains(&port)),
                };
                if is_public { &mut rules.open } else { &mut rules.closed }.insert(port);
            }
        }
        rules.closed = &(&rules.closed - &rules.open) - &other_ports;
        rules.closed.extend(HostPort::list_of_swarm(self.data_port(upcoming)));
        // sshd is among the other programs, unless the host cannot list them.
        rules.closed.retain(|port| port.0 != Transport::Tcp || ![22, ssh_port].contains(&port.1));
        rules
    }
}

async fn observe_host(
    cluster: &Cluster,
    machine: &MachineRecord,
    inspection: &Inspection,
    cancel: &CancellationToken,
) -> Result<(HostNetwork, Option<Vec<Value>>), ClusterError> {
    let within = scaled(HOST_TIMEOUT);
    let login = async {
        let login = timeout(within, Box::pin(cluster.guest(machine, cancel))).await;
        login.map_err(|_elapsed| ClusterError::Silent { within })?
    };
    let command = inspection.to_command();
    let script = Box::pin(cluster.run_query(machine, &command, cancel));
    let containers = timeout(within, async {
        let engine = Box::pin(cluster.engine(machine, cancel)).await?;
        Ok::<_, ClusterError>(engine.get_json("/containers/json", &[], cancel).await?)
    });
    // A host whose engine is down still needs its rules.
    let containers = async { Ok(containers.await.ok().and_then(Result::ok)) };
    let (_, output, containers) = tokio::try_join!(login, script, containers)?;
    Ok((inspection.parse(&output.text()), containers))
}

fn find_refusal(machine: &MachineRecord, error: &ClusterError) -> Option<Finding> {
    let login = machine.options.login()?;
    match error {
        ClusterError::Guest(error) => Finding::of_error(error, &login.user),
        ClusterError::Silent { .. } => Some(Finding::SshSilent { port: login.ssh_port }),
        ClusterError::Host(AdoptError::HostKeyChanged { .. }) => Some(Finding::HostKeyChanged),
        _ => None,
    }
}

/// Returns the ports that a container publishes for other hosts.
fn list_ports(container: &Value) -> impl Iterator<Item = HostPort> {
    let ports = Vec::<ContainerPort>::deserialize(&container["Ports"]).unwrap_or_default();
    ports
        .into_iter()
        .filter(ContainerPort::is_open)
        .filter_map(|port| HostPort::new(port.protocol.as_str(), port.public_port))
}

fn is_in_swarm_network(container: &Value) -> bool {
    let mut networks = container["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    networks.any(|(_, one)| one["NetworkID"].as_str().is_some_and(|id| id.len() == SWARM_ID_LENGTH))
}

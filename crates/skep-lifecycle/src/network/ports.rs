//! The ports that services publish, and which of them are public.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};
use skep_access::store::network::NetworkSettings;
use skep_service::{
    api::{PublishedPort, Service, raw_spec},
    routes::PROXY_STACK,
    stack::{NAMESPACE_LABEL, PUBLIC_LABEL, Project},
};

/// The protocols that Docker can publish.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    Tcp,
    Udp,
    Sctp,
}

impl Transport {
    pub(super) const ALL: [Self; 3] = [Self::Tcp, Self::Udp, Self::Sctp];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }
}

/// A port of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostPort(pub Transport, pub u16);

impl HostPort {
    /// Returns `None` for an unknown protocol, and for the number 0, which leaves the choice to the swarm.
    pub fn new(protocol: &str, number: u16) -> Option<Self> {
        let transport = Transport::ALL.into_iter().find(|one| one.as_str() == protocol)?;
        (number != 0).then_some(Self(transport, number))
    }

    /// Returns the ports of management, of gossip, and of the overlay networks.
    pub fn list_of_swarm(data_port: u16) -> [Self; 4] {
        use Transport::{Tcp, Udp};
        [Self(Tcp, 2377), Self(Tcp, 7946), Self(Udp, 7946), Self(Udp, data_port)]
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.1, self.0.as_str())
    }
}

/// A service with its published ports.
#[derive(Debug, Clone)]
pub struct Publisher {
    pub service: String,
    /// Its stack, or else its own name.
    pub stack: String,
    pub ports: Vec<PublishedPort>,
    /// The value of [`PUBLIC_LABEL`].
    public: String,
}

impl Publisher {
    /// Returns the ports of a running or planned service.
    pub fn of_service(Service { spec, endpoint, .. }: &Service) -> Self {
        // The endpoint has the numbers that the swarm has chosen, but follows the specification with a delay.
        let ports = spec.endpoint_spec.iter().flat_map(|one| &one.ports).flat_map(|port| {
            let is_chosen = move |one: &&PublishedPort| {
                PublishedPort { published_port: 0, ..(*one).clone() } == *port
            };
            endpoint.ports.iter().filter(is_chosen).chain([port]).cloned()
        });
        Self {
            service: spec.name.clone(),
            stack: spec.labels.get(NAMESPACE_LABEL).unwrap_or(&spec.name).clone(),
            ports: ports.collect(),
            public: spec.labels.get(PUBLIC_LABEL).cloned().unwrap_or_default(),
        }
    }

    /// Returns the services of a stack that publish ports.
    pub fn list_of_project(project: &Project) -> Vec<Self> {
        let each = project.services.iter().filter_map(|one| {
            Some(Self {
                service: one.name.clone(),
                stack: project.stack.clone(),
                ports: Some(raw_spec::read_endpoint(&one.spec).ports)
                    .filter(|ports| !ports.is_empty())?,
                public: one.spec["Labels"][PUBLIC_LABEL].as_str().unwrap_or_default().into(),
            })
        });
        each.collect()
    }

    pub(super) fn list_ports(&self) -> BTreeSet<HostPort> {
        let ports = self.ports.iter();
        ports
            .filter_map(|port| HostPort::new(&port.protocol.to_string(), port.published_port))
            .collect()
    }

    /// Returns whether each task gets a port from its own engine.
    pub(super) fn has_task_ports(&self) -> bool {
        self.ports.iter().any(|port| port.published_port == 0 && !port.is_mesh())
    }

    /// Returns whether it does not say which of its ports are public.
    pub(super) fn is_undecided(&self) -> bool {
        self.public.is_empty() && self.stack != PROXY_STACK
    }

    /// Returns its ports that are only open because they were open before the firewall.
    pub fn list_undecided_ports(&self, settings: &NetworkSettings) -> ServicePorts {
        let ports = self.list_ports().into_iter();
        let undecided =
            ports.filter(|port| settings.is_undecided(&self.stack, &self.public, port.1));
        undecided.map(|port| (port, self.service.clone())).collect()
    }

    pub(super) fn is_public(&self, port: HostPort, settings: &NetworkSettings) -> bool {
        settings.is_public(&self.stack, &self.public, port.1)
    }
}

/// Ports, each with a service that publishes it.
pub type ServicePorts = BTreeMap<HostPort, String>;

/// The published ports of a swarm, by who may reach them.
#[derive(Debug, Clone, Default)]
pub struct Exposure {
    pub public: ServicePorts,
    pub closed: ServicePorts,
}

impl Exposure {
    /// Sorts the ports of the `running` services, and of those that a deployment is about to apply. A port that two
    /// services publish on different nodes is public if one of them says so.
    pub fn new(running: &[Publisher], coming: &[Publisher], settings: &NetworkSettings) -> Self {
        let new = coming.iter().map(|one| (one, one.list_ports()));
        Self::sort(list_remaining(running, coming).chain(new), settings)
    }

    /// As [`new`](Self::new), for the time until the deployment has ended. The swarm may refuse a port that another
    /// service has, so a closed port of that service only opens once both run.
    pub fn during_deployment(
        running: &[Publisher],
        coming: &[Publisher],
        settings: &NetworkSettings,
    ) -> Self {
        let closed_now = Self::new(running, &[], settings).closed;
        let mut taken = Self::sort(list_remaining(running, coming), settings).closed;
        taken.retain(|port, _| closed_now.contains_key(port));
        let mut exposure = Self::new(running, coming, settings);
        exposure.public.retain(|port, _| !taken.contains_key(port));
        exposure.closed.extend(taken);
        exposure
    }

    fn sort<'a>(
        services: impl Iterator<Item = (&'a Publisher, BTreeSet<HostPort>)>,
        settings: &NetworkSettings,
    ) -> Self {
        let mut exposure = Self::default();
        for (one, ports) in services {
            for port in ports {
                let Self { public, closed } = &mut exposure;
                let list = if one.is_public(port, settings) { public } else { closed };
                list.insert(port, one.service.clone());
            }
        }
        exposure.closed.retain(|port, _| !exposure.public.contains_key(port));
        exposure
    }
}

/// Returns each `running` service with the ports that no `coming` service of its stack takes over.
fn list_remaining<'a>(
    running: &'a [Publisher],
    coming: &[Publisher],
) -> impl Iterator<Item = (&'a Publisher, BTreeSet<HostPort>)> {
    running.iter().map(|old| {
        let successors = coming.iter().filter(|new| new.stack == old.stack);
        (old, &old.list_ports() - &successors.flat_map(Publisher::list_ports).collect())
    })
}

/// Joins adjacent numbers: returns the first port and the last number of each range.
pub(super) fn list_ranges(sorted: impl IntoIterator<Item = HostPort>) -> Vec<(HostPort, u16)> {
    let mut ranges: Vec<(HostPort, u16)> = Vec::new();
    for port in sorted {
        match ranges.last_mut() {
            Some((first, last)) if first.0 == port.0 && last.checked_add(1) == Some(port.1) => {
                *last = port.1;
            }
            _ => ranges.push((port, port.1)),
        }
    }
    ranges
}

/// Returns `25/tcp, 6000-6009/udp (shop_mail), 5432/tcp (shop_db)`, or `none`.
pub fn describe_ports(ports: &ServicePorts) -> String {
    let describe = |service: &String| {
        let own = ports.iter().filter(|(_, name)| *name == service).map(|(port, _)| *port);
        let ranges = list_ranges(own).into_iter().map(|(first, last)| match first.1 == last {
            true => first.to_string(),
            false => format!("{}-{}", first.1, HostPort(first.0, last)),
        });
        format!("{} ({service})", Vec::from_iter(ranges).join(", "))
    };
    let services = BTreeSet::from_iter(ports.values()).into_iter();
    if ports.is_empty() { "none".into() } else { Vec::from_iter(services.map(describe)).join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn publish(service: &str, public: &str, numbers: &[u16]) -> Publisher {
        let port = |number: &u16| PublishedPort { published_port: *number, ..Default::default() };
        Publisher {
            service: service.into(),
            stack: service.split('_').next().unwrap().into(),
            ports: numbers.iter().map(port).collect(),
            public: public.into(),
        }
    }

    #[test]
    fn a_deployment_decides_about_its_own_ports_and_keeps_those_that_still_run() {
        let running = [publish("a_web", "true", &[81, 82]), publish("b_mail", "25", &[25, 26, 27])];
        let coming = [publish("a_db", "", &[0, 25, 82]), publish("a_api", "true", &[26])];
        let exposure = Exposure::during_deployment(&running, &coming, &NetworkSettings::default());
        assert_eq!(describe_ports(&exposure.public), "81/tcp (a_web), 25/tcp (b_mail)");
        assert_eq!(describe_ports(&exposure.closed), "82/tcp (a_db), 26-27/tcp (b_mail)");
        let after = Exposure::new(&running, &coming, &NetworkSettings::default());
        assert_eq!(
            describe_ports(&after.public),
            "26/tcp (a_api), 81/tcp (a_web), 25/tcp (b_mail)"
        );
        assert_eq!(describe_ports(&after.closed), "82/tcp (a_db), 27/tcp (b_mail)");
    }
}

//! The URLs at which this host reaches services.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use futures_util::future::join_all;
use skep_context::scaled;
use skep_model::Protocol;
use skep_service::{
    Services,
    api::{PortProtocol, PublishedPort, Service, Task, TaskState},
    routes::{Route, is_entrance, is_local},
    stack::NAMESPACE_LABEL,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::observation::{Observation, Queries};
use crate::{Cluster, ClusterError, store::network::NetworkSettings};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Limits the requests for a range of ports.
const MAX_PORTS: usize = 40;

/// The usual ports of SSH, SMTP, DNS, SQL Server, MQTT, MySQL, PostgreSQL, AMQP, Redis, Kafka, Memcached and MongoDB, which
/// may ignore an HTTP request.
const OTHER_PROTOCOLS: [u16; 12] =
    [22, 25, 53, 1433, 1883, 3306, 5432, 5672, 6379, 9092, 11211, 27017];

/// Where this host reaches a published port.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServiceUrl {
    pub service: String,
    /// Without an answer, its scheme is the usual one of the task's port.
    pub url: String,
    pub has_answered: bool,
}

impl ServiceUrl {
    /// Returns whether it should have answered an HTTP request, and has not.
    pub fn is_late(&self) -> bool {
        !self.has_answered && self.url.starts_with("http")
    }
}

impl Cluster {
    /// Returns a URL for each host name and published TCP port of `stacks` that answers, with the name of its service. Sends one
    /// HTTP request to each.
    ///
    /// # Errors
    /// As [`Cluster::manager`]; [`ClusterError::Service`].
    pub async fn find_urls(
        &self,
        stacks: &[&str],
        cancel: &CancellationToken,
    ) -> Result<Vec<(String, String)>, ClusterError> {
        let all = self.list_urls(stacks, cancel).await?.into_iter();
        Ok(all.filter(|one| one.has_answered).map(|one| (one.service, one.url)).collect())
    }

    /// As [`Cluster::find_urls`], also with the ports that do not answer: a server may listen long after its task has
    /// started.
    ///
    /// # Errors
    /// As [`Cluster::find_urls`].
    pub async fn list_urls(
        &self,
        stacks: &[&str],
        cancel: &CancellationToken,
    ) -> Result<Vec<ServiceUrl>, ClusterError> {
        let observation = Observation::begin(self.home());
        observation.ask_early(self, Queries::URLS);
        let client = Services::new(&observation.include(self).manager(cancel).await?.0);
        let (mut services, tasks) = tokio::try_join!(
            client.list(cancel),
            client.tasks(&[("desired-state", "running")], cancel)
        )?;
        let runs = |one: &&Service| {
            tasks
                .iter()
                .any(|task| task.service_id == one.id && task.status.state == TaskState::Running)
        };
        let entrances = services.iter().filter(|one| is_entrance(&one.spec.name));
        let proxy = entrances.min_by_key(|one| (!runs(one), &one.spec.name)).cloned();
        services.retain(|one| {
            one.spec.labels.get(NAMESPACE_LABEL).is_some_and(|own| stacks.contains(&own.as_str()))
        });
        services.sort_by(|one, other| one.spec.name.cmp(&other.spec.name));
        let ports = services
            .iter()
            .flat_map(|service| service.ports().into_iter().map(move |port| (service, port)));
        let network = NetworkSettings::load(self.home(), &self.record().name)?;
        let each = ports
            .filter(|(service, port)| {
                port.protocol == PortProtocol::Tcp && !network.closes(service, port.published_port)
            })
            .take(MAX_PORTS)
            .map(async |(service, port)| {
                let addresses = self.list_addresses(service, &port, &tasks)?;
                choose_url(&service.spec.name, &addresses, port.target_port).await
            });
        let routes = Vec::from_iter(services.iter().filter_map(Route::of_service));
        let (of_routes, of_ports) =
            tokio::join!(self.list_route_urls(&routes, proxy.as_ref(), &tasks), join_all(each));
        Ok(of_routes.into_iter().chain(of_ports.into_iter().flatten()).collect())
    }

    /// Returns the URL of each host name, if the proxy runs.
    async fn list_route_urls(
        &self,
        routes: &[Route],
        proxy: Option<&Service>,
        tasks: &[Task],
    ) -> Vec<ServiceUrl> {
        let port = proxy.and_then(|proxy| {
            Some((proxy, proxy.ports().into_iter().find(|port| port.target_port == 443)?))
        });
        let addresses = port.and_then(|(proxy, port)| self.list_addresses(proxy, &port, tasks));
        let Some(&address) = addresses.iter().flatten().next().filter(|_| !routes.is_empty())
        else {
            return Vec::new();
        };
        let has_answered = detect_scheme(address, 443).await.is_some();
        let hosts =
            routes.iter().flat_map(|route| route.hosts.iter().map(move |host| (route, host)));
        let to_url = |(route, host): (&Route, &String)| {
            let url = match address.port() {
                port if port != 443 && is_local(host) => {
                    format!("https://{host}:{port}{}", route.path)
                }
                _ => format!("https://{host}{}", route.path),
            };
            ServiceUrl { service: route.service.clone(), url, has_answered }
        };
        hosts.map(to_url).collect()
    }

    /// Returns the addresses of a port on the first machine that has it, that of 127.0.0.1 first.
    fn list_addresses(
        &self,
        service: &Service,
        port: &PublishedPort,
        tasks: &[Task],
    ) -> Option<Vec<SocketAddr>> {
        let record = self.record();
        let (place, machine, number) =
            record.machines.iter().enumerate().find_map(|(place, machine)| {
                Some((place, machine, find_port_on(machine, service, port, tasks)?))
            })?;
        let local = record
            .publish
            .iter()
            .filter(|one| place == 0 && one.protocol == Protocol::Tcp && one.machine == number);
        let local = local.map(|one| SocketAddr::from((Ipv4Addr::LOCALHOST, one.host)));
        Some(local.chain(self.published_address(machine, number).ok()).collect())
    }
}

/// Returns the number under which a machine's node publishes a port of a service, if it does.
pub fn find_port_on(
    machine: &crate::MachineRecord,
    service: &Service,
    port: &PublishedPort,
    tasks: &[Task],
) -> Option<u16> {
    let node = machine.node.as_ref()?;
    let own = tasks.iter().filter(|task| task.service_id == service.id && task.node_id == *node);
    // An engine may report a running task without its ports.
    let is_fixed =
        port.published_port != 0 && own.clone().any(|task| task.status.state == TaskState::Running);
    let mut of_tasks = own.flat_map(|task| &task.status.port_status.ports);
    // Several ports can have the same target. The number 0 leaves the choice to the engine.
    let is_meant = |one: &&PublishedPort| {
        one.target_port == port.target_port
            && one.protocol == port.protocol
            && [0, one.published_port].contains(&port.published_port)
    };
    Some(if port.is_mesh() || is_fixed { port } else { of_tasks.find(is_meant)? }.published_port)
}

/// Returns the URL of the first address that answers, else of the first one.
async fn choose_url(
    service: &str,
    addresses: &[SocketAddr],
    target_port: u16,
) -> Option<ServiceUrl> {
    let to_url = |scheme, address, has_answered| ServiceUrl {
        service: service.into(),
        url: format!("{scheme}://{address}"),
        has_answered,
    };
    for address in addresses {
        if let Some(scheme) = detect_scheme(*address, target_port).await {
            return Some(to_url(scheme, address, true));
        }
    }
    let scheme = match target_port {
        443 | 8443 => "https",
        port if OTHER_PROTOCOLS.contains(&port) => "tcp",
        _ => "http",
    };
    Some(to_url(scheme, addresses.first()?, false))
}

/// Returns the protocol at an address. A forwarded port accepts every connection, so only a response counts.
async fn detect_scheme(address: SocketAddr, target_port: u16) -> Option<&'static str> {
    // Any failure means that the port has not answered.
    let ask = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        stream.write_all(b"HEAD / HTTP/1.0\r\n\r\n").await.ok()?;
        let mut head = [0; 5];
        stream.read_exact(&mut head).await.ok()?;
        Some(match (target_port, &head) {
            (443 | 8443, _) => "https",
            (_, b"HTTP/") => "http",
            _ => "tcp",
        })
    };
    timeout(scaled(ANSWER_TIMEOUT), ask).await.ok()?
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Returns the address of a server that sends `answer` and closes, as a forwarded port without a server does.
    async fn serve(answer: &'static [u8]) -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.read(&mut [0; 64]).await;
                let _ = stream.write_all(answer).await;
            }
        });
        address
    }

    #[test]
    fn a_host_port_is_not_confused_with_another_of_the_same_target() {
        let port = |number: u16| -> PublishedPort {
            let port = serde_json::json!({"PublishedPort": number, "TargetPort": 80, "PublishMode": "host"});
            serde_json::from_value(port).unwrap()
        };
        let mut tasks = [Task::default()];
        tasks[0].status.port_status.ports = vec![port(82)];
        let mut machine = crate::MachineRecord::new(
            "web1".parse().unwrap(),
            None,
            0,
            skep_machine::DriverKind::Ssh,
        );
        machine.node = Some(tasks[0].node_id.clone());
        let find = |number| find_port_on(&machine, &Service::default(), &port(number), &tasks);
        assert_eq!([0, 81, 82].map(find), [Some(82), None, Some(82)]);
    }

    #[tokio::test]
    async fn a_port_without_an_answer_has_a_url_too() {
        let (silent, web) = (serve(b"").await, serve(b"HTTP/1.0 200 OK").await);
        for (addresses, port, url, is_late) in [
            (vec![silent, web], 80, format!("http://{web}"), false),
            (vec![silent], 80, format!("http://{silent}"), true),
            (vec![silent], 443, format!("https://{silent}"), true),
            (vec![silent], 5432, format!("tcp://{silent}"), false),
        ] {
            let found = choose_url("web", &addresses, port).await.unwrap();
            assert_eq!((found.is_late(), found.url), (is_late, url));
        }
    }
}

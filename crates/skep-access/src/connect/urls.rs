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
    api::{PortProtocol, PublishedPort, Service, Task},
    stack::NAMESPACE_LABEL,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Limits the requests for a range of ports.
const MAX_PORTS: usize = 40;

impl Cluster {
    /// Returns a URL for each published TCP port of `stacks` that answers, with the name of its service. Sends one
    /// HTTP request to each.
    ///
    /// # Errors
    /// As [`Cluster::manager`]; [`ClusterError::Service`].
    pub async fn find_urls(
        &self,
        stacks: &[&str],
        cancel: &CancellationToken,
    ) -> Result<Vec<(String, String)>, ClusterError> {
        let client = Services::new(&self.manager(cancel).await?.0);
        let (mut services, tasks) = tokio::try_join!(
            client.list(cancel),
            client.tasks(&[("desired-state", "running")], cancel)
        )?;
        services.retain(|one| {
            one.spec.labels.get(NAMESPACE_LABEL).is_some_and(|own| stacks.contains(&own.as_str()))
        });
        services.sort_by(|one, other| one.spec.name.cmp(&other.spec.name));
        let ports = services
            .iter()
            .flat_map(|service| service.ports().into_iter().map(move |port| (service, port)));
        let each = ports
            .filter(|(_, port)| port.protocol == PortProtocol::Tcp)
            .take(MAX_PORTS)
            .map(async |(service, port)| {
                for address in self.list_addresses(service, &port, &tasks)? {
                    if let Some(scheme) = detect_scheme(address, port.target_port).await {
                        return Some((service.spec.name.clone(), format!("{scheme}://{address}")));
                    }
                }
                None
            });
        Ok(join_all(each).await.into_iter().flatten().collect())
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
    let mut of_tasks = own.flat_map(|task| &task.status.port_status.ports);
    let is_meant =
        |one: &&PublishedPort| one.target_port == port.target_port && one.protocol == port.protocol;
    Some(if port.is_mesh() { port } else { of_tasks.find(is_meant)? }.published_port)
}

/// Returns the protocol at an address. A forwarded port accepts every connection, so only a response counts.
async fn detect_scheme(address: SocketAddr, target_port: u16) -> Option<&'static str> {
    // A port that does not answer has no URL to show.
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

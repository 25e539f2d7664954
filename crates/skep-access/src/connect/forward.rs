//! Opens published ports on this host while the machines run.

use skep_context::Context;
use skep_engine::Engine;
use skep_model::{Advice, Events, Port, Protocol, Reason};
use skep_service::{
    Services,
    api::{Container, Id, PortProtocol, Service},
};
use skep_store::{Lock, StoreError};
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError, MachineFailure, store::locks};

impl Cluster {
    /// Publishes `ports` of all machines at their host addresses, now and after each start, as `skep up --publish`
    /// does. Skips ports that are already forwarded, and does nothing if this host reaches the machines directly.
    ///
    /// # Errors
    /// [`ClusterError::Store`] if another command changes the cluster; [`ClusterError::Partly`] with each machine
    /// whose ports are unavailable.
    pub async fn publish(
        &self,
        ports: &[Port],
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let name = &self.record().name;
        let forwards = self.forwards_ports();
        if !forwards || missing_forwards(&self.record().publish, ports).is_empty() {
            return Ok(());
        }
        let lock = self.home().opening_ports().lock(name)?;
        self.open_ports(ports, Context::new(&Events::none(), cancel), lock).await
    }

    /// Opens the ports on this host that a machine's engine publishes: those of services for all machines, as
    /// [`Cluster::publish`] does, and those of containers for that machine. For the program of `Home::on_ports`.
    ///
    /// # Errors
    /// As [`Cluster::publish`], after waiting for another command; or why the machine's engine cannot be queried.
    pub async fn publish_from(
        &self,
        machine: &str,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let machine = self.machine(machine)?;
        let cancel = context.cancel;
        let engine = self.engine(machine, cancel).await?;
        let containers: Vec<Container> = engine.get_json("/containers/json", &[], cancel).await?;
        let open = containers.iter().flat_map(|one| &one.ports).filter(|port| port.is_open());
        let containers =
            Vec::from_iter(open.filter_map(|port| to_port(port.public_port, &port.protocol)));
        // Only managers list services.
        let services = Services::new(&engine).list(cancel).await.unwrap_or_default();
        let services = ports_of(&services);

        let home = self.home().opening_ports();
        let lock = locks::lock_cluster(&home, &self.record().name, context).await?;
        let driver = self.home().provider(self.record().driver);
        for port in &missing_forwards(&self.record().publish, &containers) {
            driver.publish(&self.id(machine), &[*port], context).await?;
        }
        self.open_ports(&services, context, lock).await
    }

    async fn open_ports(
        &self,
        ports: &[Port],
        context: Context<'_>,
        _lock: Lock,
    ) -> Result<(), ClusterError> {
        let mut record = Cluster::open(self.home(), &self.record().name)?.record().clone();
        let missing = missing_forwards(&record.publish, ports);
        if missing.is_empty() {
            return Ok(());
        }
        let driver = self.home().provider(record.driver);
        let mut failures: Vec<MachineFailure> = Vec::new();
        // A port that is unavailable on this host does not prevent the others.
        for port in missing {
            let before = failures.len();
            for machine in &record.machines {
                if let Err(error) = driver.publish(&self.id(machine), &[port], context).await {
                    let machine = machine.name.clone();
                    failures.push(MachineFailure { machine, error: error.into() });
                }
            }
            if failures.len() == before {
                record.publish.push(port);
            }
        }
        record.save(self.home())?;
        match failures.is_empty() {
            true => Ok(()),
            false => Err(ClusterError::Partly { failures, of: record.machines.len() }),
        }
    }

    /// Publishes the ports of all services, including those that were deployed with the docker CLI. For commands that
    /// query the cluster, whose `manager` has responded. Warns about ports that cannot be opened. If another command
    /// holds the cluster's lock, the ports are left to the next command.
    pub async fn publish_all(&self, manager: &Engine, context: Context<'_>) {
        if !self.forwards_ports() {
            return;
        }
        let services = match Services::new(manager).list(context.cancel).await {
            Ok(services) => services,
            Err(_) if context.cancel.is_cancelled() => return,
            Err(error) => {
                return context.events.warn("", format!("cannot open published ports: {error}"));
            }
        };
        let ports = ports_of(&services);
        match self.publish(&ports, context.cancel).await {
            Err(ClusterError::Store(StoreError::Locked { .. })) => {}
            published => self.warn_of(published, &ports, context),
        }
    }

    /// Publishes the ports of services, including those that the swarm chooses. Only warns about ports that cannot be
    /// opened, and about kernels that cannot route to the services, because these run nevertheless.
    pub async fn publish_services(
        &self,
        services: &Services,
        ids: impl IntoIterator<Item = &Id>,
        context: Context<'_>,
    ) {
        let ids = Vec::from_iter(ids);
        self.warn_of_kernels(services, &ids, context).await;
        if !self.forwards_ports() {
            return;
        }
        let mut ports = Vec::new();
        for id in ids {
            // A service that was removed since publishes nothing.
            let service = services.service_with_ports(id.as_str(), context.cancel).await;
            if let Ok(service) = &service
                && service.ports().iter().any(|port| port.published_port == 0 && port.is_mesh())
            {
                let text =
                    "the swarm has not chosen its port yet, so that port is not open on this host";
                context.events.warn(&service.spec.name, text);
            }
            ports.extend(ports_of(&service));
        }
        let published = self.publish(&ports, context.cancel).await;
        self.warn_of(published, &ports, context);
    }

    fn warn_of(&self, published: Result<(), ClusterError>, ports: &[Port], context: Context<'_>) {
        if let Err(error) = published {
            let text = format!("the published ports are not open on this host: {error}");
            let cluster = &self.record().name;
            let again = |port: &Port| Advice::Publish { cluster: cluster.clone(), port: *port };
            let again = Advice::All(ports.iter().map(again).collect());
            context.events.warn("", Reason::new(text, again));
        }
    }
}

/// Returns the ports that services publish.
fn ports_of<'s>(services: impl IntoIterator<Item = &'s Service>) -> Vec<Port> {
    let ports = services.into_iter().flat_map(Service::ports);
    ports.filter_map(|one| to_port(one.published_port, &one.protocol)).collect()
}

fn to_port(number: u16, protocol: &PortProtocol) -> Option<Port> {
    let protocol = match protocol {
        PortProtocol::Tcp => Protocol::Tcp,
        PortProtocol::Udp => Protocol::Udp,
        _ => return None,
    };
    (number != 0).then_some(Port { host: number, machine: number, protocol })
}

/// Returns those of `ports` that are not forwarded yet.
fn missing_forwards(forwards: &[Port], ports: &[Port]) -> Vec<Port> {
    let mut missing: Vec<Port> = Vec::new();
    for port in ports {
        let leads = |other: &Port| other.machine == port.machine && other.protocol == port.protocol;
        if !forwards.iter().any(leads) && !missing.iter().any(leads) {
            missing.push(*port);
        }
    }
    missing
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ports(texts: &[&str]) -> Vec<Port> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn a_port_on_the_host_is_the_one_that_the_swarm_chose() {
        assert_eq!(to_port(30000, &PortProtocol::Tcp), Some(ports(&["30000"])[0]));
        assert_eq!(to_port(53, &PortProtocol::Udp), Some(ports(&["53/udp"])[0]));
        assert_eq!(to_port(53, &PortProtocol::Sctp), None);
        assert_eq!(to_port(0, &PortProtocol::Tcp), None);
    }

    #[test]
    fn only_what_no_forward_leads_to_is_missing() {
        let there = ports(&["1080:80", "53/udp"]);
        let wanted = ports(&["80", "53", "53/udp", "8080", "8080"]);
        assert_eq!(missing_forwards(&there, &wanted), ports(&["53", "8080"]));
        assert_eq!(missing_forwards(&there, &[]), []);
    }
}

//! Forwards a port of this host's 127.0.0.1 to a machine. Other connections use the machine's address.

use std::net::{Ipv4Addr, SocketAddrV4};

use bollard::query_parameters::{
    CreateContainerOptions, InspectContainerOptions, StartContainerOptions,
};
use skep_context::{break_if, deadline_after, poll_for, scaled};
use skep_engine::EngineError;
use skep_model::Events;
use skep_store::Journal;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::{
    CONNECT_TIMEOUT, ContainerDriver, POLL_INTERVAL,
    api::api_error,
    attach, engine_error,
    forwards::{Forward, Forwards, Purpose},
    objects,
};
use crate::{MachineError, MachineId, localhost};

const ACTION: &str = "lead 127.0.0.1 to";

impl ContainerDriver {
    /// Forwards a port of 127.0.0.1 to the same port of a machine. Replaces the cluster's previous forwarding.
    pub(super) async fn forward_local_port(
        &self,
        id: &MachineId,
        port: Option<u16>,
        journal: &Journal,
    ) -> Result<(), MachineError> {
        let refuse = |source| engine_error(id, ACTION, source);
        let resource = objects::localhost_container(&id.cluster);
        // Checked before the previous forwarding is removed.
        let target = match port {
            Some(port) => Some((port, self.target(id).await?)),
            None => None,
        };
        let found = self.list(&id.cluster).await.map_err(refuse)?;
        if let Some(port) = port
            && let Err(taken) = localhost::is_free(id, port)
        {
            // The previous forwarding may use the port itself.
            let is_own = match found.iter().find(|one| one.resource == resource) {
                Some(previous) => self.forwards(&previous.id, port).await.map_err(refuse)?,
                None => false,
            };
            if !is_own {
                return Err(taken);
            }
        }
        self.remove_labelled(|one| *one == resource, found, journal).await?;
        journal.gone(&resource)?;
        let events = Events::none();
        let is_other = |one: &Forward| one.purpose != Purpose::Localhost;
        self.change_forwards(&id.cluster, &events, |all| all.list.retain(is_other)).await?;
        let Some((port, (address, image))) = target else { return Ok(()) };
        localhost::is_free(id, port)?;
        let request = objects::localhost_request(&self.store, &id.cluster, &image, address, port);
        let docker = self.docker(id, ACTION).await?;
        let options =
            CreateContainerOptions { name: Some(resource.name.clone()), ..Default::default() };
        journal.intent(&resource)?;
        let made = docker.create_container(Some(options), request).await;
        made.map_err(|error| refuse(api_error("create a container")(error)))?;
        journal.made(&resource)?;
        let started = docker.start_container(&resource.name, None::<StartContainerOptions>).await;
        started.map_err(|error| refuse(api_error("start a container")(error)))?;
        // That container serves the engine's host, which may be another one.
        let target = SocketAddrV4::new(address, port);
        let relayed = |all: &mut Forwards| {
            all.list.extend(all.block.map(|_| Forward {
                port,
                target,
                purpose: Purpose::Localhost,
            }));
        };
        self.change_forwards(&id.cluster, &events, relayed).await?;
        let uncancelled = CancellationToken::new();
        let end = deadline_after(scaled(CONNECT_TIMEOUT));
        let polled = poll_for("a forwarded port", &uncancelled, POLL_INTERVAL, end, || async {
            let connected = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await;
            Ok::<_, MachineError>(break_if(connected.is_ok()))
        });
        polled
            .await?
            .met()
            .map_err(|()| id.refuse(ACTION, "the forwarding container does not respond"))
    }

    /// Returns whether a forwarding container listens on this port.
    async fn forwards(&self, container: &str, port: u16) -> Result<bool, EngineError> {
        let docker = self.client().await?;
        let found = docker.inspect_container(container, None::<InspectContainerOptions>).await;
        let config = found.map_err(api_error("inspect a container"))?.config.unwrap_or_default();
        let listen = objects::listen_argument(port);
        Ok(config.cmd.unwrap_or_default().contains(&listen))
    }

    /// Returns a machine's address and image. After an upgrade, the engine has no other guest system yet.
    async fn target(&self, id: &MachineId) -> Result<(Ipv4Addr, String), MachineError> {
        let machine = self.must_look(id, ACTION).await?;
        let address = attach::labeled_address(&machine);
        let address = address.ok_or_else(|| id.refuse(ACTION, "its container has no address"))?;
        Ok((address.addr(), machine.image.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use skep_engine::fake::FakeEngine;

    use super::*;

    /// An engine with a machine `m1`, and the forwarding to it.
    async fn engine(image: &str) -> FakeEngine {
        let machine = json!({ "Id": "a", "Names": ["/skep-lab-m1"], "Image": image, "State": "running",
            "Labels": { objects::ADDRESS_LABEL: "192.168.99.100/24" } });
        let forwarding = json!({ "Id": "b", "Names": ["/skep-lab_localhost"], "State": "running" });
        let config = json!({ "Cmd": [objects::listen_argument(1)] });
        let created = json!({ "Id": "c", "Warnings": [] });
        FakeEngine::start([
            ("GET /containers/json skep.machine", vec![(200, json!([machine]))]),
            ("GET /containers/json", vec![(200, json!([machine, forwarding]))]),
            ("GET /volumes", vec![(200, json!({ "Volumes": [] }))]),
            ("GET /networks", vec![(200, json!([]))]),
            ("GET /containers/b/json", vec![(200, json!({ "Config": config }))]),
            ("DELETE /containers/b", vec![(204, Value::Null)]),
            ("POST /containers/create", vec![(201, created)]),
            ("POST /containers/skep-lab_localhost/start", vec![(204, Value::Null)]),
        ])
        .await
    }

    fn driver(fake: &FakeEngine) -> (ContainerDriver, MachineId) {
        let os = Box::new(|| Err(skep_os::OsError::Cancelled));
        let socket = Ok(fake.engine.socket().to_owned());
        let id = MachineId { cluster: "lab".parse().unwrap(), machine: "m1".parse().unwrap() };
        (ContainerDriver::new("/", socket, "store", os), id)
    }

    #[tokio::test]
    async fn a_forwarding_stays_if_another_program_uses_the_new_port() {
        let home = tempfile::tempdir().unwrap();
        let journal = Journal::open(&home.path().join("journal")).unwrap();
        let fake = engine("skep-os:earlier").await;
        let (driver, id) = driver(&fake);
        let other = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = other.local_addr().unwrap().port();
        let refused = driver.forward_local_port(&id, Some(port), &journal).await;
        assert!(matches!(refused, Err(MachineError::Localhost { .. })), "{refused:?}");
        assert!(!fake.requests().iter().any(|request| request.starts_with("DELETE")));
        assert!(driver.forwards("b", 1).await.unwrap());
    }

    #[tokio::test]
    async fn a_forwarding_uses_the_image_of_its_machine() {
        let home = tempfile::tempdir().unwrap();
        let journal = Journal::open(&home.path().join("journal")).unwrap();
        let fake = engine("skep-os:earlier").await;
        let (driver, id) = driver(&fake);
        // It never listens, so the port stays free even if the child of another test inherits it.
        let free = tokio::net::TcpSocket::new_v4().unwrap();
        free.set_reuseaddr(true).unwrap();
        free.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let port = free.local_addr().unwrap().port();
        // The forwarding container listens once it has started.
        let listen = async {
            while !fake.requests().iter().any(|request| request.ends_with("/start")) {
                tokio::task::yield_now().await;
            }
            let _listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            forwarded = driver.forward_local_port(&id, Some(port), &journal) => forwarded.unwrap(),
            () = listen => {}
        }
        let asked = fake.asked();
        let created = asked.iter().find(|asked| asked.body["Image"].is_string()).unwrap();
        assert_eq!(created.body["Image"], "skep-os:earlier");
    }
}

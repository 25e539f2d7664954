//! skep in a container of the engine: a job of continuous integration, or a development container, with the engine's
//! socket. It joins the machines' network, because its own network has no route there.

use std::net::{Ipv4Addr, UdpSocket};

use bollard::{
    models::{NetworkConnectRequest, NetworkDisconnectRequest},
    query_parameters::InspectContainerOptions,
};
use ipnet::Ipv4Net;
use skep_engine::EngineError;
use skep_model::ClusterName;

use super::{
    ContainerDriver,
    api::{api_error, is_status},
    objects,
};
use crate::subnet;

/// Length of a container's ID.
const ID: usize = 64;

impl ContainerDriver {
    /// Returns the container that this program runs in, if it belongs to the engine.
    pub(super) async fn own_container(&self) -> Option<&str> {
        let find = async || {
            let mounts = self.host.text("/proc/self/mountinfo").ok()?;
            // The engine does not know a container of another one. The next request reports other errors.
            let (id, docker) = (id_in(&mounts)?, self.client().await.ok()?);
            docker.inspect_container(id, None::<InspectContainerOptions>).await.ok()?.id
        };
        self.own_container.get_or_init(find).await.as_deref()
    }

    /// Connects this program's container to a cluster's network, unless the network is reachable without that.
    pub(super) async fn join_network(
        &self,
        cluster: &ClusterName,
        subnet: Ipv4Net,
    ) -> Result<(), EngineError> {
        if is_here(subnet::gateway(subnet)) {
            return Ok(());
        }
        let Some(container) = self.own_container().await else { return Ok(()) };
        let request =
            NetworkConnectRequest { container: container.to_owned(), ..Default::default() };
        let network = objects::network(cluster).name;
        match self.client().await?.connect_network(&network, request).await {
            // It is connected already.
            Err(error) if is_status(&error, 403) || is_status(&error, 409) => Ok(()),
            connected => connected.map_err(api_error("connect to the network")),
        }
    }

    /// Disconnects this program's container from a network that is about to be removed.
    pub(super) async fn leave_network(&self, network: &str) {
        let (Some(container), Ok(docker)) = (self.own_container().await, self.client().await)
        else {
            return;
        };
        let request =
            NetworkDisconnectRequest { container: container.to_owned(), force: Some(true) };
        // It need not be connected. If it stays connected, the engine refuses the removal with the reason.
        let _ = docker.disconnect_network(network, request).await;
    }
}

/// Returns whether an address belongs to an interface here.
pub(super) fn is_here(address: Ipv4Addr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

/// Finds the container's ID in its mounts: the engine mounts `/etc/hostname` and others from
/// `…/containers/ID/`.
fn id_in(mounts: &str) -> Option<&str> {
    let ids = mounts.split("/containers/").skip(1).filter_map(|rest| rest.get(..ID));
    ids.into_iter().find(|id| id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mounts_of_a_container_have_its_id() {
        let id = "4f1e".repeat(16);
        let hostname = format!(
            "1147 1130 254:0 /var/lib/docker/containers/{id}/hostname /etc/hostname rw,relatime - ext4 /dev/vda rw\n"
        );
        assert_eq!(id_in(&hostname), Some(&*id));
        assert_eq!(id_in("26 1 254:0 / / rw - ext4 /dev/vda rw\n"), None);
        assert_eq!(id_in("27 26 0:5 /srv/containers/web /srv rw - ext4 /dev/vda rw\n"), None);
    }
}

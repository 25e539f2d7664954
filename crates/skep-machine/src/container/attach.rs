//! Reconnects machines to their cluster's network, at their own addresses.
//!
//! The network of stopped machines is unused, so `docker network prune` removes it. Their
//! containers still refer to its ID, and do not start. So a missing network is recreated, and the
//! containers are disconnected from the old one and connected to the new one. Containers that a
//! user has disconnected are reconnected as well, whether they run or not.

use std::net::Ipv4Addr;

use bollard::{
    models::{ContainerSummary, EndpointSettings, NetworkConnectRequest, NetworkDisconnectRequest},
    query_parameters::InspectNetworkOptions,
};
use ipnet::Ipv4Net;
use skep_engine::EngineError;
use skep_model::ClusterName;

use super::{
    ContainerDriver,
    api::{api_error, is_status},
    objects,
};
use crate::{MachineError, MachineId};

/// Returns a machine's address, with the prefix of its network, from the label of its container.
pub(super) fn labeled_address(container: &ContainerSummary) -> Option<Ipv4Net> {
    container.labels.as_ref()?.get(objects::ADDRESS_LABEL)?.parse().ok()
}

/// Returns the endpoint of a container in its cluster's network.
fn find_endpoint<'a>(
    container: &'a ContainerSummary,
    cluster: &ClusterName,
) -> Option<&'a EndpointSettings> {
    container.network_settings.as_ref()?.networks.as_ref()?.get(&objects::network(cluster).name)
}

/// Returns whether an endpoint has this address, or none, as in a stopped container.
fn is_at(endpoint: &EndpointSettings, address: Ipv4Addr) -> bool {
    endpoint
        .ip_address
        .as_deref()
        .is_none_or(|found| found.is_empty() || found.parse() == Ok(address))
}

/// Returns whether a running container is on its cluster's network, at its own address if that is
/// known (containers of earlier releases have no label with it).
pub(super) fn is_attached(container: &ContainerSummary, cluster: &ClusterName) -> bool {
    find_endpoint(container, cluster).is_some_and(|endpoint| {
        labeled_address(container).is_none_or(|own| is_at(endpoint, own.addr()))
    })
}

impl ContainerDriver {
    /// Reconnects a machine to its network before it starts. Recreates a missing network.
    pub(super) async fn restore(
        &self,
        id: &MachineId,
        container: &ContainerSummary,
    ) -> Result<(), MachineError> {
        // Without the label only `create` knows the address.
        let Some(own) = labeled_address(container) else { return Ok(()) };
        let refuse = |source| super::engine_error(id, "start", source);
        let name = objects::network(&id.cluster).name;
        let docker = self.docker(id, "start").await?;
        match docker.inspect_network(&name, None::<InspectNetworkOptions>).await {
            Ok(_) => {}
            // The journal still lists it since its first creation.
            Err(error) if is_status(&error, 404) => {
                self.create_network(&id.cluster, Some(own.trunc())).await?;
            }
            Err(error) => return Err(refuse(api_error("inspect the network")(error))),
        }
        self.attach(id, container, own.addr()).await.map_err(refuse)?;
        self.join_network(&id.cluster, own.trunc()).await.map_err(refuse)
    }

    /// Connects a machine's container to the cluster's network at its address, if necessary.
    pub(super) async fn attach(
        &self,
        id: &MachineId,
        container: &ContainerSummary,
        address: Ipv4Addr,
    ) -> Result<(), EngineError> {
        let docker = self.client().await?;
        let network = objects::network(&id.cluster).name;
        let inspected = docker.inspect_network(&network, None::<InspectNetworkOptions>).await;
        let now = inspected.map_err(api_error("inspect the network"))?.id;
        let attached = find_endpoint(container, &id.cluster);
        if attached.is_some_and(|found| found.network_id == now && is_at(found, address)) {
            return Ok(());
        }
        let id = container.id.clone().unwrap_or_default();
        if attached.is_some() {
            let request = NetworkDisconnectRequest { container: id.clone(), force: Some(true) };
            let gone = docker.disconnect_network(&network, request).await;
            gone.map_err(api_error("disconnect from the network"))?;
        }
        let endpoint_config = Some(objects::endpoint_settings(address));
        let request = NetworkConnectRequest { container: id, endpoint_config };
        docker.connect_network(&network, request).await.map_err(api_error("connect to the network"))
    }
}

//! Finds or creates a cluster's network, without overlaps.

use std::collections::HashMap;

use bollard::{
    models::{ContainerSummary, Network, NetworkCreateRequest},
    query_parameters::{ListNetworksOptions, RemoveVolumeOptions},
};
use ipnet::Ipv4Net;
use skep_engine::{Engine, EngineError};
use skep_model::{Advice, Check, ClusterName, Reason, advice::Setting};
use tokio_util::sync::CancellationToken;

use super::{
    ContainerDriver,
    api::{api_error, gone_is_fine},
    attach::labeled_address,
    objects,
};
use crate::{MachineError, Work, subnet};

impl ContainerDriver {
    /// Returns the cluster's network, if it exists, and all networks that a new one must not overlap: the
    /// engine's networks, the host's routes, and the networks of other clusters' machines. Only the machines of a
    /// stopped cluster still show its network after a `docker network prune`.
    pub(super) async fn networks(
        &self,
        cluster: &ClusterName,
    ) -> Result<(Option<Ipv4Net>, Vec<subnet::Taken>), EngineError> {
        let docker = self.client().await?;
        let networks = docker.list_networks(None::<ListNetworksOptions>);
        let networks = networks.await.map_err(api_error("list networks"))?;
        // Listed after the networks, because the machines of a network that is removed in between
        // keep their addresses.
        let filters = [("label".to_owned(), vec![objects::ADDRESS_LABEL.to_owned()])].into();
        let machines = self.containers(filters).await?;
        let labels = objects::cluster_labels(&self.store, cluster);
        let mut own = None;
        let mut taken = Vec::new();
        for network in networks {
            let name = network.name.unwrap_or_default();
            let mine = network.labels.is_some_and(|found| found == labels);
            for config in network.ipam.and_then(|ipam| ipam.config).unwrap_or_default() {
                let Some(subnet) = config.subnet.and_then(|text| text.parse().ok()) else {
                    continue;
                };
                if mine {
                    own = Some(subnet);
                }
                taken.push(subnet::Taken { subnet, by: format!("the Docker network {name}") });
            }
        }
        // After the engine's networks, whose names are more helpful than those of their routes.
        taken.extend(self.host.routes());
        taken.extend(claimed_subnets(&machines, &labels));
        Ok((own, taken))
    }

    /// Creates a cluster's network, or finds it, and makes sure that its machines can be reached from here.
    pub(super) async fn prepare_network(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        work: Work<'_>,
    ) -> Result<Ipv4Net, MachineError> {
        let subnet = self.claim_network(cluster, wanted, work).await?;
        let joined = self.join_network(cluster, subnet).await;
        let action = format!("join the network of cluster {cluster}");
        joined.map_err(|source| MachineError::Shared { action, source })?;
        Ok(subnet)
    }

    /// Creates a cluster's network, or finds it. A volume decides between two stores that create clusters of the
    /// same name at once: an engine may create two networks of one name, but only one volume.
    async fn claim_network(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
        work: Work<'_>,
    ) -> Result<Ipv4Net, MachineError> {
        let network = objects::network(cluster);
        let action = || format!("create the network {}", network.name);
        let shared = |source| MachineError::Shared { action: action(), source };
        let (there, _) = self.networks(cluster).await.map_err(shared)?;
        let make = || work.create(&network, Box::pin(self.create_network(cluster, wanted)));
        if there.is_some() {
            return make().await;
        }
        let (docker, claim) =
            (self.client().await.map_err(shared)?, objects::claim_volume(cluster));
        let claimed = async {
            let labels = objects::cluster_labels(&self.store, cluster);
            let request = objects::volume_request(&claim, labels.clone());
            let claimed = docker.create_volume(request).await;
            let claimed = claimed.map_err(|error| shared(api_error("create a volume")(error)))?;
            if claimed.labels == labels {
                return Ok(());
            }
            Err(MachineError::Foreign { resource: network.clone(), cluster: cluster.clone() })
        };
        work.create(&claim, claimed).await?;
        let made = make().await;
        let removed = work.remove(&claim, async {
            let removed = docker.remove_volume(&claim.name, None::<RemoveVolumeOptions>).await;
            gone_is_fine(removed).map_err(|error| shared(api_error("remove a volume")(error)))
        });
        removed.await?;
        made
    }

    /// Returns a failed check if another store has a cluster of this name, because their networks
    /// and machines would have the same names.
    pub(super) async fn check_name_conflict(&self, cluster: &ClusterName) -> Option<Check> {
        // Creating the network finds the conflict, too.
        let docker = self.client().await.ok()?;
        let own = objects::cluster_labels(&self.store, cluster);
        let name = objects::network(cluster).name;
        let networks = docker.list_networks(None::<ListNetworksOptions>).await.ok()?;
        let is_foreign = |network: &Network| {
            network.name.as_ref() == Some(&name) && network.labels.as_ref() != Some(&own)
        };
        networks.iter().any(is_foreign).then(|| {
            let found = format!("the engine has a network {name} that belongs to another store");
            let fix = "choose another name with {}, or remove the cluster in the other store";
            Check::fail("cluster name", found, Advice::set(fix, [Setting::Cluster]))
        })
    }

    pub(super) async fn create_network(
        &self,
        cluster: &ClusterName,
        wanted: Option<Ipv4Net>,
    ) -> Result<Ipv4Net, MachineError> {
        let network = objects::network(cluster);
        let action = || format!("create the network {}", network.name);
        let shared = |source| MachineError::Shared { action: action(), source };
        let (own, mut taken) = self.networks(cluster).await.map_err(shared)?;
        if let Some(subnet) = own {
            return Ok(subnet);
        }
        let engine = self.engine().await.map_err(shared)?;
        // A smaller MTU of the engine's own bridge is that of a VPN or a cloud's network.
        let bridge =
            self.inspect_bridge().await.and_then(|bridge| bridge.options).unwrap_or_default();
        let mtu = bridge.get(objects::MTU_OPTION).filter(|mtu| *mtu != "1500");
        loop {
            let subnet = match (subnet::choose(wanted, &taken), wanted) {
                (Err(refused), Some(wanted)) => {
                    return Err(self.network_error(cluster, wanted, refused).await);
                }
                (chosen, _) => chosen?,
            };
            let request = objects::network_request(&self.store, cluster, subnet, mtu);
            match create_if_missing(engine, &request).await {
                Ok(()) => return Ok(subnet),
                // Another client has taken it since the query.
                Err(EngineError::Api { message, .. }) if message.contains("overlaps") => {
                    taken.push(subnet::Taken { subnet, by: "a network created just now".into() });
                }
                Err(EngineError::Api { status: 409, .. }) => {
                    // It was created by a pending request of an interrupted command, or by another client.
                    let (own, _) = self.networks(cluster).await.map_err(shared)?;
                    let foreign =
                        || MachineError::Foreign { resource: network, cluster: cluster.clone() };
                    return own.ok_or_else(foreign);
                }
                Err(error) => return Err(shared(error)),
            }
        }
    }

    /// Returns the error for a network that cannot be created. If machines have their addresses in
    /// it, the fix is to remove the conflicting network.
    async fn network_error(
        &self,
        cluster: &ClusterName,
        wanted: Ipv4Net,
        refused: MachineError,
    ) -> MachineError {
        let (MachineError::Subnet { reason, .. }, Ok(found)) = (&refused, self.list(cluster).await)
        else {
            return refused;
        };
        if !found.iter().any(|found| found.resource.kind == objects::kind::CONTAINER) {
            return refused;
        }
        MachineError::Host {
            action: format!("recreate the network {}", objects::network(cluster).name),
            reason: Reason::new(
                format!("{reason}, and the machines keep their addresses in {wanted}"),
                Advice::ThenUp(
                    "remove the conflicting network (`docker network ls` lists them, `docker \
                     network rm NAME` removes one)"
                        .to_owned(),
                    cluster.clone(),
                ),
            ),
        }
    }
}

/// Returns the networks that machines have their addresses in. Empty if the cluster has machines
/// itself: it returns to its own network, even if another cluster is about to use it.
fn claimed_subnets(
    machines: &[ContainerSummary],
    own: &HashMap<String, String>,
) -> Vec<subnet::Taken> {
    let label =
        |machine: &ContainerSummary, name: &str| machine.labels.as_ref()?.get(name).cloned();
    let is_own = |machine: &ContainerSummary| {
        own.iter().all(|(name, value)| label(machine, name).as_ref() == Some(value))
    };
    if machines.iter().any(is_own) {
        return Vec::new();
    }
    let claim = |machine: &ContainerSummary| {
        let cluster = label(machine, objects::CLUSTER_LABEL)?;
        let by = format!("the network of the machines of cluster {cluster}");
        Some(subnet::Taken { subnet: labeled_address(machine)?.trunc(), by })
    };
    machines.iter().filter_map(claim).collect()
}

/// Creates a network, unless one of its name exists. Engines before 25 only check that if the
/// request contains `CheckDuplicate`, which newer API versions no longer have. The name of two
/// networks would identify neither of them.
async fn create_if_missing(
    engine: &Engine,
    request: &NetworkCreateRequest,
) -> Result<(), EngineError> {
    let mut request = serde_json::json!(request);
    request["CheckDuplicate"] = true.into();
    // Callers cancel by dropping the future.
    let cancel = CancellationToken::new();
    engine.post_json("/networks/create", &[], &request, &cancel).await.map(drop)
}

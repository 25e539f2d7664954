//! Reads the machines of a cluster from their containers, for a store that has lost its record of them.

use std::{collections::BTreeMap, net::Ipv4Addr, path::PathBuf};

use bollard::{
    models::{ContainerSummary, HostConfig, MountType, NetworkSettings},
    query_parameters::InspectContainerOptions,
};
use ipnet::Ipv4Net;
use skep_engine::EngineError;
use skep_model::{ClusterName, MachineName, Mount, Size};

use super::{ContainerDriver, api::api_error, attach::labeled_address, objects};
use crate::{Built, Inventory};

impl ContainerDriver {
    /// Returns the machines of a cluster. `None` if there are none, or if an address is unknown.
    pub(super) async fn read_inventory(
        &self,
        cluster: &ClusterName,
    ) -> Result<Option<Inventory>, EngineError> {
        let docker = self.client().await?;
        let found = self.containers(objects::cluster_filter(&self.store, cluster)).await?;
        let (mut subnet, _) = self.networks(cluster).await?;
        let mut machines = BTreeMap::new();
        for container in found {
            let Some(name) = machine_name(&container) else { continue };
            let id = container.id.as_deref().unwrap_or_default();
            let inspected = docker.inspect_container(id, None::<InspectContainerOptions>).await;
            let inspected = inspected.map_err(api_error("inspect a container"))?;
            let own = labeled_address(&container);
            subnet = subnet.or(own.map(|own| own.trunc()));
            // Containers of the first releases have no label with their address.
            let asked = || requested_address(inspected.network_settings.as_ref()?, cluster);
            let Some(address) = own.map(|own| own.addr()).or_else(asked) else { return Ok(None) };
            machines
                .insert(name, read_machine(address, &inspected.host_config.unwrap_or_default()));
        }
        if machines.is_empty() {
            return Ok(None);
        }
        let of = |subnet: Ipv4Net| Inventory { subnet, publish: Vec::new(), machines };
        Ok(subnet.map(of))
    }
}

fn machine_name(container: &ContainerSummary) -> Option<MachineName> {
    container.labels.as_ref()?.get(objects::MACHINE_LABEL)?.parse().ok()
}

/// Returns the address that a container requests in its cluster's network.
fn requested_address(networks: &NetworkSettings, cluster: &ClusterName) -> Option<Ipv4Addr> {
    let own = networks.networks.as_ref()?.get(&objects::network(cluster).name)?;
    own.ipam_config.as_ref()?.ipv4_address.as_ref()?.parse().ok()
}

/// Reads a machine from the configuration that [`objects::container_request`] gave its container.
fn read_machine(address: Ipv4Addr, config: &HostConfig) -> Built {
    let positive = |number: Option<i64>| number.and_then(|number| u64::try_from(number).ok());
    let cpus = positive(config.nano_cpus).map(|cpus| cpus / 1_000_000_000);
    let mounts = config.mounts.iter().flatten().filter_map(|mount| {
        let (host, machine) = (mount.source.as_ref()?, mount.target.as_ref()?);
        let is_own = [objects::MODULES, objects::HOST_NETWORK].contains(&machine.as_str());
        (mount.typ == Some(MountType::BIND) && !is_own).then(|| Mount {
            host: PathBuf::from(host),
            machine: PathBuf::from(machine),
            read_only: mount.read_only.unwrap_or_default(),
        })
    });
    Built {
        address,
        size: Size {
            memory: positive(config.memory).filter(|&bytes| bytes > 0),
            cpus: cpus.and_then(|cpus| u32::try_from(cpus).ok()).filter(|&cpus| cpus > 0),
            disk: None,
        },
        mounts: mounts.collect(),
    }
}

#[cfg(test)]
mod tests {
    use skep_model::ClusterName;

    use super::*;
    use crate::{DriverOptions, MachineId, MachinePlan, container::privileges::Privileges};

    #[test]
    fn a_machine_is_read_as_it_was_made() {
        let cluster: ClusterName = "lab".parse().unwrap();
        let id = MachineId { cluster, machine: "web1".parse().unwrap() };
        let seed = skep_os::Seed::new(id.machine.clone(), String::new(), String::new().into());
        let address = Ipv4Addr::new(192, 168, 99, 101);
        let mut plan = MachinePlan::new(id, address, seed, DriverOptions::Container);
        plan.size = Size { memory: Some(1 << 30), cpus: Some(2), disk: None };
        plan.mounts = vec!["/srv/data:/data:ro".parse().unwrap()];
        let subnet = "192.168.99.0/24".parse().ok();
        let privileges = Privileges::Full;
        let request =
            objects::container_request("store", &plan, subnet, "image", &privileges, true);
        let found = ContainerSummary { labels: request.labels, ..Default::default() };
        assert_eq!(machine_name(&found), Some(plan.id.machine.clone()));
        let own = labeled_address(&found).unwrap();
        assert_eq!(Some(own.trunc()), subnet);
        let built = read_machine(own.addr(), &request.host_config.unwrap());
        assert_eq!(built, Built { address, size: plan.size, mounts: plan.mounts });
    }
}

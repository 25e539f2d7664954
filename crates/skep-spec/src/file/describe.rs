//! Converts an existing cluster to a cluster file.

use skep_access::{
    Cluster, ClusterError, MachineRecord, state::status::status, store::network::NetworkSettings,
};
use skep_machine::DriverOptions;
use skep_model::Role;
use tokio_util::sync::CancellationToken;

use super::{Address, Availability, Engine, File, Node, Nodes, ProductionKeys};

impl File {
    /// As [`File::describe`], as text, with its network and the engines that were chosen for its machines.
    ///
    /// # Errors
    /// As [`File::describe`] and [`File::to_text`].
    pub async fn describe_as_text(
        cluster: &Cluster,
        cancel: &CancellationToken,
    ) -> Result<String, ClusterError> {
        let file = Self::describe(cluster, cancel).await?;
        let mut chosen = Vec::new();
        for MachineRecord { name, .. } in &cluster.record().machines {
            chosen.extend(
                cluster.read_chosen_engine(name)?.map(|version| (Some(name.clone()), version)),
            );
        }
        let keys = describe_network(cluster)?;
        let text = match chosen.is_empty() && keys.network.is_none() && keys.addresses.is_empty() {
            true => file.to_text(),
            false => file.to_text_with(&Default::default(), &chosen.into_iter().collect(), &keys),
        };
        text.map_err(|error| ClusterError::request(error.to_string()))
    }

    /// Returns a file for a cluster, with the current roles and availability of its nodes. It has no stacks,
    /// certificates or scripts, because their files are unknown.
    ///
    /// # Errors
    /// As [`status`].
    pub async fn describe(
        cluster: &Cluster,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let record = cluster.record();
        let status = status(cluster, cancel).await?;
        let node = |machine: &MachineRecord| {
            let seen = status.machines.iter().find(|one| one.name == machine.name);
            let row = seen.and_then(|one| one.node.as_ref());
            let availability = row.and_then(|row| match &row.availability {
                skep_swarm::Availability::Pause => Some(Availability::Pause),
                skep_swarm::Availability::Drain => Some(Availability::Drain),
                _ => None,
            });
            let engine = &machine.engine.settings;
            let mounts = record.mounts_of(machine);
            Nodes::from(Node {
                name: machine.name.clone(),
                host: match &machine.options {
                    DriverOptions::Ssh(Some(host)) => {
                        match cluster.ssh_route(machine) {
                            // The address alone does not lead through a proxy.
                            Some(route) if route.proxy.is_some() => Some(Address::Named(format!(
                                "{}@{}:{}",
                                host.user, route.alias, host.ssh_port
                            ))),
                            _ => Some(Address::At(host.clone())),
                        }
                    }
                    _ => None,
                },
                key: None,
                role: seen.and_then(|one| one.role).or(machine.role).unwrap_or(Role::Worker),
                availability,
                labels: None,
                size: machine.size.or(record.size),
                mounts: (!mounts.is_empty()).then(|| mounts.to_vec()),
                script: None,
                engine: (!engine.is_empty()).then(|| Engine(engine.clone())),
            })
        };
        Ok(Self {
            name: Some(record.name.clone()),
            driver: Some(record.driver),
            publish: record.publish.clone(),
            registry: record.registry.as_ref().map(|_| true),
            node: record.machines.iter().map(node).collect(),
            ..Self::default()
        })
    }
}

/// Returns the table `[network]` and the private addresses of a cluster.
fn describe_network(cluster: &Cluster) -> Result<ProductionKeys, ClusterError> {
    let keys = NetworkSettings::load(cluster.home(), &cluster.record().name)?.keys;
    let addresses = cluster.record().machines.iter().filter_map(|machine| {
        let DriverOptions::Ssh(Some(host)) = &machine.options else { return None };
        Some((machine.name.clone(), machine.address.filter(|address| *address != host.address)?))
    });
    Ok(ProductionKeys {
        network: (keys != Default::default()).then(|| keys.into()),
        addresses: addresses.collect(),
        ..ProductionKeys::default()
    })
}

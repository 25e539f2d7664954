//! Converts an existing cluster to a cluster file.

use skep_access::{
    Cluster, ClusterError, MachineRecord, state::status::status, store::network::NetworkSettings,
};
use skep_model::Role;
use tokio_util::sync::CancellationToken;

use super::{Address, Availability, Engine, Node, document::Document, node::WrittenNodes};

/// Returns a file with the current roles and availability of a cluster's nodes.
pub(super) async fn describe_cluster(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<Document, ClusterError> {
    let record = cluster.record();
    let status = status(cluster, cancel).await?;
    let describe_node = |machine: &MachineRecord| {
        let seen = status.machines.iter().find(|one| one.name == machine.name);
        let row = seen.and_then(|one| one.node.as_ref());
        let availability = row.and_then(|row| match &row.availability {
            skep_swarm::Availability::Pause => Some(Availability::Pause),
            skep_swarm::Availability::Drain => Some(Availability::Drain),
            _ => None,
        });
        let engine = &machine.engine.settings;
        let mounts = record.mounts_of(machine);
        let role = seen.and_then(|one| one.role).or(machine.role).unwrap_or(Role::Worker);
        let node = Node {
            host: describe_host(cluster, machine),
            availability,
            size: machine.size.or(record.size),
            mounts: (!mounts.is_empty()).then(|| mounts.to_vec()),
            engine: (!engine.is_empty()).then(|| Engine(engine.clone())),
            ..Node::new(machine.name.clone(), role)
        };
        Ok(WrittenNodes {
            engine_version: cluster.read_chosen_engine(&machine.name)?,
            address: machine
                .address
                .filter(|own| machine.ssh_address().is_some_and(|ssh| ssh != *own)),
            ..node.into()
        })
    };
    let settings = NetworkSettings::load(cluster.home(), &record.name)?;
    let mut network = settings.keys;
    // The key would close the ports that the default leaves open.
    network.firewall.take_if(|_| settings.is_implicit);
    Ok(Document {
        name: Some(record.name.clone()),
        driver: Some(record.driver),
        publish: record.publish.clone(),
        registry: record.registry.as_ref().map(|_| true),
        node: record.machines.iter().map(describe_node).collect::<Result<_, ClusterError>>()?,
        network: (network != Default::default()).then(|| network.into()),
        ..Document::default()
    })
}

fn describe_host(cluster: &Cluster, machine: &MachineRecord) -> Option<Address> {
    let host = machine.options.login()?;
    Some(match cluster.ssh_route(machine) {
        // The address alone does not lead through a proxy.
        Some(route) if route.proxy.is_some() => {
            Address::Named(format!("{}@{}:{}", host.user, route.alias, host.ssh_port))
        }
        _ => Address::At(host.clone()),
    })
}

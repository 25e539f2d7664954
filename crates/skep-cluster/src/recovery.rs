//! Interrupted commands, lost records and lost swarms.

use std::{net::Ipv4Addr, path::Path};

use skep_access::{
    Cluster, ClusterError, Home, error::RecoveryError, state::survey::survey, store::marks,
};
pub use skep_access::{rebuild, store::marks::check_restored};
pub use skep_lifecycle::machines::{gone::list_gone, unfinished};
use skep_model::{ClusterName, MachineName, MachineState};
#[doc(hidden)]
pub use skep_recovery::replacement::{check_replaced, describe_key, list_unfinished};
pub use skep_recovery::{
    addresses::read_node_addresses,
    diagnosis::{RecoveryOptions, check_recovered},
    replacement::{ReplacementOptions, ReplacementReport, ReplacementRequest},
    swarm::Recovery,
};
use skep_service::{Services, placement::meets_constraints, routes::is_entrance};
use skep_spec::{ClusterFile, resolve_path};
use tokio_util::sync::CancellationToken;

/// Whether a restoration must first create its cluster.
#[doc(hidden)]
pub fn needs_new_cluster(home: &Home, name: &ClusterName) -> bool {
    !home.layout().cluster(name).record().exists()
}

/// Whether a restore has begun, and has not ended.
pub fn is_restoring(cluster: &Cluster) -> bool {
    marks::restore(cluster.home(), &cluster.record().name).is_set()
}

/// As [`needs_new_cluster`], but also after an interrupted creation.
#[doc(hidden)]
pub fn needs_machines(home: &Home, name: &ClusterName) -> bool {
    let Ok(cluster) = Cluster::open(home, name) else {
        return needs_new_cluster(home, name);
    };
    let record = cluster.record();
    record.stacks.is_empty()
        && !marks::recovery(home, name).is_set()
        && !is_restoring(&cluster)
        && (record.swarm.is_none()
            || record.machines.iter().any(|one| one.role.is_some() && one.node.is_none()))
}

/// Whether the cluster of `file` gets a copy from an off-site backup. `source` is the file that names the backups instead.
#[doc(hidden)]
pub fn becomes_copy(cluster: &Cluster, file: &ClusterFile, source: Option<&Path>) -> bool {
    let record = cluster.record();
    record.driver.features().makes_machines
        || source.is_some_and(|path| resolve_path(path) != resolve_path(file.path()))
        || file.content().name.as_ref().is_some_and(|own| *own != record.name)
}

/// Returns the existing hosts that are entrances of the proxy, with their addresses.
///
/// # Errors
/// If no manager responds.
#[doc(hidden)]
pub async fn list_entrances(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<Vec<(MachineName, Ipv4Addr)>, ClusterError> {
    let manager = Box::pin(cluster.manager(cancel)).await?.0;
    let client = Services::new(&manager);
    let (services, mut nodes) = tokio::try_join!(client.list(cancel), client.nodes(cancel))?;
    nodes.retain(|node| {
        services.iter().any(|one| is_entrance(&one.spec.name) && meets_constraints(one, node))
    });
    let machines = nodes.iter().filter_map(|node| cluster.machine_of(node));
    let mut found =
        Vec::from_iter(machines.filter_map(|one| Some(one.name.clone()).zip(one.ssh_address())));
    found.sort();
    Ok(found)
}

/// Returns the error of a host that the store has followed to another address, which its node does not have yet.
#[doc(hidden)]
pub async fn find_moved_host(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Option<RecoveryError> {
    let mut hosts = cluster.record().machines.iter().filter(|one| one.ssh_address().is_some());
    hosts.find(|one| marks::addresses(&cluster.files(&one.name)).is_set())?;
    // The caller reports a cluster that cannot be asked.
    let survey = Box::pin(survey(cluster, cancel)).await.ok()?;
    match Box::pin(check_recovered(cluster, &survey, cancel)).await {
        Err(ClusterError::Recovery(error)) => Some(error),
        _ => None,
    }
}

/// Returns the existing hosts that are nodes, and whose sshd does not respond.
#[doc(hidden)]
pub async fn list_unreachable_hosts(cluster: &Cluster) -> Vec<MachineName> {
    let record = cluster.record();
    if !record.driver.adopts_hosts() {
        return Vec::new();
    }
    // The caller only chooses its advice by them.
    let states = cluster.query_states().await.unwrap_or_default();
    let is_off = |name| states.get(name) == Some(&MachineState::Stopped);
    let nodes = record.machines.iter().filter(|one| one.role.is_some() && is_off(&one.name));
    nodes.map(|one| one.name.clone()).collect()
}

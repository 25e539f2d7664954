//! Interrupted commands, lost records and lost swarms.

use std::path::Path;

pub use skep_access::rebuild;
use skep_access::{Cluster, Home, store::marks};
pub use skep_lifecycle::machines::{gone::list_gone, unfinished};
use skep_model::ClusterName;
pub use skep_recovery::{
    addresses::read_node_addresses,
    diagnosis::{RecoveryOptions, check_recovered},
    swarm::Recovery,
};
use skep_spec::{ClusterFile, resolve_path};

/// Whether a restoration must first create its cluster.
#[doc(hidden)]
pub fn needs_new_cluster(home: &Home, name: &ClusterName) -> bool {
    !home.layout().cluster(name).record().exists()
}

/// Whether the last restoration has not loaded all its dumps.
#[doc(hidden)]
pub fn lacks_dumps(cluster: &Cluster) -> bool {
    marks::pending_dumps(cluster.home(), &cluster.record().name).is_set()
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

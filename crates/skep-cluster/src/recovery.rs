//! Interrupted commands, lost records and lost swarms.

pub use skep_access::rebuild;
pub use skep_lifecycle::machines::{gone::list_gone, unfinished};
pub use skep_recovery::{
    addresses::read_node_addresses,
    diagnosis::{RecoveryOptions, check_recovered},
    swarm::Recovery,
};

/// Whether a restoration must first create its cluster.
#[doc(hidden)]
pub fn needs_new_cluster(home: &skep_access::Home, name: &skep_model::ClusterName) -> bool {
    !home.layout().cluster(name).record().exists()
}

/// Whether the last restoration has not loaded all its dumps.
#[doc(hidden)]
pub fn lacks_dumps(cluster: &skep_access::Cluster) -> bool {
    skep_access::store::marks::pending_dumps(cluster.home(), &cluster.record().name).is_set()
}

/// As [`needs_new_cluster`], but also after an interrupted creation.
#[doc(hidden)]
pub fn needs_machines(home: &skep_access::Home, name: &skep_model::ClusterName) -> bool {
    let Ok(cluster) = skep_access::Cluster::open(home, name) else {
        return needs_new_cluster(home, name);
    };
    let record = cluster.record();
    record.stacks.is_empty()
        && !skep_access::store::marks::recovery(home, name).is_set()
        && (record.swarm.is_none()
            || record.machines.iter().any(|one| one.role.is_some() && one.node.is_none()))
}

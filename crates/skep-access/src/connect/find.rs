//! Finds a machine in all clusters, because docker-machine's commands do not name a cluster.

use skep_model::ClusterName;
use skep_store::StoreError;

use crate::{Cluster, ClusterError, ClusterRecord, Home};

/// All clusters of a store.
#[derive(Debug, Default)]
pub struct Everything {
    /// Ordered by name.
    pub clusters: Vec<Cluster>,
    /// The clusters whose record cannot be read, with the reason.
    pub damaged: Vec<(ClusterName, StoreError)>,
}

/// Reads the records of all clusters. Omits directories without a record, because their
/// clusters are being created or removed.
///
/// # Errors
/// [`ClusterError::Store`] if the list of clusters cannot be read.
pub fn everything(home: &Home) -> Result<Everything, ClusterError> {
    let mut all = Everything::default();
    for name in home.clusters()? {
        match ClusterRecord::load(home, &name) {
            Ok(Some(record)) => all.clusters.push(Cluster::new(home, record)),
            Ok(None) => {}
            Err(error) => all.damaged.push((name, error)),
        }
    }
    Ok(all)
}

/// Returns the cluster that has the machine `name`. If several have one, returns `preferred`, which is the default
/// cluster of other commands.
///
/// # Errors
/// [`ClusterError::NoSuchMachine`] if no cluster has it; [`ClusterError::Ambiguous`] if several have it, but not
/// `preferred`; [`ClusterError::Store`] if none has it, but a record cannot be read.
pub fn cluster_of(
    home: &Home,
    name: &str,
    preferred: Option<&ClusterName>,
) -> Result<Cluster, ClusterError> {
    let all = everything(home)?;
    let mut having: Vec<Cluster> = all
        .clusters
        .into_iter()
        .filter(|cluster| cluster.record().machine(name).is_some())
        .collect();
    if having.len() > 1
        && let Some(place) =
            having.iter().position(|cluster| Some(&cluster.record().name) == preferred)
    {
        return Ok(having.swap_remove(place));
    }
    match (having.pop(), all.damaged.into_iter().next()) {
        (Some(only), _) if having.is_empty() => Ok(only),
        (Some(last), _) => {
            having.push(last);
            let clusters = having.iter().map(|cluster| cluster.record().name.clone()).collect();
            Err(ClusterError::Ambiguous { machine: name.into(), clusters })
        }
        (None, Some((_, error))) => Err(error.into()),
        (None, None) => Err(ClusterError::NoSuchMachine { machine: name.into() }),
    }
}

/// Returns the clusters of several machines, each once with its machines, in the order of `names`.
///
/// # Errors
/// As [`cluster_of`], for the first name that fails.
pub fn clusters_of(
    home: &Home,
    names: &[String],
    preferred: Option<&ClusterName>,
) -> Result<Vec<(Cluster, Vec<String>)>, ClusterError> {
    let mut found: Vec<(Cluster, Vec<String>)> = Vec::new();
    for name in names {
        let cluster = cluster_of(home, name, preferred)?;
        let name = cluster.machine(name)?.name.to_string();
        match found.iter_mut().find(|(other, _)| other.record().name == cluster.record().name) {
            Some((_, machines)) => machines.push(name),
            None => found.push((cluster, vec![name])),
        }
    }
    Ok(found)
}

//! The existing hosts of a spec: their keys, and the cluster that they may be already.

use std::path::Path;

use skep_access::{Cluster, ClusterError, Home};
use skep_context::Context;
use skep_lifecycle::machines::{attach, host_keys};
pub use skep_lifecycle::machines::{
    attach::{ExistingCluster, list_foreign_logins},
    host_keys::{HostKeys, update_pins},
};
use skep_model::ClusterName;
use skep_spec::ClusterSpec;

use crate::observe::hosts::list_hosts;

/// Asks the hosts of `spec` whether another store has made them the cluster `name`. `own_file` is the user's
/// `~/.ssh/known_hosts`.
///
/// # Errors
/// As [`ExistingCluster::find`].
pub async fn find_cluster(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    own_file: Option<&Path>,
    context: Context<'_>,
) -> Result<Option<ExistingCluster>, ClusterError> {
    let home = home.clone().with_known_hosts(spec.known_hosts.clone());
    Box::pin(ExistingCluster::find(&home, name, &list_hosts(name, spec), own_file, context)).await
}

/// Gives the hosts that colleagues have added the logins that they have in `spec`.
///
/// # Errors
/// As [`attach::replace_logins`].
pub async fn replace_logins(
    cluster: &Cluster,
    spec: &ClusterSpec,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    Box::pin(attach::replace_logins(cluster, &list_hosts(&cluster.record().name, spec), context))
        .await
}

/// Returns the keys of the hosts of `spec` that the `known_hosts` file `file` lacks.
///
/// # Errors
/// As [`host_keys::list_missing_keys`].
pub async fn list_missing_keys(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    file: &Path,
    own_file: Option<&Path>,
    context: Context<'_>,
) -> Result<Vec<HostKeys>, ClusterError> {
    host_keys::list_missing_keys(home, name, &list_hosts(name, spec), file, own_file, context).await
}

//! The key `protect`, which also holds outside of the file's directory, and for other stores.

use skep_access::{
    ClusterError, Home,
    store::marks::{self, Nothing},
    team,
};
use skep_model::ClusterName;

use crate::ClusterFile;

/// Returns whether the last file that has said so protects a cluster.
pub fn is_protected(home: &Home, cluster: &ClusterName) -> bool {
    marks::protection(home, cluster).is_set()
}

/// Records whether a file protects a cluster, if the file says so and the cluster exists.
///
/// # Errors
/// [`ClusterError::Store`]; as [`team::lock_hosts`].
pub async fn record_protection(
    home: &Home,
    cluster: &ClusterName,
    file: &ClusterFile,
    context: skep_context::Context<'_>,
) -> Result<(), ClusterError> {
    set_protection(home, cluster, file.protects(), context).await
}

/// As [`record_protection`], with the value of the key.
#[doc(hidden)]
pub async fn set_protection(
    home: &Home,
    cluster: &ClusterName,
    protects: Option<bool>,
    context: skep_context::Context<'_>,
) -> Result<(), ClusterError> {
    let exists = home.layout().cluster(cluster).record().exists();
    let Some(protects) = protects.filter(|own| exists && *own != is_protected(home, cluster))
    else {
        return Ok(());
    };
    let _lock = team::lock_hosts(home, cluster, context).await?;
    let mark = marks::protection(home, cluster);
    if protects { mark.set(Nothing {}) } else { mark.clear() }?;
    team::publish_state(home, cluster).await
}

//! Keeps earlier releases of skep away from a shared cluster, whose health checks and rules they would remove.

use skep_access::{
    ClusterError, ClusterRecord, Home,
    store::marks::{self, Nothing},
};

/// Sets a mark that earlier releases do not know, so that they refuse the cluster.
///
/// # Errors
/// [`ClusterError::Store`].
pub fn exclude_earlier_releases(home: &Home, record: &ClusterRecord) -> Result<(), ClusterError> {
    let mark = marks::defaults(home, &record.name);
    if record.driver.is_shared() && !mark.is_set() {
        mark.set(Nothing {})?;
    }
    Ok(())
}

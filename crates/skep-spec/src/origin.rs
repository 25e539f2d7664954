//! Which directory a cluster belongs to. Files of different projects can have the same `name`.

use std::path::{Path, PathBuf};

use skep_access::{
    ClusterError, Home,
    store::marks::{self, Origin},
};
use skep_deploy::tree::resolve_links;
use skep_model::ClusterName;

pub(crate) fn locate(file: &Path) -> Result<PathBuf, ClusterError> {
    Ok(resolve_links(&std::path::absolute(file).map_err(ClusterError::of_file("read", file))?))
}

/// Returns the cluster file that was last applied to a cluster, if it still exists, in another directory than `file`.
///
/// # Errors
/// [`ClusterError::Store`], [`ClusterError::Local`].
pub fn find_other_origin(
    home: &Home,
    cluster: &ClusterName,
    file: &Path,
) -> Result<Option<PathBuf>, ClusterError> {
    let Some(origin) = find_origin(home, cluster)? else { return Ok(None) };
    let file = locate(file)?;
    Ok((origin.is_file() && origin.parent() != file.parent()).then_some(origin))
}

/// Returns the cluster file that was last applied to a cluster from this store.
///
/// # Errors
/// [`ClusterError::Store`].
#[doc(hidden)]
pub fn find_origin(home: &Home, cluster: &ClusterName) -> Result<Option<PathBuf>, ClusterError> {
    Ok(marks::origin(home, cluster).get()?.map(|origin| resolve_links(origin.file.as_ref())))
}

/// Records that `file` has been applied to a cluster, if that exists.
///
/// # Errors
/// As [`find_other_origin`].
pub fn record_origin(home: &Home, cluster: &ClusterName, file: &Path) -> Result<(), ClusterError> {
    let mark = marks::origin(home, cluster);
    let file = locate(file)?.into_os_string();
    let exists = home.layout().cluster(cluster).record().exists();
    if exists && mark.get()?.is_none_or(|origin| origin.file != file) {
        mark.set(Origin { file })?;
    }
    Ok(())
}

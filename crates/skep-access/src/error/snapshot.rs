//! Errors of saving and restoring snapshots.

use std::{
    io,
    path::{Path, PathBuf},
};

use skep_model::ClusterName;

/// The snapshot of a cluster's state before a restore.
pub const BEFORE: &str = "before-restore";

/// Why a cluster was not saved, restored or cloned. Except after `Io`, nothing has changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    #[error("snapshots and clones need the qemu driver, not {driver}")]
    Driver { driver: String },
    #[error("cluster {cluster} has no snapshot {name}{}", there_are(.known))]
    Missing { cluster: ClusterName, name: String, known: Vec<String> },
    #[error(
        "snapshot {name} already exists in cluster {cluster}: choose another name, or remove it"
    )]
    Exists { cluster: ClusterName, name: String },
    #[error("invalid snapshot name `{0}`: use letters, digits and hyphens, and no reserved name")]
    Name(String),
    #[error("cluster {cluster} already exists: choose another name, or remove it")]
    Taken { cluster: ClusterName },
    #[error("cluster {cluster} is running: its current state would be replaced")]
    Runs { cluster: ClusterName },
    #[error("cannot {action} {}", .path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

fn there_are(names: &[String]) -> String {
    match names {
        [] => ", and no other".into(),
        names => format!(": it has {}", names.join(", ")),
    }
}

/// Converts an error with a file of a snapshot, for [`Result::map_err`].
pub fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SnapshotError {
    let path = path.to_owned();
    move |source| SnapshotError::Io { action, path, source }
}

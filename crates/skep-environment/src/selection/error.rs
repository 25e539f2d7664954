//! Why nothing is selected, and what the user should know about a selection.

use std::path::PathBuf;

use skep_cluster::{ClusterError, file::NAME, recovery::unfinished::Removal};
use skep_guest::GuestError;
use skep_model::ClusterName;
use skep_store::StoreError;

/// Why a command has no store, cluster, file or machine.
#[derive(Debug, thiserror::Error)]
pub enum SelectionError {
    /// The store has no default directory.
    #[error("HOME is not set")]
    NoHome,
    /// SSH cannot use the store's path.
    #[error(transparent)]
    Directory(GuestError),
    /// The store's files belong to `owner`, and the process to `user`.
    #[error("the store {} belongs to another user (ID {owner})", root.display())]
    OtherOwner { root: PathBuf, owner: u32, user: u32 },
    /// The store is empty. `machine` is the one that the command names.
    #[error("no cluster exists")]
    NoCluster { machine: Option<String> },
    /// Nothing selects one of the store's clusters.
    #[error("choose a cluster: {}", Vec::from_iter(.0.iter().map(ClusterName::as_str)).join(", "))]
    SeveralClusters(Vec<ClusterName>),
    /// The nearest file may describe any cluster.
    #[error("cannot choose a cluster: {0}")]
    UnreadableFile(String),
    /// The variable and the nearest file disagree before a deletion.
    #[error("SKEP_CLUSTER selects cluster {name}, but {NAME} here describes cluster {here}")]
    VariableConflict { name: ClusterName, here: ClusterName },
    /// The variable and the nearest file disagree before a deletion.
    #[error("SKEP_ENGINE selects {engine}, but {NAME} here describes cluster {here}")]
    EngineConflict { engine: String, here: ClusterName },
    /// The user's default and the file of a parent directory disagree before a deletion.
    #[error("the default is cluster {chosen}, but {} describes cluster {name}", path.display())]
    DefaultConflict { chosen: ClusterName, path: PathBuf, name: ClusterName },
    /// An engine is selected, whose swarm may have other machines than the cluster.
    #[error("this command needs a cluster's machines")]
    NeedsMachines,
    /// Only a cluster that is not selected has the machine.
    #[error(
        "machine {machine} not found in cluster {meant}; use {other}/{machine} for the one in the other cluster"
    )]
    InOtherCluster { machine: String, meant: ClusterName, other: ClusterName },
    /// The command needs a cluster file.
    #[error("{NAME} not found in this directory")]
    NoFile,
    /// The selected cluster exists, and is not from the nearest file.
    #[error("{} describes cluster {of}, but cluster {name} exists already", path.display())]
    OtherClusterExists { path: PathBuf, of: ClusterName, name: ClusterName, is_by_variable: bool },
    /// The store, a file or a cluster is unusable, or protected.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

impl From<StoreError> for SelectionError {
    fn from(error: StoreError) -> Self {
        ClusterError::from(error).into()
    }
}

/// What the user should know about a selection.
#[derive(Debug)]
pub enum Notice {
    /// `SKEP_CLUSTER` selects the cluster of a deletion.
    ClusterByVariable(ClusterName),
    /// `SKEP_ENGINE` selects the engine of a deletion.
    EngineByVariable(String),
    /// The cluster is from `origin`. `file` is the one that is about to be applied to it.
    OtherOrigin { name: ClusterName, origin: PathBuf, file: Option<PathBuf> },
    /// The cluster's removal has begun.
    Removal(ClusterName, Removal),
}

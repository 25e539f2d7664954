//! Where everything lies under the store's root.
//!
//! ```text
//! ROOT/
//!   store.json                     the store's own id
//!   certs/                         the store's CA and the client certificate it issued
//!   os/                            built guest systems, by digest
//!   namesakes/NUMBER/              a store for clusters whose names this one has already
//!   snapshots/CLUSTER/NAME/        clusters as they were: a record, and the cluster's directory
//!   clusters/NAME/
//!     lock                         held by the one command that changes the cluster
//!     locks/NAME                   held by a command that works on one machine of it
//!     locks/.quorum                held by a command that stops, restarts, adds or removes managers
//!     cluster.json                 what was asked for
//!     journal                      what was made (see `journal`)
//!     making/NAME                  there while a `machine create` is at it
//!     unfinished.json              an `up` or a `down` that was begun and has not ended well
//!     DRIVER.json                  what a driver's machines share, if anything
//!     machines/NAME/
//!       id_ed25519, id_ed25519.pub                            how to log in
//!       ssh_host_ed25519_key, ssh_host_ed25519_key.pub        how it proves that it is itself
//!       known_hosts                                           that proof, pinned
//!       DRIVER/                                               what a driver's machine consists of
//!       DRIVER.json                                           or its record, if that is all
//! ```

use std::path::{Path, PathBuf};

use skep_model::{ClusterName, MachineName};

use crate::{StoreError, file::names};

/// Paths under one store's root.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    root: PathBuf,
}

impl Layout {
    /// The layout under `root`, which need not exist yet.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    /// The store's root.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The record with the store's ID.
    pub fn store_record(&self) -> PathBuf {
        self.root.join("store.json")
    }

    /// The default cluster.
    pub fn chosen(&self) -> PathBuf {
        self.root.join("chosen.json")
    }

    /// The usual durations of steps.
    pub fn times(&self) -> PathBuf {
        self.root.join("times.json")
    }

    /// The certificates of the store's own CA.
    pub fn certs(&self) -> PathBuf {
        self.root.join("certs")
    }

    /// The cache of guest systems.
    pub fn os(&self) -> PathBuf {
        self.root.join("os")
    }

    /// A cluster's snapshots, which outlive it.
    pub fn snapshots(&self, cluster: &ClusterName) -> PathBuf {
        self.root.join("snapshots").join(cluster.as_str())
    }

    /// The sorted names of clusters with snapshots.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn snapshot_cluster_names(&self) -> Result<Vec<ClusterName>, StoreError> {
        let found = names(&self.root.join("snapshots"))?;
        Ok(found.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// All clusters.
    pub fn clusters(&self) -> PathBuf {
        self.root.join("clusters")
    }

    /// The sorted names of clusters with a directory. Directories with invalid names are ignored.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn cluster_names(&self) -> Result<Vec<ClusterName>, StoreError> {
        Ok(names(&self.clusters())?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// One cluster.
    pub fn cluster(&self, cluster: &ClusterName) -> ClusterLayout {
        ClusterLayout { directory: self.clusters().join(cluster.as_str()) }
    }
}

/// Paths of one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterLayout {
    directory: PathBuf,
}

impl ClusterLayout {
    /// The layout of a cluster in another directory, for example during its removal.
    pub fn at(directory: impl Into<PathBuf>) -> Self {
        Self { directory: directory.into() }
    }

    /// The cluster's directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The lock of the command that changes the cluster.
    pub fn lock(&self) -> PathBuf {
        self.directory.join("lock")
    }

    /// The lock of a command that applies a cluster file; each of its steps also takes [`ClusterLayout::lock`].
    pub fn plan_lock(&self) -> PathBuf {
        self.directory.join("plan.lock")
    }

    /// The lock of a command that works on one machine. It is beside the machine's directory, so
    /// that it can be held during the directory's removal.
    pub fn machine_lock(&self, machine: &MachineName) -> PathBuf {
        self.directory.join("locks").join(machine.as_str())
    }

    /// The record with the desired state.
    pub fn record(&self) -> PathBuf {
        self.directory.join("cluster.json")
    }

    /// The journal of created resources.
    pub fn journal(&self) -> PathBuf {
        self.directory.join("journal")
    }

    /// The record of an unfinished command for the whole cluster.
    pub fn unfinished(&self) -> PathBuf {
        self.directory.join("unfinished.json")
    }

    /// Marks an individual machine whose creation is not complete.
    pub fn making(&self, machine: &MachineName) -> PathBuf {
        self.directory.join("making").join(machine.as_str())
    }

    /// Console log of a machine that failed to start and was removed.
    pub fn failed_log(&self, machine: &MachineName) -> PathBuf {
        self.directory.join("failed").join(format!("{machine}.log"))
    }

    /// All machines of the cluster.
    pub fn machines(&self) -> PathBuf {
        self.directory.join("machines")
    }

    /// The sorted names of machines with a directory.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn machine_names(&self) -> Result<Vec<MachineName>, StoreError> {
        Ok(names(&self.machines())?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// One machine's directory.
    pub fn machine(&self, machine: &MachineName) -> MachineLayout {
        MachineLayout { directory: self.machines().join(machine.as_str()) }
    }
}

/// Paths of one machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MachineLayout {
    directory: PathBuf,
}

impl MachineLayout {
    /// The machine's directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The record of the CA certificates on the machine.
    pub fn trust(&self) -> PathBuf {
        self.directory.join("trust.json")
    }

    /// The node's availability before it was drained for a restart of its engine.
    pub fn availability(&self) -> PathBuf {
        self.directory.join("availability.json")
    }

    /// The private key for logins.
    pub fn ssh_key(&self) -> PathBuf {
        self.directory.join("id_ed25519")
    }

    /// The private key of the machine's SSH server.
    pub fn host_key(&self) -> PathBuf {
        self.directory.join("ssh_host_ed25519_key")
    }

    /// The pinned host key, in OpenSSH's `known_hosts` format.
    pub fn known_hosts(&self) -> PathBuf {
        self.directory.join("known_hosts")
    }
}

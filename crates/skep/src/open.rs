//! A store, and the context of its operations.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use skep_cluster::{ClusterError, ClusterSpec, Home, hosts::find_store};
use skep_context::Context;
use skep_model::{ClusterName, Events};
use tokio_util::sync::CancellationToken;

use crate::{ClusterHandle, TemporaryCluster, environment};

/// Creates and opens clusters.
///
/// ```no_run
/// use skep::prelude::*;
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Skep::open()?.up("lab", ClusterSpec::with_nodes(3, 2)).await?;
/// for machine in cluster.status().await?.machines {
///     println!("{} is {}", machine.name, machine.state);
/// }
/// # Ok(())
/// # }
/// ```
///
/// Clones share the store and the context.
#[derive(Debug, Clone)]
pub struct Skep {
    home: Home,
    events: Events,
    cancel: CancellationToken,
    timeout: Duration,
}

impl Skep {
    /// Opens the store of the command `skep`, or creates it.
    ///
    /// # Errors
    /// [`ClusterError::Store`]; [`ClusterError::Request`] without a home directory.
    pub fn open() -> Result<Self, ClusterError> {
        let root = environment::path("SKEP_HOME").or_else(environment::store_dir);
        let missing = || ClusterError::Request { reason: "HOME is not set".into() };
        Self::at(root.ok_or_else(missing)?)
    }

    /// Opens the store in a directory, or creates it. Its clusters are independent of those in other stores.
    ///
    /// # Errors
    /// [`ClusterError::Store`].
    pub fn at(directory: impl Into<PathBuf>) -> Result<Self, ClusterError> {
        let directory = directory.into();
        let root = std::path::absolute(&directory).unwrap_or(directory);
        let home =
            environment::open_home(environment::settings(root, "a program with the crate skep"))?;
        let events = Events::none();
        let cancel = CancellationToken::new();
        Ok(Self { home, events, cancel, timeout: Duration::from_secs(10 * 60) })
    }

    /// Sends progress events to `events`.
    #[must_use]
    pub fn with_events(self, events: Events) -> Self {
        Self { events, ..self }
    }

    /// Cancels operations with `cancel`. Dropping their futures works, too.
    #[must_use]
    pub fn with_cancel(self, cancel: CancellationToken) -> Self {
        Self { cancel, ..self }
    }

    /// The time limit for machines and services to become ready; ten minutes by default.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// The store, for functions of [`skep_cluster`].
    pub fn home(&self) -> &Home {
        &self.home
    }

    pub(crate) fn in_store(&self, home: Home) -> Self {
        Self { home, ..self.clone() }
    }

    /// Returns the handle of a cluster in the store that has it.
    fn find(&self, cluster: &str) -> Result<ClusterHandle, ClusterError> {
        let home = find_store(&self.home, ClusterHandle::named(self, cluster)?.name())?;
        ClusterHandle::named(&self.in_store(home), cluster)
    }

    /// The context, for functions of the other crates.
    pub fn context(&self) -> Context<'_> {
        Context::new(&self.events, &self.cancel).within(self.timeout)
    }

    /// Creates a cluster, changes an existing one to what `spec` says, or completes an interrupted call.
    ///
    /// # Errors
    /// As [`skep_cluster::execute::up`].
    pub async fn up(
        &self,
        cluster: &str,
        spec: impl Into<ClusterSpec>,
    ) -> Result<ClusterHandle, ClusterError> {
        let cluster = self.find(cluster)?;
        cluster.up(spec).await?;
        Ok(cluster)
    }

    /// An existing cluster.
    ///
    /// # Errors
    /// [`ClusterError::NoCluster`], [`ClusterError::Store`]; [`ClusterError::Guarded`] if the clusters of several projects
    /// have that name.
    pub fn cluster(&self, cluster: &str) -> Result<ClusterHandle, ClusterError> {
        let cluster = self.find(cluster)?;
        cluster.open().map(|_| cluster)
    }

    /// The names of all clusters in the store. A name that the clusters of several projects have is listed once.
    ///
    /// # Errors
    /// [`ClusterError::Store`].
    pub fn clusters(&self) -> Result<Vec<ClusterName>, ClusterError> {
        let mut names = BTreeSet::new();
        for store in self.home.list_stores()? {
            names.extend(store.clusters()?);
        }
        Ok(Vec::from_iter(names))
    }

    /// Creates a cluster with a unique name, which is removed when the result is dropped: for tests.
    ///
    /// # Errors
    /// As [`Skep::up`]. The cluster is removed then.
    pub async fn temporary(
        &self,
        spec: impl Into<ClusterSpec>,
    ) -> Result<TemporaryCluster, ClusterError> {
        let cluster = TemporaryCluster::unnamed(self)?;
        cluster.up(spec).await?;
        Ok(cluster)
    }

    /// Creates a cluster with a unique name, passes it to `work`, and removes it: also if `work` fails or panics, or if
    /// this future is dropped.
    ///
    /// # Errors
    /// Those of `work`; else as [`Skep::up`] and [`ClusterHandle::down`].
    pub async fn with_cluster<T, E: From<ClusterError>>(
        &self,
        spec: impl Into<ClusterSpec>,
        work: impl AsyncFnOnce(ClusterHandle) -> Result<T, E>,
    ) -> Result<T, E> {
        let cluster = self.temporary(spec).await?;
        let done = work(ClusterHandle::clone(&cluster)).await;
        let removed = cluster.remove().await;
        let done = done?;
        removed?;
        Ok(done)
    }
}

#[cfg(test)]
mod tests {
    use skep_cluster::{ClusterRecord, spec::Conflict};
    use skep_machine::DriverKind;

    use super::*;

    #[tokio::test]
    async fn a_cluster_that_cannot_be_created_leaves_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let skep = Skep::at(directory.path()).unwrap();
        let error = skep.temporary(ClusterSpec::with_nodes(0, 1)).await.unwrap_err();
        assert!(matches!(error, ClusterError::Conflict(Conflict::NoManager)), "{error}");
        assert_eq!(skep.clusters().unwrap(), []);
        let error = skep.cluster("lab").unwrap_err();
        assert!(matches!(error, ClusterError::NoCluster { .. }), "{error}");
        let error = skep.cluster("no name").unwrap_err();
        assert!(error.to_string().contains("no-name"), "{error}");
    }

    #[test]
    fn the_clusters_of_inner_stores_are_listed() {
        let directory = tempfile::tempdir().unwrap();
        let skep = Skep::at(directory.path()).unwrap();
        let [lab, prod]: [ClusterName; 2] = ["lab", "prod"].map(|name| name.parse().unwrap());
        let add = |home: &Home, name: &ClusterName| {
            ClusterRecord::new(name.clone(), DriverKind::Ssh).save(home).unwrap();
        };
        add(skep.home(), &prod);
        let inner = skep.home().open_vacant_store(&prod).unwrap();
        add(&inner, &prod);
        add(&inner, &lab);
        assert_eq!(skep.clusters().unwrap(), [lab, prod]);
    }
}

//! Applies a cluster file.

use std::path::Path;

use skep_cluster::{
    ClusterError,
    change::{Consent, FileOptions, apply_file},
    file::{ClusterFile, UserEnvironment},
    hosts::select_store,
};

use crate::{ClusterHandle, Skep, environment};

impl Skep {
    /// Creates or changes a cluster as a `skep.toml` describes it. Variables in its Compose files come from the
    /// environment.
    ///
    /// The call names the cluster and confirms the change: machines and stacks that the file no longer lists are removed.
    /// [`submit_file`](Self::submit_file) can ask first.
    ///
    /// # Errors
    /// As [`ClusterFile::read`], [`ClusterFile::to_spec`] and [`Skep::up`].
    pub async fn apply_file(
        &self,
        cluster: &str,
        path: impl AsRef<Path>,
    ) -> Result<ClusterHandle, ClusterError> {
        self.submit_file(cluster, path, Consent::given()).await
    }

    /// As [`apply_file`](Self::apply_file), as far as the user's consent allows.
    ///
    /// # Errors
    /// As [`apply_file`](Self::apply_file), [`select_store`] and [`Change::submit`](skep_cluster::change::Change::submit).
    pub async fn submit_file(
        &self,
        cluster: &str,
        path: impl AsRef<Path>,
        consent: Consent,
    ) -> Result<ClusterHandle, ClusterError> {
        let file = ClusterFile::read(path.as_ref())?;
        let name = ClusterHandle::named(self, cluster)?.name().clone();
        let variables = environment::variables();
        let home_directory = environment::path("HOME");
        let user =
            UserEnvironment { variables: &variables, home_directory: home_directory.as_deref() };
        let home = Box::pin(select_store(self.home(), &name, &file, user, self.context())).await?;
        Box::pin(
            apply_file(&home, &name, &file, user, FileOptions::default(), self.context())
                .submit(consent),
        )
        .await?;
        ClusterHandle::named(&self.in_store(home), cluster)
    }
}

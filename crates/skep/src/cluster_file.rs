//! Applies a cluster file.

use std::path::Path;

use skep_cluster::{
    ClusterError,
    file::{ClusterFile, UserEnvironment},
    recovery::rebuild::rebuild,
};

use crate::{ClusterHandle, Skep, environment};

impl Skep {
    /// Creates or changes a cluster as a `skep.toml` describes it. Variables in its Compose files come from the
    /// environment.
    ///
    /// Machines and stacks that the file no longer lists are removed without a confirmation. To see the plan first,
    /// pass the result of [`ClusterFile::to_spec`] to [`ClusterHandle::plan`].
    ///
    /// # Errors
    /// As [`ClusterFile::read`], [`ClusterFile::to_spec`] and [`Skep::up`].
    pub async fn apply_file(
        &self,
        cluster: &str,
        path: impl AsRef<Path>,
    ) -> Result<ClusterHandle, ClusterError> {
        let file = ClusterFile::read(path.as_ref())?;
        let cluster = ClusterHandle::named(self, cluster)?;
        // A rebuilt record may have machines that a file without nodes keeps.
        rebuild(self.home(), cluster.name(), self.context()).await?;
        let variables = environment::variables();
        let home_directory = environment::path("HOME");
        let user =
            UserEnvironment { variables: &variables, home_directory: home_directory.as_deref() };
        let spec = file.to_spec(self.home(), cluster.name(), user, self.context()).await?;
        cluster.up(spec).await?;
        Ok(cluster)
    }
}

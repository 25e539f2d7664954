//! What a cluster file says of its project.

use skep_access::{Cluster, ClusterError};
use skep_deploy::ownership::{Checkout, Ownership, Source};
use tokio_util::sync::CancellationToken;

use super::ClusterFile;
use crate::origin::locate;

impl ClusterFile {
    /// Returns the value of `project`.
    pub fn project(&self) -> Option<&str> {
        self.document.project.as_deref().filter(|project| !project.is_empty())
    }

    /// Returns its identity and its commit, without what only its Compose files tell.
    #[doc(hidden)]
    pub async fn read_checkout(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Checkout, ClusterError> {
        let source = Source {
            project: self.project().map(str::to_owned),
            file: self.path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            protects: self.protects() == Some(true),
            configures_proxy: self.document.proxy.is_some(),
            ..Source::default()
        };
        Ok(Checkout::read(locate(&self.path)?, source, cancel).await)
    }

    /// Returns whose the stacks of a cluster are.
    #[doc(hidden)]
    pub async fn find_ownership(
        &self,
        cluster: &Cluster,
        checkout: &Checkout,
        cancel: &CancellationToken,
    ) -> Result<Ownership, ClusterError> {
        let wanted = Vec::from_iter(self.document.stack.keys().cloned());
        Box::pin(Ownership::find(cluster, checkout, &wanted, cancel)).await
    }
}

//! Follows the files of stacks: copies them into running tasks, or tells the caller to deploy again.
//! [`skep_deploy::watch`] describes which files count.

use std::path::PathBuf;

use skep_access::{Cluster, ClusterError};
use skep_context::Context;
use skep_deploy::{deployment::Deployment, rollout::DeployPhase, watch::FileWatcher};

use crate::{
    executor::{Executor, Pending},
    operation::Phase,
};

/// Watches files. It also collects changes while nothing waits for them.
#[derive(Debug)]
pub struct Watcher(FileWatcher);

impl Watcher {
    /// As [`FileWatcher::new`].
    ///
    /// # Errors
    /// [`ClusterError::Local`].
    pub fn new() -> Result<Self, ClusterError> {
        FileWatcher::new().map(Self)
    }

    /// Watches the files of stacks, and further `files` that need a deployment. Call it before each deployment.
    ///
    /// # Errors
    /// As [`FileWatcher::follow`].
    pub fn follow(
        &mut self,
        deployments: &[Deployment],
        files: &[PathBuf],
    ) -> Result<(), ClusterError> {
        self.0.follow(deployments, files)
    }

    /// Copies changed files and restarts services, until a change needs a deployment. Returns that file, or `None` on
    /// cancellation. Errors are warnings.
    pub async fn wait_for_deployment(
        &mut self,
        cluster: Option<&Cluster>,
        context: Context<'_>,
    ) -> Option<PathBuf> {
        let run = |phases: Vec<DeployPhase>| -> Pending<'_, ()> {
            Box::pin(async move {
                let executor = Executor::without_cluster(context);
                executor.run(&[Phase::of_deployment(phases)], &|_, _| {}).await
            })
        };
        self.0.wait_for_deployment(cluster, &run, context).await
    }
}

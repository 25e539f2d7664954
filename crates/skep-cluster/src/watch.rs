//! Follows the files of stacks: copies them into running tasks, or tells the caller to deploy again.
//! [`skep_deploy::watch`] describes which files count.

use std::{path::PathBuf, sync::Arc};

use futures_util::future::try_join_all;
use skep_access::{Cluster, ClusterError, store::locks};
use skep_context::Context;
use skep_deploy::{
    deployment::Deployment,
    rollout::{DeployPhase, Rollout, RolloutObserver},
    watch::FileWatcher,
};
use skep_service::stack::StackService;
use skep_spec::ClusterSpec;
use tokio::sync::Mutex;

use crate::{
    executor::{Executor, Pending},
    operation::{Operation, Phase},
    planner::phases::describe_deployment,
};

/// Watches files. It also collects changes while nothing waits for them.
#[derive(Debug)]
pub struct Watcher {
    files: FileWatcher,
    /// Excludes pruning during a restart, whose image no service needs until its last phase.
    images: Arc<Mutex<()>>,
}

/// Stacks that are applied, and whose new tasks may not run yet.
#[derive(Debug)]
#[must_use]
pub struct AppliedStacks {
    rollouts: Vec<Arc<Rollout>>,
    images: Arc<Mutex<()>>,
}

impl AppliedStacks {
    /// Waits until the services run, and prunes. It may be dropped for the next deployment, which then does both.
    ///
    /// # Errors
    /// As [`Rollout::wait`] and [`Rollout::prune`].
    pub async fn settle(self, context: Context<'_>) -> Result<(), ClusterError> {
        let images = &self.images;
        let each = self.rollouts.into_iter().map(|rollout| async move {
            run_phases(vec![DeployPhase::Wait(rollout.clone())], context).await?;
            let _images = images.lock().await;
            run_phases(vec![DeployPhase::Prune(rollout)], context).await
        });
        try_join_all(each).await.map(drop)
    }
}

async fn run_phases(phases: Vec<DeployPhase>, context: Context<'_>) -> Result<(), ClusterError> {
    Executor::without_cluster(context).run(&[Phase::of_deployment(phases)], &|_, _| {}).await
}

impl Watcher {
    /// As [`FileWatcher::new`].
    ///
    /// # Errors
    /// [`ClusterError::Local`].
    pub fn new() -> Result<Self, ClusterError> {
        Ok(Self { files: FileWatcher::new()?, images: Arc::default() })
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
        self.files.follow(deployments, files)
    }

    /// Applies the stacks of `spec` to a cluster that [`up`](crate::execute::up) has completed, without a look at its
    /// machines. Builds only what has changed, [starts new tasks first](StackService::update_quickly), and does not wait
    /// for them.
    ///
    /// # Errors
    /// As [`apply`](crate::execute::apply).
    pub async fn apply_stacks(
        &self,
        cluster: &Cluster,
        spec: &ClusterSpec,
        on_rollout: RolloutObserver<'_>,
        context: Context<'_>,
    ) -> Result<AppliedStacks, ClusterError> {
        let _lock = locks::plan(cluster.home(), &cluster.record().name)?;
        let executor = Executor::of_cluster(cluster, context).with_rollouts(on_rollout);
        for project in spec.stacks.iter().flatten() {
            let mut deployment = Box::new(describe_deployment(project, spec, cluster.record()));
            deployment.project.services.iter_mut().for_each(StackService::update_quickly);
            self.files.keep_synced_images(&mut deployment.project);
            let deploy = Operation::DeployStack { deployment, changes: Vec::new() };
            executor.run(&[deploy.into()], &|_, _| {}).await?;
        }
        Ok(AppliedStacks { rollouts: executor.take_outputs(), images: self.images.clone() })
    }

    /// Copies changed files and restarts services, until a change needs a deployment. Returns that file, or `None` on
    /// cancellation. Errors are warnings.
    pub async fn wait_for_deployment(
        &mut self,
        cluster: Option<&Cluster>,
        context: Context<'_>,
    ) -> Option<PathBuf> {
        let images = &self.images;
        let run = |phases: Vec<DeployPhase>| -> Pending<'_, ()> {
            Box::pin(async move {
                let _images = images.lock().await;
                run_phases(phases, context).await
            })
        };
        self.files.wait_for_deployment(cluster, &run, context).await
    }
}

//! Follows the files of stacks: copies them into running tasks, or tells the caller to deploy again.
//! [`skep_deploy::watch`] describes which files count.

mod outline;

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

#[doc(hidden)]
pub use self::outline::{Outline, open_if_deployable};
use crate::{
    change::{Change, Consent},
    executor::{Executor, Pending},
    observe::ownership::{find_ownership, keep_others},
    operation::{Operation, Order, Phase},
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
    cluster: Cluster,
    rollouts: Vec<Arc<Rollout>>,
    images: Arc<Mutex<()>>,
}

impl AppliedStacks {
    /// Waits until the services run, and prunes. It may be dropped for the next deployment, which then does both.
    ///
    /// # Errors
    /// As [`Rollout::wait`] and [`Rollout::prune`].
    pub async fn settle(self, context: Context<'_>) -> Result<(), ClusterError> {
        let cluster = &self.cluster;
        let images = &self.images;
        let each = self.rollouts.into_iter().map(|rollout| async move {
            let wait = Phase::of_deployment([DeployPhase::Wait(rollout.clone())]);
            Executor::without_cluster(context).run(&[wait], &|_, _| {}).await?;
            let _images = images.lock().await;
            run_phases(Some(cluster), vec![DeployPhase::Prune(rollout)], context).await
        });
        try_join_all(each).await.map(drop)
    }
}

/// Runs phases whose deployment has passed the guards, under the lock of a shared cluster.
async fn run_phases(
    cluster: Option<&Cluster>,
    phases: Vec<DeployPhase>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let executor = match cluster {
        Some(cluster) => Executor::of_cluster(cluster, context),
        None => Executor::without_cluster(context),
    };
    Change::of_phase(executor, Phase::of_deployment(phases)).execute().await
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
        self.submit_stacks(cluster, spec, Consent::given(), on_rollout, context).await
    }

    /// As [`apply_stacks`](Self::apply_stacks), as far as the user's consent allows.
    ///
    /// # Errors
    /// As [`Change::submit`].
    pub async fn submit_stacks(
        &self,
        cluster: &Cluster,
        spec: &ClusterSpec,
        consent: Consent,
        on_rollout: RolloutObserver<'_>,
        context: Context<'_>,
    ) -> Result<AppliedStacks, ClusterError> {
        let _lock = locks::plan(cluster.home(), &cluster.record().name)?;
        let mut spec = spec.clone();
        // The nodes of other projects are not leaving.
        let ownership = find_ownership(cluster, &spec, context.cancel).await?;
        keep_others(&mut spec, cluster, &ownership);
        let deploy = |project| {
            let mut deployment = Box::new(describe_deployment(project, &spec, cluster.record()));
            deployment.project.services.iter_mut().for_each(StackService::update_quickly);
            deployment.options.is_draft = true;
            self.files.keep_synced_images(&mut deployment.project);
            Operation::DeployStack { deployment, changes: Vec::new() }
        };
        let phase = Phase::new(Order::Sequence, spec.stacks.iter().flatten().map(deploy));
        let executor = Executor::of_cluster(cluster, context).with_rollouts(on_rollout);
        let rollouts = Change::of_phase(executor, phase).with_all_results().submit(consent).await?;
        Ok(AppliedStacks { cluster: cluster.clone(), rollouts, images: self.images.clone() })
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
                run_phases(cluster, phases, context).await
            })
        };
        self.files.wait_for_deployment(cluster, &run, context).await
    }
}

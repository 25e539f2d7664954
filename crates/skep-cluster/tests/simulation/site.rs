//! A cluster with one worker, to which tests deploy stacks.

use std::{collections::BTreeSet, time::Duration};

use skep_cluster::{
    Cluster, ClusterError, ClusterSpec,
    change::{self, RollbackWait, SwarmServices},
    connect::nodes::SwarmAccess,
    deployment::Deployment,
};
use skep_swarm::fake::RunningTask;
use tokio_util::sync::CancellationToken;

use crate::{history::Command, planned::Runner, player::Player};

/// Enough seconds for a swarm to replace all tasks.
const SETTLING_TIME: u32 = 30;

pub(crate) struct Site {
    pub(crate) player: Player,
    pub(crate) cluster: Cluster,
    pub(crate) cancel: CancellationToken,
}

impl Site {
    pub(crate) async fn create(managers: usize, is_loud: bool) -> Self {
        let player = Player::new(is_loud);
        let cancel = CancellationToken::new();
        let up = Command::Up { managers, workers: 1 };
        Box::pin(player.run_command(&up, true, &cancel)).await.unwrap();
        Self { cluster: player.open_cluster().unwrap(), player, cancel }
    }

    /// Runs `stack deploy`.
    pub(crate) async fn run_deployment(&self, deployment: &Deployment) -> Result<(), ClusterError> {
        let access = SwarmAccess::of_cluster(&self.cluster, &self.cancel).await?;
        let home = self.cluster.home();
        let context = self.player.context(&self.cancel);
        let change =
            change::deploy_stack(deployment, &access, home.engine(), home.now(), &|_| {}, context);
        Box::pin(change.execute()).await
    }

    /// Returns the desired state of a file that has these stacks.
    pub(crate) fn describe_file(&self, stacks: &[Deployment]) -> ClusterSpec {
        let mut spec = self.player.spec([("manager", 1), ("worker", 1)]);
        spec.stacks = Some(stacks.iter().map(|one| one.project.clone()).collect());
        spec.deployments = stacks.into();
        spec
    }

    /// Runs `up` with a file that has these stacks.
    pub(crate) async fn apply_file(&self, stacks: &[Deployment]) -> Result<(), ClusterError> {
        let spec = self.describe_file(stacks);
        let context = self.player.context(&self.cancel);
        Box::pin(Runner { player: &self.player, context, is_undisturbed: false }.apply(&spec)).await
    }

    /// Rolls the stack `shop` back.
    pub(crate) async fn roll_back(&self, to: Option<u32>) -> Result<(), ClusterError> {
        let access = SwarmAccess::of_cluster(&self.cluster, &self.cancel).await?;
        let services = SwarmServices::new(access.services(), Some(self.cluster.clone()));
        let context = self.player.context(&self.cancel);
        let change = services.restore_stack("shop", to, RollbackWait::Quietly, &|_| {}, context);
        Box::pin(change.execute()).await
    }

    /// Returns the tasks that run once the swarm has settled, in simulated time.
    pub(crate) async fn settle(&self) -> Vec<RunningTask> {
        let world = &self.player.bench.world;
        for _ in 0..SETTLING_TIME {
            world.follow_tasks();
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        world.follow_tasks()
    }

    /// Returns the commands of those tasks.
    pub(crate) async fn list_running(&self) -> BTreeSet<String> {
        let tasks = self.settle().await;
        self.player.check_data().unwrap();
        let path = "/Spec/TaskTemplate/ContainerSpec/Args/0";
        tasks
            .iter()
            .map(|task| task.service.pointer(path).unwrap().as_str().unwrap().into())
            .collect()
    }
}

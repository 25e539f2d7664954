//! Returns a stack to its last good revision after its deployment has failed.

use std::time::Duration;

use skep_access::{ClusterError, error::with_causes};
use skep_context::scaled;
use skep_deploy::{revisions::Outcome, rollout::Rollout};
use skep_service::converge::Shortfall;

use super::Run;

/// The shortest time limit for the old version. A short `--timeout` is meant for the new one.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(120);

impl Run<'_> {
    /// Records the outcome of a rollout whose wait has ended, and undoes the rollout if one of its services is `broken`.
    pub(super) async fn conclude_rollout(&self, rollout: &Rollout, broken: &[Shortfall]) {
        match broken.iter().any(|short| rollout.fails_with(&short.service)) {
            true => self.abandon_rollout(rollout).await,
            false => rollout.end_revision(Outcome::Good, self.executor.context).await,
        }
    }

    /// Rolls a failed rollout back, if its options say so. The rollout keeps the result, because the command reports the
    /// original failure.
    pub(super) async fn abandon_rollout(&self, rollout: &Rollout) {
        let result = Box::pin(self.take_way_back(rollout)).await;
        if rollout.can_roll_back() {
            rollout.note_rollback(result.map_err(|error| with_causes(&error)));
        }
        rollout.end_revision(Outcome::Failed, self.executor.context).await;
    }

    async fn take_way_back(&self, failed: &Rollout) -> Result<(), ClusterError> {
        let context = self.executor.context;
        let Some(mut deployment) = failed.plan_way_back(context.cancel).await? else {
            return Ok(());
        };
        let stack = &failed.plan().stack;
        context
            .events
            .warn("", format!("the deployment of stack {stack} has failed; rolling back"));
        // `protect` keeps the services that the deployment has added, but does not keep the site down.
        deployment.options.prunes = !self.executor.refuses_deletions(failed.is_protected());
        deployment.options.timeout = Some(context.timeout.max(scaled(ROLLBACK_TIMEOUT)));
        let rollout = self.prepare_rollout(&deployment).await?;
        self.apply_rollout(&rollout).await?;
        match self.settle_rollouts(&[rollout]).await?.pop() {
            Some(short) => Err(ClusterError::NotConverged(short.into())),
            None => Ok(()),
        }
    }
}

//! Completes the deployments of stacks that are applied.
//!
//! ```text
//! each stack by itself:   wait ──► request the host names ──► after a failure: roll back, wait, request
//! then all together:      update the routes ──► prune ──► record the outcomes
//! ```
//!
//! Only a cancellation ends this early. A fault of one stack does not prevent the rollback of another, and only the
//! proxy's stack can delay it.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use skep_access::{ClusterError, error::with_causes};
use skep_context::scaled;
use skep_deploy::{revisions::Outcome, rollout::Rollout};
use skep_model::Events;
use skep_service::{
    api::Id,
    converge::Shortfall,
    routes::{PROXY_STACK, is_entrance},
};
use tokio::sync::Mutex;

use super::{Run, services::settle_others};
use crate::operation::Operation;

/// The shortest time limit for the old version. A short `--timeout` only applies to the new one.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(120);

/// The results of the wait and of the requests of one rollout.
type TestResults = Vec<Result<(), ClusterError>>;

/// The failures of the steps that have run so far.
#[derive(Debug, Default)]
struct Faults {
    broken: Vec<Shortfall>,
    errors: Vec<ClusterError>,
    is_proxy_down: bool,
}

impl Faults {
    /// Adds the failures among `results`. Only a cancellation is returned.
    fn collect(
        &mut self,
        results: impl IntoIterator<Item = Result<(), ClusterError>>,
    ) -> Result<(), ClusterError> {
        for error in results.into_iter().filter_map(Result::err) {
            match error {
                error if error.is_cancelled() => return Err(error),
                ClusterError::SeveralNotConverged(short) => {
                    self.is_proxy_down |= short.iter().any(|one| is_entrance(&one.service));
                    self.broken.extend(short);
                }
                error if self.errors.iter().any(|one| one.to_string() == error.to_string()) => {}
                error => self.errors.push(error),
            }
        }
        Ok(())
    }

    /// Returns the broken services as an error, or else the first other error. The remaining errors become warnings.
    fn into_result(self, events: &Events) -> Result<(), ClusterError> {
        let mut errors = self.errors.into_iter();
        let first = match <[_; 1]>::try_from(self.broken) {
            Ok([short]) => Some(ClusterError::NotConverged(Box::new(short))),
            Err(broken) if broken.is_empty() => errors.next(),
            Err(broken) => Some(ClusterError::SeveralNotConverged(broken)),
        };
        errors.for_each(|error| events.warn("", with_causes(&error)));
        first.map_or(Ok(()), Err)
    }
}

impl Run<'_> {
    /// Completes the deployed stacks, or rolls them back. If one does not converge, or with `is_last`, also waits for the
    /// other services of `stacks` and for those that were `healthy`, so that the error names all that do not.
    pub(super) async fn await_services(
        &self,
        stacks: &[String],
        healthy: &[Id],
        is_last: bool,
    ) -> Result<(), ClusterError> {
        let context = self.executor.context;
        let rollouts = self.executor.take_outputs::<Arc<Rollout>>();
        let mut faults = self.settle_rollouts(&rollouts).await?;
        let has_others = !stacks.is_empty() || !healthy.is_empty();
        if has_others && (is_last || !faults.broken.is_empty()) {
            let cluster = self.executor.open_cluster()?;
            match settle_others(&cluster, stacks, healthy, &faults.broken, context).await {
                Ok(others) => faults.broken.extend(others),
                Err(error) => faults.collect([Err(error)])?,
            }
        }
        faults.into_result(context.events)
    }

    async fn settle_rollouts(&self, rollouts: &[Arc<Rollout>]) -> Result<Faults, ClusterError> {
        let mut faults = self.test_rollouts(rollouts).await?;
        let is_routed = !faults.is_proxy_down && self.route_rollouts(rollouts, &mut faults).await?;
        let working = rollouts.iter().map(Rollout::latest).filter(|one| one.has_converged());
        let prunes = working.map(|one| self.run_nested(Operation::PruneStack(one).into()));
        faults.collect(join_all(Vec::from_iter(prunes)).await)?;
        for rollout in rollouts {
            let outcome = match rollout.has_failed() {
                true => Outcome::Failed,
                false if is_routed => Outcome::Good,
                false => continue,
            };
            rollout.end_revision(outcome, self.executor.context).await;
        }
        Ok(faults)
    }

    /// Returns whether the proxy has accepted the final routes.
    async fn route_rollouts(
        &self,
        rollouts: &[Arc<Rollout>],
        faults: &mut Faults,
    ) -> Result<bool, ClusterError> {
        let updated = self.update_routes(Rollout::plan_final_routes(rollouts)).await;
        if updated.is_ok() {
            return Ok(true);
        }
        faults.collect([updated])?;
        // The proxy may have rejected the file's settings. The update of a rollback keeps the running ones.
        for rollout in rollouts.iter().filter(|one| one.has_failed()) {
            let rollback = rollout.latest();
            if rollback.has_converged() && !faults.is_proxy_down {
                let updated = self.update_routes(Rollout::plan_final_routes(&[rollback])).await;
                rollout.note_rollback(updated.map_err(|error| with_causes(&error)));
            }
        }
        Ok(false)
    }

    /// Tests the proxy's stack, and then the other stacks at once, because they may need each other.
    async fn test_rollouts(&self, rollouts: &[Arc<Rollout>]) -> Result<Faults, ClusterError> {
        let mut faults = Faults::default();
        let turn = Mutex::new(());
        let is_proxy = |one: &&Arc<Rollout>| one.plan().stack == PROXY_STACK;
        if let Some(proxy) = rollouts.iter().find(is_proxy) {
            faults.collect(Box::pin(self.test_or_undo(proxy, false, &turn)).await)?;
            faults.is_proxy_down &= !proxy.latest().has_converged();
        }
        if !faults.is_proxy_down {
            let update = rollouts.iter().find_map(|one| one.plan_check_server());
            faults.collect([self.update_routes(update).await])?;
        }
        // Without a proxy, every request fails, and would undo a version that may work.
        let can_request = !faults.is_proxy_down;
        let others = rollouts.iter().filter(|one| !is_proxy(one));
        let each = Vec::from_iter(others.map(|one| self.test_or_undo(one, can_request, &turn)));
        faults.collect(join_all(each).await.into_iter().flatten())?;
        // A stack that has given a host name to a failed one must keep serving it.
        let failed = Vec::from_iter(rollouts.iter().filter(|one| one.has_failed()));
        for rollout in rollouts.iter().filter(|one| !one.has_failed()) {
            if failed.iter().any(|other| rollout.gives_route_to(other)) {
                rollout.abort();
                faults.collect(Box::pin(self.test_or_undo(rollout, can_request, &turn)).await)?;
            }
        }
        Ok(faults)
    }

    /// Tests a rollout, and rolls it back if it has failed and its options say so. The rollout keeps the result of the
    /// rollback, because the command reports the original failure. Only the rollback that has the `turn` changes the swarm.
    async fn test_or_undo(
        &self,
        rollout: &Arc<Rollout>,
        can_request: bool,
        turn: &Mutex<()>,
    ) -> TestResults {
        let results = self.test_rollout(rollout, can_request).await;
        if !rollout.has_failed() {
            return results;
        }
        let turn = turn.lock().await;
        let applied = Box::pin(self.apply_rollback(rollout)).await;
        drop(turn);
        let undone = match applied {
            Ok(Some(rollback)) => {
                self.test_rollout(&rollback, can_request).await.into_iter().collect()
            }
            other => other.map(drop),
        };
        if rollout.can_roll_back() {
            rollout.note_rollback(undone.map_err(|error| with_causes(&error)));
        }
        results
    }

    async fn test_rollout(&self, rollout: &Arc<Rollout>, can_request: bool) -> TestResults {
        let mut results = Vec::new();
        if !rollout.has_failed() {
            results.push(self.run_nested(Operation::AwaitStack(rollout.clone()).into()).await);
        }
        if can_request {
            results.push(rollout.await_routes(self.executor.context).await);
        }
        results
    }

    /// Returns `None` if the rollout is not undone automatically.
    async fn apply_rollback(&self, failed: &Rollout) -> Result<Option<Arc<Rollout>>, ClusterError> {
        let context = self.executor.context;
        let Some(mut deployment) = failed.plan_way_back(context).await? else {
            return Ok(None);
        };
        let stack = &failed.plan().stack;
        context
            .events
            .warn("", format!("the deployment of stack {stack} has failed; rolling back"));
        // `protect` keeps the services that the deployment has added, but does not keep the site down.
        deployment.options.prunes = !self.executor.refuses_deletions(failed.is_protected());
        deployment.options.timeout = Some(context.timeout.max(scaled(ROLLBACK_TIMEOUT)));
        let rollback = self.prepare_rollout(&deployment).await?;
        self.apply_rollout(&rollback).await?;
        failed.replace_with(rollback.clone());
        Ok(Some(rollback))
    }
}

//! Runs the phases of deployments.

use std::sync::Arc;

use futures_util::future::join_all;
use skep_access::{ClusterError, connect::nodes::SwarmAccess, store::edit::update_record};
use skep_deploy::{
    deployment::Deployment,
    overlay::check_overlay,
    proxy::RouteUpdate,
    rollout::{DeployPhase, Rollout},
};
use skep_service::{api::Id, converge::Shortfall, routes::PROXY_SERVICE, stack::Stacks};

use super::{Executor, Observer, Review, Run, locks::HeldLocks, services::settle_others};
use crate::operation::{Operation, Order, Phase};

impl Executor<'_> {
    /// Runs the phases that precede any change of a service.
    pub(crate) async fn prepare_stack(
        &self,
        deployment: &Deployment,
        stacks: &Stacks,
        access: &SwarmAccess,
        observer: Observer<'_>,
    ) -> Result<Arc<Rollout>, ClusterError> {
        let host = &self.host()?.engine;
        let observe = || Rollout::observe(deployment, stacks, access, host, &[], self.context);
        let mut rollout = observe().await?;
        if let Some(builds) = rollout.needs().builds.clone() {
            let build = Phase::of_deployment([DeployPhase::Build(builds.into())]);
            self.run_holding(&[build], HeldLocks::default(), observer).await?;
            rollout = observe().await?;
        }
        if let Some(builds) = &rollout.needs().builds {
            let output =
                vec!["the builder has succeeded, but its engine does not have the image".into()];
            return Err(ClusterError::Build { service: builds.services().join(", "), output });
        }
        rollout.check_answers()?;
        // Only now is it certain what the stack loses: the plan may have lacked a manager, or a build.
        self.pass_guards(&Review::of_rollout(deployment, &rollout)).await?;
        let has_safeguards = deployment.options.has_safeguards;
        Box::pin(check_overlay(access, rollout.plan(), has_safeguards, self.context)).await?;
        let preparations = Phase::new(Order::Sequence, Operation::of_preparations(rollout.needs()));
        self.run_holding(&[preparations], HeldLocks::default(), observer).await?;
        Ok(rollout)
    }

    /// Returns what [`Run::deploy_stack`] would apply, or its refusal.
    pub(super) async fn preview_stack(
        &self,
        deployment: &Deployment,
    ) -> Result<Arc<Rollout>, ClusterError> {
        let access = self.reach_nodes().await?;
        let stacks = deployment.connect(&access);
        let host = &self.host()?.engine;
        let rollout =
            Rollout::observe(deployment, &stacks, &access, host, &[], self.context).await?;
        rollout.check_answers()?;
        rollout.needs().risks.iter().for_each(|risk| self.warn_once().warn("", risk.as_str()));
        rollout.announce(self.on_rollout, self.context.events);
        Ok(rollout)
    }
}

impl Run<'_> {
    /// Applies a stack. [`await_services`](Self::await_services) continues with the result.
    pub(super) async fn deploy_stack(
        &self,
        deployment: &Deployment,
    ) -> Result<Arc<Rollout>, ClusterError> {
        let error = match self.prepare_rollout(deployment).await {
            Ok(rollout) => match self.apply_rollout(&rollout).await {
                Ok(()) => return Ok(rollout),
                Err(error) if error.is_cancelled() => return Err(error),
                Err(error) => {
                    self.abandon_rollout(&rollout).await;
                    error
                }
            },
            Err(error) => error,
        };
        // The file's earlier stacks have changed already, and may need their own rollback.
        if deployment.options.rolls_back
            && !deployment.options.is_draft
            && !error.is_cancelled()
            && let Err(other) = Box::pin(self.await_services(&[], &[], false)).await
        {
            self.executor.context.events.warn("", other.to_string());
        }
        Err(error)
    }

    pub(super) async fn prepare_rollout(
        &self,
        deployment: &Deployment,
    ) -> Result<Arc<Rollout>, ClusterError> {
        let executor = self.executor;
        let access = executor.reach_nodes().await?;
        let stacks = deployment.connect(&access);
        let rollout = executor.prepare_stack(deployment, &stacks, &access, self.observer).await?;
        if deployment.outlook.is_owned {
            // Recorded first, so that an interrupted run leaves no stack that belongs to no file.
            let (home, name) = executor.place()?;
            let stack = &deployment.project.stack;
            update_record(home, name, executor.context, |record| {
                record.stacks.extend((!record.stacks.contains(stack)).then(|| stack.clone()));
            })
            .await?;
        }
        rollout.announce(executor.on_rollout, executor.context.events);
        Ok(rollout)
    }

    pub(super) async fn apply_rollout(&self, rollout: &Arc<Rollout>) -> Result<(), ClusterError> {
        match self.update_routes(rollout.plan_routes_before()).await {
            // A broken proxy must not prevent a rollback.
            Err(error) if rollout.restores().is_some() && !error.is_cancelled() => {
                self.executor.context.events.warn("", error.to_string());
            }
            updated => updated?,
        }
        self.run_nested(Phase::of_deployment([DeployPhase::Apply(rollout.clone())])).await
    }

    async fn update_routes(&self, update: Option<RouteUpdate>) -> Result<(), ClusterError> {
        let Some(update) = update else { return Ok(()) };
        self.run_nested(Operation::UpdateRoutes(update.into()).into()).await
    }

    /// Waits for applied stacks, prunes those that run, and updates the proxy. Returns the services that do not converge.
    pub(super) async fn settle_rollouts(
        &self,
        rollouts: &[Arc<Rollout>],
    ) -> Result<Vec<Shortfall>, ClusterError> {
        let executor = self.executor;
        let each = rollouts.iter().cloned().map(|rollout| {
            let phases = [DeployPhase::Wait(rollout.clone()), DeployPhase::Prune(rollout)];
            self.run_nested(Phase::of_deployment(phases))
        });
        let mut broken = Vec::new();
        for ended in join_all(Vec::from_iter(each)).await {
            match ended {
                Err(ClusterError::SeveralNotConverged(short)) => broken.extend(short),
                ended => ended?,
            }
        }
        if broken.iter().all(|short| short.service != PROXY_SERVICE) {
            let update = rollouts.iter().find_map(|one| one.plan_routes_after(broken.is_empty()));
            let updated = self.update_routes(update).await;
            match updated.and(executor.request_deployed_routes(rollouts, &mut broken).await) {
                Err(error) if !broken.is_empty() && !error.is_cancelled() => {
                    executor.context.events.warn("", error.to_string());
                }
                updated => updated?,
            }
        }
        Ok(broken)
    }

    /// Completes the deployed stacks, or rolls them back. If one does not converge, or with `is_last`, also waits for the
    /// other services of `stacks` and for those that were `healthy`, so that the error names all that do not.
    pub(super) async fn await_services(
        &self,
        stacks: &[String],
        healthy: &[Id],
        is_last: bool,
    ) -> Result<(), ClusterError> {
        let executor = self.executor;
        let rollouts = executor.take_outputs::<Arc<Rollout>>();
        let mut broken = self.settle_rollouts(&rollouts).await?;
        for rollout in &rollouts {
            self.conclude_rollout(rollout, &broken).await;
        }
        let has_others = !stacks.is_empty() || !healthy.is_empty();
        if has_others && (is_last || !broken.is_empty()) {
            let cluster = executor.open_cluster()?;
            broken
                .extend(settle_others(&cluster, stacks, healthy, &broken, executor.context).await?);
        }
        match <[_; 1]>::try_from(broken) {
            Ok([short]) => Err(ClusterError::NotConverged(Box::new(short))),
            Err(broken) if broken.is_empty() => Ok(()),
            Err(broken) => Err(ClusterError::SeveralNotConverged(broken)),
        }
    }
}

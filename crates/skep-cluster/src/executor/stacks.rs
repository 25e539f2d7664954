//! Prepares and applies the stacks of deployments.

use std::sync::Arc;

use skep_access::{ClusterError, connect::nodes::SwarmAccess, store::edit::update_record};
use skep_deploy::{
    deployment::{Deployment, ImagePull},
    overlay::check_overlay,
    proxy::RouteUpdate,
    revisions::Outcome,
    rollout::{DeployPhase, Rollout},
};
use skep_service::stack::Stacks;

use super::{Executor, Observer, Review, Run, locks::HeldLocks};
use crate::operation::{Operation, Order, Phase};

/// Why a check, a job or a backup of a deployed stack does not run. The rest of the plan runs before this is reported.
pub(crate) struct MissingProgram(pub(crate) ClusterError);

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
        if Box::pin(ImagePull::run_all(&rollout.needs().pulls, self.context)).await? {
            rollout = observe().await?;
        }
        rollout.check_answers()?;
        // Only now is it certain what the stack loses: the plan may have lacked a manager, or a build.
        self.pass_guards(&Review::of_rollout(deployment, &rollout)).await?;
        Box::pin(self.prepare_ports(deployment, &rollout)).await?;
        Box::pin(check_overlay(access, rollout.plan(), self.context)).await?;
        let preparations = Phase::new(Order::Sequence, Operation::of_preparations(rollout.needs()));
        let prepared = self.run_holding(&[preparations], HeldLocks::default(), observer).await;
        // The installation is the last of the preparations.
        let (Err(error @ ClusterError::NodeProgram { .. }), Some(install)) =
            (&prepared, &rollout.needs().health_check)
        else {
            return prepared.map(|()| rollout);
        };
        self.warn_once().warn("", error.to_string());
        let rest = deployment.without_program(install);
        let loses_changes = rest.project.services.is_empty()
            && rollout.describe_changes().iter().any(|one| !one.is_upkeep);
        if let Some(error) = prepared.err().filter(|_| !install.is_upkeep() || loses_changes) {
            self.add_output(MissingProgram(error));
        }
        Rollout::observe(&rest, &rest.connect(access), access, host, &[], self.context).await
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
        rollout.needs().list_risks().into_iter().for_each(|risk| self.warn_once().warn("", risk));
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
        let context = self.executor.context;
        let rolls_back = deployment.options.rolls_back && !deployment.options.is_draft;
        let error = match self.prepare_rollout(deployment).await {
            Ok(rollout) => match self.apply_rollout(&rollout).await {
                Ok(()) => return Ok(rollout),
                Err(error) if error.is_cancelled() => return Err(error),
                Err(error) if rolls_back => {
                    rollout.abort();
                    self.executor.add_output(rollout);
                    error
                }
                Err(error) => {
                    // If this fails, the error only lacks the note of migrations.
                    let _ = rollout.plan_way_back(context).await;
                    rollout.end_revision(Outcome::Failed, context).await;
                    error
                }
            },
            Err(error) => error,
        };
        // This rolls the stack back, and also tests the file's earlier stacks, which have changed already.
        if rolls_back
            && !error.is_cancelled()
            && let Err(other) = Box::pin(self.await_services(&[], &[], false)).await
        {
            context.events.warn("", other.to_string());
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

    pub(super) async fn update_routes(
        &self,
        update: Option<RouteUpdate>,
    ) -> Result<(), ClusterError> {
        let Some(update) = update else { return Ok(()) };
        self.run_nested(Operation::UpdateRoutes(update.into()).into()).await
    }
}

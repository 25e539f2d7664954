//! Deployments of single stacks.

use std::time::SystemTime;

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_deploy::{
    deployment::{Deployment, Preparations},
    proxy::RouteUpdate,
    rollout::RolloutObserver,
};
use skep_machine::HostEngine;
use skep_service::stack::{Plan, Stacks};
use skep_swarm::Swarm;

use super::planned::Change;
use crate::{
    executor::Executor,
    operation::{Operation, Phase},
    planner::phases::plan_builds,
};

/// Builds a stack's images, sends them to the nodes, applies it, and waits until its services run: the
/// [phases](skep_deploy::rollout) that [`up`](crate::execute::up) has for each stack. `host` builds, and `now` is the
/// current time.
pub fn deploy_stack<'a>(
    deployment: &'a Deployment,
    access: &'a SwarmAccess,
    host: &'a HostEngine,
    now: SystemTime,
    on_rollout: RolloutObserver<'a>,
    context: Context<'a>,
) -> Change<'a, ()> {
    let executor = Executor::of_access(access, context)
        .with_swarm(&Swarm::new(&access.manager))
        .with_host(host, now)
        .with_lock_timeout(deployment.options.timeout.unwrap_or(context.timeout))
        .with_rollouts(on_rollout);
    Change::new(executor, move || async move {
        let builds = plan_builds([deployment], host, Some(access), context).await;
        Ok([builds].into_iter().chain(plan_deployment(deployment.clone())).collect())
    })
}

pub(super) fn plan_deployment(deployment: Deployment) -> [Phase; 2] {
    let deploy = Operation::DeployStack { deployment: deployment.into(), changes: Vec::new() };
    let wait = Operation::AwaitServices { stacks: Vec::new(), healthy: Vec::new(), is_last: false };
    [deploy.into(), wait.into()]
}

/// Updates the proxy for a change of services without a deployment. `now` is the current time.
pub fn update_routes<'a>(
    update: &'a RouteUpdate,
    access: &'a SwarmAccess,
    host: &'a HostEngine,
    now: SystemTime,
    context: Context<'a>,
) -> Change<'a, ()> {
    let executor = Executor::of_access(access, context).with_host(host, now);
    Change::new(executor, move || async move {
        Ok(vec![Operation::UpdateRoutes(update.clone().into()).into()])
    })
}

/// Runs all builds of a stack, because only the builder knows whether a base image has changed. Does nothing if neither
/// this host has an engine, nor a swarm exists yet.
pub fn build_images<'a>(
    deployment: &'a Deployment,
    host: &'a HostEngine,
    access: Option<&'a SwarmAccess>,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::without_cluster(context), move || async move {
        Ok(vec![plan_builds([deployment], host, access, context).await])
    })
}

/// Runs the part of [`deploy_stack`] that changes no service, and returns it with the plan that remains to be applied.
///
/// # Errors
/// As [`Deployment::plan`]; [`ClusterError::Build`]; errors of the nodes' engines. No service has changed then.
pub async fn prepare_stack(
    deployment: &Deployment,
    stacks: &Stacks,
    access: &SwarmAccess,
    host: &HostEngine,
    context: Context<'_>,
) -> Result<(Plan, Preparations), ClusterError> {
    // Only later phases read the clock.
    let executor = Executor::of_access(access, context).with_host(host, SystemTime::UNIX_EPOCH);
    let rollout = Box::pin(executor.prepare_stack(deployment, stacks, access, &|_, _| {})).await?;
    rollout.record(context.cancel).await?;
    Ok((rollout.plan().clone(), rollout.needs().clone()))
}

/// Lets the hosts' firewall, if they have one, follow services that were changed through the engine directly.
///
/// # Errors
/// The errors of the manager, and of hosts that refuse their rules.
#[doc(hidden)]
pub async fn update_firewall(cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
    Box::pin(Executor::of_cluster(cluster, context).finish_firewall()).await
}

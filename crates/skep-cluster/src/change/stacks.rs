//! What must happen before a stack is applied.

use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_deploy::deployment::{Deployment, Preparations};
use skep_machine::HostEngine;
use skep_service::stack::{Plan, Stacks};

use super::planned::Change;
use crate::{executor::Executor, operation::Operation};

/// Runs all builds of a stack, because only the builder knows whether a base image has changed. Does nothing if neither
/// this host has an engine, nor a swarm exists yet.
pub fn build_images<'a>(
    deployment: &'a Deployment,
    host: &'a HostEngine,
    access: Option<&'a SwarmAccess>,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::without_cluster(context), move || async move {
        let builds = deployment.list_builds(host, access, context).await;
        Ok(builds.into_iter().map(|builds| Operation::BuildImages(builds.into()).into()).collect())
    })
}

/// Executes the preparations of [`Deployment::plan`], and returns them with the plan that remains to be applied.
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
    Box::pin(Executor::of_access(access, context).prepare_stack(deployment, stacks, access, host))
        .await
}

//! Deploys and removes stacks of a plan, and waits for services that ran before.

use futures_util::future::join_all;
use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess, store::edit::update_record};
use skep_context::Context;
use skep_deploy::deployment::{
    Deployment, Preparations, record_deployment, remove_old_images, warn_of_new_anonymous_volumes,
};
use skep_service::{
    Services,
    api::{Id, Service},
    converge::Shortfall,
    stack::{self, NAMESPACE_LABEL, StackError, Stacks},
};

use super::Executor;
use crate::{
    HostEngine,
    operation::{Operation, Order, Phase},
};

/// A deployed stack, to wait for.
pub(super) struct Deployed {
    access: SwarmAccess,
    stacks: Stacks,
    plan: stack::Plan,
    needs: Preparations,
    services: Vec<Id>,
}

impl Executor<'_> {
    /// Runs the operations that a stack needs, and returns the plan of its objects. The others depend on the builds.
    pub(crate) async fn prepare_stack(
        &self,
        deployment: &Deployment,
        stacks: &Stacks,
        access: &SwarmAccess,
        host: &HostEngine,
    ) -> Result<(stack::Plan, Preparations), ClusterError> {
        let (mut plan, mut needs) =
            deployment.plan(stacks, access, host, &[], self.context).await?;
        if let Some(builds) = needs.builds.take() {
            self.run(&[Operation::BuildImages(builds.into()).into()], &|_, _| {}).await?;
            (plan, needs) = deployment.plan(stacks, access, host, &[], self.context).await?;
        }
        if let Some(builds) = needs.builds {
            let output =
                vec!["the builder has succeeded, but its engine does not have the image".into()];
            return Err(ClusterError::Build { service: builds.services().join(", "), output });
        }
        if let Some(reason) = needs.unanswered.first() {
            return Err(ClusterError::refusal(
                reason,
                "run the command again, or restart that machine",
            ));
        }
        self.run(&[Phase::new(Order::Sequence, Operation::of_preparations(&needs))], &|_, _| {})
            .await?;
        if let Some(cluster) = &access.cluster {
            record_deployment(cluster, &access.manager, &plan, self.context.cancel).await?;
        }
        Ok((plan, needs))
    }
}

/// Deploys a stack. [`wait_and_prune`] removes what its files no longer contain.
pub(super) async fn deploy_stack(
    cluster: &Cluster,
    deployment: &Deployment,
    context: Context<'_>,
) -> Result<Deployed, ClusterError> {
    let Context { events, cancel, .. } = context;
    let project = &deployment.project;
    let access = SwarmAccess::of_cluster(cluster, cancel).await?;
    let stacks = Stacks::new(&access.manager).with_pruning(true);
    let executor = Executor::of_cluster(cluster, context);
    let (plan, needs) =
        executor.prepare_stack(deployment, &stacks, &access, cluster.home().engine()).await?;
    // Recorded first, so that the stack is known to belong to the cluster file.
    update_record(cluster.home(), &cluster.record().name, context, |record| {
        if !record.stacks.contains(&project.stack) {
            record.stacks.push(project.stack.clone());
        }
    })
    .await?;
    let warn = |text: String| events.warn("", text);
    plan.warnings.iter().for_each(|text| warn(text.trim_end().to_owned()));
    let deployed = stacks
        .apply_in_order(&plan, deployment.workflow(), |_| {}, context)
        .await
        .map_err(|error| {
            let StackError::Dependency { short, .. } = &error else { return error.into() };
            warn(error.to_string());
            ClusterError::NotConverged(short.clone())
        })?;
    let ids: Vec<_> = deployed.iter().map(|one| one.id.clone()).collect();
    cluster.publish_services(stacks.services(), ids.iter(), context).await;
    let services = stacks.list_unsettled(&plan, &deployed, cluster.home().now(), cancel).await?;
    Ok(Deployed { access, stacks, plan, needs, services })
}

/// Waits for deployed stacks. If one does not converge, or with `is_last`, also waits for the other services of `stacks`
/// and for those that were `healthy`, so that the error names all that do not.
pub(super) async fn await_services(
    cluster: &Cluster,
    deployed: Vec<Deployed>,
    stacks: &[String],
    healthy: &[Id],
    is_last: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let mut broken = wait_and_prune(deployed, context).await?;
    if is_last || !broken.is_empty() {
        broken.extend(settle_others(cluster, stacks, healthy, &broken, context).await?);
    }
    match <[_; 1]>::try_from(broken) {
        Ok([short]) => Err(ClusterError::NotConverged(Box::new(short))),
        Err(broken) if broken.is_empty() => Ok(()),
        Err(broken) => Err(ClusterError::SeveralNotConverged(broken)),
    }
}

/// Waits for deployed stacks, then removes what their files no longer contain. Returns services that do not converge.
async fn wait_and_prune(
    deployed: Vec<Deployed>,
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ClusterError> {
    let waits =
        deployed.iter().map(|Deployed { access, stacks, plan, needs, services }| async move {
            let broken = stacks.services().converge_all(services, context).await?;
            warn_of_new_anonymous_volumes(access, plan, needs, context).await;
            if broken.is_empty() {
                stacks.prune(plan, |_| {}, context.cancel).await?;
                stacks.remove_old_versions(plan, |_| {}, context.cancel).await?;
                remove_old_images(access, plan, context.cancel).await?;
            }
            Ok::<_, ClusterError>(broken)
        });
    let broken: Result<Vec<_>, _> = join_all(waits).await.into_iter().collect();
    Ok(broken?.into_iter().flatten().collect())
}

/// Returns the healthy services.
pub(crate) async fn list_healthy(
    cluster: &Cluster,
    context: Context<'_>,
) -> Result<Vec<Id>, ClusterError> {
    let services = Services::new(&cluster.manager(context.cancel).await?.0);
    let all = services.list(context.cancel).await?;
    let unhealthy = services.unhealthy(|_| true, cluster.home().now(), context.cancel).await?;
    let is_ill = |id: &Id| unhealthy.iter().any(|one| one.service.id == *id);
    Ok(all.into_iter().map(|service| service.id).filter(|id| !is_ill(id)).collect())
}

/// Returns all services.
pub(crate) async fn list_all(
    cluster: &Cluster,
    context: Context<'_>,
) -> Result<Vec<Id>, ClusterError> {
    let services = Services::new(&cluster.manager(context.cancel).await?.0);
    Ok(services.list(context.cancel).await?.into_iter().map(|service| service.id).collect())
}

/// Waits for services that should run but do not: those of the file's stacks, and those that ran `before`. Returns
/// those that do not converge, except the `known` ones.
async fn settle_others(
    cluster: &Cluster,
    stacks: &[String],
    before: &[Id],
    known: &[Shortfall],
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ClusterError> {
    if stacks.is_empty() && before.is_empty() {
        return Ok(Vec::new());
    }
    let services = Services::new(&cluster.manager(context.cancel).await?.0);
    let is_of_file = |service: &Service| {
        let stack = service.spec.labels.get(NAMESPACE_LABEL);
        stack.is_some_and(|stack| stacks.contains(stack))
    };
    let is_meant = |service: &Service| {
        (is_of_file(service) || before.contains(&service.id))
            && !known.iter().any(|short| short.service == service.spec.name)
    };
    let unhealthy = services.unhealthy(is_meant, cluster.home().now(), context.cancel).await?;
    let ids: Vec<_> = unhealthy.into_iter().map(|one| one.service.id).collect();
    Ok(services.converge_all(&ids, context).await?)
}

/// Removes a stack, and waits until its tasks have ended.
pub(super) async fn remove_stack(
    cluster: &Cluster,
    stack: &str,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (engine, _) = cluster.manager(context.cancel).await?;
    let stacks = Stacks::new(&engine);
    let step = context.events.step("", format!("removing stack {stack}"));
    let removed = async {
        let parts = stacks.parts(stack, context.cancel).await?;
        stacks.remove(stack, &parts, Some(context.timeout), |_, _| {}, context.cancel).await?;
        Ok::<_, ClusterError>(())
    };
    step.end_with(removed.await)?;
    let home = cluster.home();
    let name = &cluster.record().name;
    update_record(home, name, context, |record| record.stacks.retain(|other| other != stack)).await
}

//! Deploys and removes stacks of a plan, and waits for services that ran before.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use skep_context::Context;
use skep_model::ClusterName;
use skep_service::{
    Services,
    api::{Id, Service},
    converge::Shortfall,
    stack::{self, NAMESPACE_LABEL, Project, ResolveImage, Stacks},
};

use crate::{Cluster, ClusterError, ClusterSpec, Home, store::edit::amend};

/// A deployed stack, to wait for.
pub(super) struct Deployed {
    stacks: Stacks,
    plan: stack::Plan,
    services: Vec<Id>,
}

/// Deploys a stack. [`settle`] removes what its files no longer contain.
pub(super) async fn deploy(
    cluster: &Cluster,
    project: &Project,
    context: Context<'_>,
) -> Result<Deployed, ClusterError> {
    let Context { events, cancel, .. } = context;
    let (engine, _) = cluster.manager(cancel).await?;
    let stacks = Stacks::new(&engine).with_pruning(true);
    let plan = stacks.plan(project, ResolveImage::Changed, cancel).await?;
    // Recorded first, so that the stack is known to belong to the cluster file.
    amend(cluster.home(), &cluster.record().name, context, |record| {
        if !record.stacks.contains(&project.stack) {
            record.stacks.push(project.stack.clone());
        }
    })
    .await?;
    let warn = |text: String| events.warn("", text);
    plan.warnings.iter().for_each(|text| warn(text.trim_end().to_owned()));
    let deployed = stacks.apply(&plan, |_| {}, warn, cancel).await?;
    let services: Vec<_> = deployed.into_iter().map(|one| one.id).collect();
    cluster.publish_services(stacks.services(), services.iter(), context).await;
    Ok(Deployed { stacks, plan, services })
}

/// Waits for deployed stacks, then removes what their files no longer contain. Returns services that do not converge.
pub(super) async fn settle(
    deployed: Vec<Deployed>,
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ClusterError> {
    let waits = deployed.iter().map(|Deployed { stacks, plan, services }| async move {
        let broken = stacks.services().converge_all(services, context).await?;
        if broken.is_empty() {
            stacks.prune(plan, |_| {}, context.cancel).await?;
        }
        Ok::<_, ClusterError>(broken)
    });
    let broken: Result<Vec<_>, _> = join_all(waits).await.into_iter().collect();
    Ok(broken?.into_iter().flatten().collect())
}

/// Returns the healthy services, or none if no manager responds.
pub(super) async fn healthy(home: &Home, name: &ClusterName, context: Context<'_>) -> BTreeSet<Id> {
    let found = async {
        let cluster = Cluster::open(home, name)?;
        let services = Services::new(&cluster.manager(context.cancel).await?.0);
        let all = services.list(context.cancel).await?;
        let unhealthy = services.unhealthy(|_| true, home.now(), context.cancel).await?;
        let is_ill = |id: &Id| unhealthy.iter().any(|one| one.service.id == *id);
        let ids = all.into_iter().map(|service| service.id).filter(|id| !is_ill(id)).collect();
        Ok::<_, ClusterError>(ids)
    };
    found.await.unwrap_or_default()
}

/// Waits for services that should run but do not: those of the file's stacks, and those that ran `before`. Returns
/// those that do not converge, except the `known` ones.
pub(super) async fn settle_others(
    cluster: &Cluster,
    spec: &ClusterSpec,
    before: &BTreeSet<Id>,
    known: &[Shortfall],
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ClusterError> {
    let stacks = spec.stacks.as_deref().unwrap_or_default();
    if stacks.is_empty() && before.is_empty() {
        return Ok(Vec::new());
    }
    let services = Services::new(&cluster.manager(context.cancel).await?.0);
    let is_of_file = |service: &Service| {
        let stack = service.spec.labels.get(NAMESPACE_LABEL);
        stacks.iter().any(|project| Some(&project.stack) == stack)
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
    let (home, name) = (cluster.home(), &cluster.record().name);
    amend(home, name, context, |record| record.stacks.retain(|other| other != stack)).await
}

//! Removes stacks of a plan, and waits for services that ran before.

use skep_access::{Cluster, ClusterError, store::edit::update_record};
use skep_context::Context;
use skep_service::{
    Services,
    api::{Id, Service},
    converge::Shortfall,
    stack::{NAMESPACE_LABEL, Stacks},
};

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
pub(super) async fn settle_others(
    cluster: &Cluster,
    stacks: &[String],
    before: &[Id],
    known: &[Shortfall],
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ClusterError> {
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

//! Removes stacks, and waits for services that ran before or were rolled back.

use std::time::Duration;

use skep_access::{
    Cluster, ClusterError,
    connect::{
        nodes::SwarmAccess,
        observation::{Observation, Queries},
    },
    store::edit::update_record,
};
use skep_context::Context;
use skep_deploy::{revisions::delete_revisions, rollout::RolloutEvent};
use skep_model::Events;
use skep_service::{
    Services,
    api::{Id, Service},
    converge::Shortfall,
    routes::is_entrance,
    stack::{Action, NAMESPACE_LABEL, StackError, Stacks, Step},
};

use super::Run;

/// What has become of a stack that was to be removed.
#[derive(Debug)]
#[non_exhaustive]
pub struct StackRemoval {
    pub stack: String,
    /// Whether it had any objects.
    pub result: Result<bool, StackError>,
}

impl Run<'_> {
    /// Removes a stack that the file no longer has, once the stacks that may replace it work.
    pub(super) async fn replace_stack(&self, stack: &str) -> Result<(), ClusterError> {
        let context = self.executor.context;
        let cluster = self.executor.open_cluster()?;
        let services = Services::new(&cluster.manager(context.cancel).await?.0);
        let mut own = services.list(context.cancel).await?;
        own.retain(|one| one.spec.labels.get(NAMESPACE_LABEL).is_some_and(|own| own == stack));
        // A successor could not start while the old tasks have the ports of their nodes.
        if own.iter().flat_map(Service::ports).all(|port| port.is_mesh()) {
            Box::pin(self.await_services(&[], &[], false)).await?;
        }
        remove_stack(&cluster, stack, context).await
    }

    pub(super) async fn remove_stacks(
        &self,
        names: &[String],
        wait: Option<Duration>,
    ) -> Result<Vec<StackRemoval>, ClusterError> {
        let executor = self.executor;
        let context = executor.context;
        let stacks = Stacks::new(executor.find_swarm().await?.engine());
        let tell = |kind, name: &str| {
            (executor.on_rollout)(RolloutEvent::Object(&Step::new(kind, name, Action::Prune)));
        };
        let mut removals = Vec::new();
        for stack in names {
            let removed = async {
                let parts = stacks.parts(stack, context.cancel).await?;
                if !parts.is_empty() {
                    stacks.remove(stack, &parts, wait, tell, context.cancel).await?;
                }
                Ok::<_, StackError>(!parts.is_empty())
            };
            let result = match removed.await {
                Err(error) if error.is_cancelled() => return Err(error.into()),
                result => result,
            };
            if result.is_ok() && executor.place.is_some() {
                forget_stack(&executor.open_cluster()?, stack, context).await?;
            }
            removals.push(StackRemoval { stack: stack.clone(), result });
        }
        Ok(removals)
    }

    pub(super) async fn await_rollback(
        &self,
        ids: &[Id],
        is_quiet: bool,
    ) -> Result<(), ClusterError> {
        let context = self.executor.context;
        let silent = Events::none();
        let events = if is_quiet { &silent } else { context.events };
        let services = Services::new(self.executor.find_swarm().await?.engine());
        let broken = services.converge_all(ids, Context { events, ..context }).await?;
        if broken.is_empty() { Ok(()) } else { Err(ClusterError::SeveralNotConverged(broken)) }
    }
}

/// Returns the healthy services.
pub(crate) async fn list_healthy(
    cluster: &Cluster,
    context: Context<'_>,
) -> Result<Vec<Id>, ClusterError> {
    let observation = Observation::begin(cluster.home());
    observation.ask_early(cluster, Queries::SERVICES);
    let services = Services::new(&observation.include(cluster).manager(context.cancel).await?.0);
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
    let observation = Observation::begin(cluster.home());
    observation.ask_early(cluster, Queries::SERVICES);
    let services = Services::new(&observation.include(cluster).manager(context.cancel).await?.0);
    let is_of_file = |service: &Service| {
        let stack = service.spec.labels.get(NAMESPACE_LABEL);
        stack.is_some_and(|stack| stacks.contains(stack))
    };
    let is_meant = |service: &Service| {
        (is_of_file(service) || before.contains(&service.id))
            && !known.iter().any(|short| short.service == service.spec.name)
    };
    let mut unhealthy = services.unhealthy(is_meant, cluster.home().now(), context.cancel).await?;
    if unhealthy.iter().any(|one| is_entrance(&one.service.spec.name)) {
        let (all, nodes) =
            tokio::try_join!(services.list(context.cancel), services.nodes(context.cancel))?;
        let spare = skep_deploy::proxy::list_spare_entrances(&all, &nodes);
        unhealthy.retain(|one| !spare.contains(&one.service.spec.name));
    }
    drop(observation);
    let ids: Vec<_> = unhealthy.into_iter().map(|one| one.service.id).collect();
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    // Only its node knows why a task does not pass the automatic health check.
    let access =
        Box::pin(SwarmAccess::connect(services.engine(), Some(cluster), context.cancel)).await?;
    let engines = access.reached.into_iter().map(|node| (node.id, node.engine));
    Ok(services.with_node_engines(engines.collect()).converge_all(&ids, context).await?)
}

/// Removes a stack, and waits until its tasks have ended.
async fn remove_stack(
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
    forget_stack(cluster, stack, context).await
}

/// Deletes the revisions of a removed stack, and ends the claim that a project has on its name.
async fn forget_stack(
    cluster: &Cluster,
    stack: &str,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let deleted = async {
        let access = SwarmAccess::of_cluster(cluster, context.cancel).await?;
        delete_revisions(&access, stack, context.cancel).await
    };
    if let Err(error) = Box::pin(deleted).await {
        context.events.warn("", format!("the revisions of stack {stack} remain: {error}"));
    }
    let record = cluster.record();
    if record.stacks.iter().all(|other| other != stack) {
        return Ok(());
    }
    update_record(cluster.home(), &record.name, context, |record| {
        record.stacks.retain(|other| other != stack);
    })
    .await
}

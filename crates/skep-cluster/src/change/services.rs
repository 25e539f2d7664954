//! Changes of single services and of whole stacks, without their files.

use std::{sync::Arc, time::Duration};

use futures_util::future::try_join_all;
use serde_json::{Value, json};
use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_deploy::{
    deployment::{Deployment, ServiceData, ServicePlanner, list_openings, plan_rollback},
    revisions::refuse_without_logins,
    rollout::RolloutObserver,
};
use skep_service::{
    ServiceError, Services,
    api::Service,
    make::{Made, Resolve},
    rollback::read_previous_spec,
    spec::{Resolved, ServiceCreate, ServiceUpdate},
    stack::check_name,
};
use skep_swarm::Swarm;

use super::{planned::Change, stacks::plan_deployment};
use crate::{
    executor::{Executor, services::StackRemoval},
    operation::{Operation, Order, Phase, ServiceAction, ServiceChange},
};

/// The services of a swarm, for changes with the guards of its cluster. None of them waits for tasks unless it says so.
/// Those of single services only lock a shared cluster to update its proxy.
#[derive(Debug, Clone)]
pub struct SwarmServices {
    client: Services,
    cluster: Option<Cluster>,
}

/// Whether a rollback waits for the earlier version, after which the proxy drops the routes of the later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RollbackWait {
    Never,
    /// Only if a route changes or a revision is restored, and without events.
    ForRoutes,
    Quietly,
    WithEvents,
}

impl SwarmServices {
    /// `cluster` is `None` for a swarm of other machines.
    pub fn new(client: Services, cluster: Option<Cluster>) -> Self {
        Self { client, cluster }
    }

    /// Returns the client, which changes services without any guard.
    pub fn client(&self) -> &Services {
        &self.client
    }

    fn create_executor<'a>(&self, context: Context<'a>) -> Executor<'a> {
        let executor = match &self.cluster {
            Some(cluster) => Executor::of_cluster(cluster, context),
            None => Executor::without_cluster(context),
        };
        executor.with_swarm(&Swarm::new(self.client.engine()))
    }

    /// Returns `None` for a swarm of other machines, whose nodes are out of reach.
    fn create_planner<'a>(&'a self, context: Context<'a>) -> Option<ServicePlanner<'a>> {
        Some(ServicePlanner { cluster: self.cluster.as_ref()?, client: &self.client, context })
    }

    /// Plans the change of a service to the JSON of a `ServiceSpec`, if that is known.
    async fn describe(
        &self,
        before: Option<&Service>,
        after: Option<Value>,
        action: ServiceAction,
        context: Context<'_>,
    ) -> Result<ServiceChange, ClusterError> {
        let data = match self.create_planner(context).zip(after.as_ref()) {
            Some((planner, after)) => Box::pin(planner.plan(before, after)).await?,
            None => ServiceData::default(),
        };
        let after =
            after.and_then(|spec| with_spec(before.map_or("", |one| one.id.as_str()), spec));
        let name = before.or(after.as_ref()).map(|one| one.spec.name.clone()).unwrap_or_default();
        Ok(ServiceChange { client: self.client.clone(), name, action, after, data })
    }

    /// Changes services one after the other. Each `update` says what its action does to the specification.
    fn change_each<'a>(
        &self,
        changes: Vec<(Service, ServiceUpdate, ServiceAction)>,
        context: Context<'a>,
    ) -> Change<'a, Vec<Made>> {
        let planned = Arc::new((self.clone(), changes));
        let planner = move || {
            let planned = planned.clone();
            async move {
                let (services, changes) = &*planned;
                let each = changes.iter().map(|(service, update, action)| {
                    services.describe_update(service, update, action.clone(), context)
                });
                Ok(vec![in_sequence(try_join_all(Vec::from_iter(each)).await?)])
            }
        };
        Change::new(self.create_executor(context).without_hosts_lock(), planner).with_all_results()
    }

    async fn describe_update(
        &self,
        service: &Service,
        update: &ServiceUpdate,
        action: ServiceAction,
        context: Context<'_>,
    ) -> Result<ServiceChange, ClusterError> {
        let mut after = None;
        if self.cluster.is_some() {
            after = match self.client.preview_update(&service.id, update, context.cancel).await {
                Err(error @ ServiceError::Engine { .. }) => return Err(error.into()),
                // The update itself reports what is wrong with it.
                previewed => previewed.ok(),
            };
        }
        Box::pin(self.describe(Some(service), after, action, context)).await
    }

    /// Creates a service.
    pub fn create<'a>(
        &'a self,
        new: &'a ServiceCreate,
        resolve: Resolve,
        context: Context<'a>,
    ) -> Change<'a, Made> {
        Change::new(self.create_executor(context).without_hosts_lock(), move || async move {
            let after = new.spec(&Resolved::default()).map_err(ServiceError::from)?;
            let action = ServiceAction::Create(new.clone().into(), resolve);
            Ok(vec![in_sequence([self.describe(None, Some(after), action, context).await?])])
        })
    }

    /// Updates a service.
    pub fn update<'a>(
        &'a self,
        service: &'a Service,
        update: &'a ServiceUpdate,
        resolve: Resolve,
        context: Context<'a>,
    ) -> Change<'a, Made> {
        Change::new(self.create_executor(context).without_hosts_lock(), move || async move {
            let action = ServiceAction::Update(service.clone(), update.clone().into(), resolve);
            Ok(vec![in_sequence([self.describe_update(service, update, action, context).await?])])
        })
    }

    /// Sets the replicas of services, one after the other.
    pub fn scale<'a>(
        &self,
        targets: &[(&Service, u64)],
        context: Context<'a>,
    ) -> Change<'a, Vec<Made>> {
        let scale = |&(service, count): &(&Service, u64)| {
            let mut update = ServiceUpdate::default();
            update.options.replicas = Some(count);
            (service.clone(), update, ServiceAction::Scale(service.clone(), count))
        };
        self.change_each(targets.iter().map(scale).collect(), context)
    }

    /// Replaces all tasks of services, as their settings for updates say.
    pub fn restart<'a>(
        &self,
        services: &[&Service],
        context: Context<'a>,
    ) -> Change<'a, Vec<Made>> {
        let restart = |&service: &&Service| {
            let update = ServiceUpdate { force: true, ..ServiceUpdate::default() };
            (service.clone(), update, ServiceAction::Restart(service.clone()))
        };
        self.change_each(services.iter().map(restart).collect(), context)
    }

    /// Removes services, one after the other.
    pub fn remove<'a>(&self, services: &[&Service], context: Context<'a>) -> Change<'a, ()> {
        let remove = |one: &&Service| Operation::RemoveService {
            id: one.id.clone(),
            name: one.spec.name.clone(),
        };
        let removals = Phase::new(Order::Sequence, services.iter().map(remove));
        Change::of_phase(self.create_executor(context).without_hosts_lock(), removals)
    }

    /// Rolls a service back to its previous version.
    pub fn roll_back<'a>(
        &'a self,
        service: &'a Service,
        wait: RollbackWait,
        context: Context<'a>,
    ) -> Change<'a, Vec<Made>> {
        let executor = self.create_executor(context).without_hosts_lock();
        Change::new(executor, move || self.plan_rollbacks(vec![service.clone()], wait, context))
            .with_all_results()
    }

    /// Returns a stack to its [revision](skep_deploy::revisions) `to`, or else to the last one that worked. Runs no job.
    ///
    /// In a stack without revisions, the services that [`plan_rollback`] selects get their previous version.
    pub fn restore_stack<'a>(
        &'a self,
        stack: &'a str,
        to: Option<u32>,
        wait: RollbackWait,
        on_rollout: RolloutObserver<'a>,
        context: Context<'a>,
    ) -> Change<'a, ()> {
        Change::new(self.create_executor(context).with_rollouts(on_rollout), move || async move {
            let Some(mut deployment) = self.find_restoration(stack, to, context).await? else {
                return self.plan_previous_versions(stack, wait, context).await;
            };
            deployment.options.detaches = wait == RollbackWait::Never;
            deployment.options.is_quiet = wait != RollbackWait::WithEvents;
            Ok(plan_deployment(deployment).into())
        })
    }

    async fn find_restoration(
        &self,
        stack: &str,
        to: Option<u32>,
        context: Context<'_>,
    ) -> Result<Option<Deployment>, ClusterError> {
        let Some(cluster) = &self.cluster else {
            return to.map_or(Ok(None), |_| Err(refuse_without_logins()));
        };
        let access =
            SwarmAccess::connect(self.client.engine(), Some(cluster), context.cancel).await?;
        Deployment::of_rollback(&access, stack, to, cluster.home().now(), context.cancel).await
    }

    async fn plan_previous_versions(
        &self,
        stack: &str,
        wait: RollbackWait,
        context: Context<'_>,
    ) -> Result<Vec<Phase>, ClusterError> {
        let due = plan_rollback(self.client.engine(), stack, context.cancel).await?;
        let all = self.client.list(context.cancel).await?;
        let services =
            due.iter().filter_map(|(_, id)| all.iter().find(|one| one.id == *id).cloned());
        self.plan_rollbacks(services.collect(), wait, context).await
    }

    async fn plan_rollbacks(
        &self,
        services: Vec<Service>,
        wait: RollbackWait,
        context: Context<'_>,
    ) -> Result<Vec<Phase>, ClusterError> {
        let all: Vec<Value> =
            self.client.engine().get_json("/services", &[], context.cancel).await?;
        let mut changes = Vec::new();
        for service in &services {
            let previous = all
                .iter()
                .find(|one| one["ID"] == service.id.as_str())
                .and_then(read_previous_spec);
            let mut data = match self.create_planner(context).zip(previous.as_ref()) {
                Some((planner, previous)) => {
                    Box::pin(planner.plan_rollback(service, previous)).await?
                }
                None => ServiceData::default(),
            };
            let edited =
                previous.clone().filter(|spec| data.has_preparations() || data.edit.changes(spec));
            let after = previous.and_then(|spec| with_spec(service.id.as_str(), spec));
            let openings = list_openings(
                std::slice::from_ref(service),
                after.as_slice(),
                self.cluster.as_ref(),
            )?;
            data.needs.confirmations.extend(openings);
            changes.push(ServiceChange {
                client: self.client.clone(),
                name: service.spec.name.clone(),
                action: ServiceAction::RollBack(service.clone(), edited),
                after,
                data,
            });
        }
        let waits = match wait {
            RollbackWait::Never => false,
            RollbackWait::ForRoutes => changes.iter().any(ServiceChange::changes_route),
            RollbackWait::Quietly | RollbackWait::WithEvents => !changes.is_empty(),
        };
        let ids = services.iter().map(|service| service.id.clone()).collect();
        let wait = waits.then_some(Operation::AwaitRollback {
            services: ids,
            is_quiet: wait != RollbackWait::WithEvents,
        });
        Ok(vec![in_sequence(changes), Phase::new(Order::Sequence, wait)])
    }

    /// Removes stacks, also after an error in one of them, and waits up to `wait` for the tasks of each. `on_object` receives
    /// each object before its removal.
    pub fn remove_stacks<'a>(
        &self,
        stacks: &'a [String],
        wait: Option<Duration>,
        on_object: RolloutObserver<'a>,
        context: Context<'a>,
    ) -> Change<'a, Vec<StackRemoval>> {
        Change::new(self.create_executor(context).with_rollouts(on_object), move || async move {
            stacks.iter().try_for_each(|stack| check_name(stack))?;
            Ok(vec![Operation::RemoveStacks { stacks: stacks.to_vec(), wait }.into()])
        })
    }
}

fn in_sequence(changes: impl IntoIterator<Item = ServiceChange>) -> Phase {
    Phase::new(
        Order::Sequence,
        changes.into_iter().map(|change| Operation::ChangeService(change.into())),
    )
}

fn with_spec(id: &str, spec: Value) -> Option<Service> {
    let mut service = json!({"ID": id});
    service["Spec"] = spec;
    serde_json::from_value(service).ok()
}

#[cfg(test)]
mod tests {
    use skep_engine::fake::FakeEngine;
    use skep_model::Events;
    use skep_service::routes::RULES_LABEL;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn a_rollback_in_another_swarm_asks_before_it_removes_a_password() {
        let open = json!({"Name": "web", "Labels": {"skep.https.hosts": "a.example", "skep.https.port": "80"}});
        let mut service = json!({"ID": "s", "Spec": open, "PreviousSpec": open});
        service["Spec"]["Labels"][RULES_LABEL] = "basic_auth {\nann hash\n}".into();
        let fake = FakeEngine::start([("GET /services", vec![(200, json!([service]))])]).await;
        let services = SwarmServices::new(Services::new(&fake.engine), None);
        let service = serde_json::from_value(service).unwrap();
        let cancel = &CancellationToken::new();
        let context = Context { events: &Events::none(), cancel, timeout: Duration::from_secs(5) };
        let result = Box::pin(
            services
                .roll_back(&service, RollbackWait::Never, context)
                .submit(crate::consent::Consent::default()),
        )
        .await;
        assert!(matches!(result, Err(ClusterError::Unconfirmed { .. })), "{result:?}");
    }
}

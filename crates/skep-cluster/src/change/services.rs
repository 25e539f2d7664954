//! Changes of single services and of whole stacks, without their files.

use std::time::Duration;

use serde_json::{Value, json};
use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_deploy::{
    deployment::{Deployment, plan_rollback},
    revisions::refuse_without_logins,
    rollout::RolloutObserver,
};
use skep_service::{
    ServiceError, Services,
    api::{Mode, Service, ServiceVersions},
    make::{Made, Resolve},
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

    fn describe(&self, name: &str, action: ServiceAction, after: Option<Service>) -> ServiceChange {
        ServiceChange { client: self.client.clone(), name: name.into(), action, after }
    }

    fn change_each<'a>(
        &self,
        changes: impl IntoIterator<Item = ServiceChange>,
        context: Context<'a>,
    ) -> Change<'a, Vec<Made>> {
        Change::of_phase(self.create_executor(context).without_hosts_lock(), in_sequence(changes))
            .with_all_results()
    }

    /// Creates a service.
    pub fn create<'a>(
        &'a self,
        new: &'a ServiceCreate,
        resolve: Resolve,
        context: Context<'a>,
    ) -> Change<'a, Made> {
        Change::new(self.create_executor(context).without_hosts_lock(), move || async move {
            let after = with_spec("", new.spec(&Resolved::default()).map_err(ServiceError::from)?);
            let name = after.as_ref().map(|one| one.spec.name.clone()).unwrap_or_default();
            Ok(vec![in_sequence([self.describe(
                &name,
                ServiceAction::Create(new.clone().into(), resolve),
                after,
            )])])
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
            let mut after = None;
            if self.cluster.is_some() {
                // The update itself reports what is wrong with it.
                let spec = self.client.preview_update(&service.id, update, context.cancel).await;
                after = spec.ok().and_then(|spec| with_spec(service.id.as_str(), spec));
            }
            let action = ServiceAction::Update(service.clone(), update.clone().into(), resolve);
            Ok(vec![in_sequence([self.describe(&service.spec.name, action, after)])])
        })
    }

    /// Sets the replicas of services, one after the other.
    pub fn scale<'a>(
        &self,
        targets: &[(&Service, u64)],
        context: Context<'a>,
    ) -> Change<'a, Vec<Made>> {
        let scale = |&(service, count): &(&Service, u64)| {
            let mut after = service.clone();
            after.spec.mode = Mode::Replicated { replicas: Some(count) };
            self.describe(
                &service.spec.name,
                ServiceAction::Scale(service.clone(), count),
                Some(after),
            )
        };
        self.change_each(targets.iter().map(scale), context)
    }

    /// Replaces all tasks of services, as their settings for updates say.
    pub fn restart<'a>(
        &self,
        services: &[&Service],
        context: Context<'a>,
    ) -> Change<'a, Vec<Made>> {
        let restart = |service: &&Service| {
            self.describe(
                &service.spec.name,
                ServiceAction::Restart((*service).clone()),
                Some((*service).clone()),
            )
        };
        self.change_each(services.iter().map(restart), context)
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

    /// Rolls back the services that [`plan_rollback`] selects, which may be none.
    pub fn roll_back_stack<'a>(
        &'a self,
        stack: &'a str,
        wait: RollbackWait,
        context: Context<'a>,
    ) -> Change<'a, Vec<Made>> {
        let planner = move || self.plan_previous_versions(stack, wait, context);
        Change::new(self.create_executor(context), planner).with_all_results()
    }

    /// Returns a stack to its [revision](skep_deploy::revisions) `to`, or else to the last one that worked. Runs no job.
    ///
    /// Without `to`, services are only created and removed if the stack was deployed with
    /// [safeguards](skep_deploy::deployment::DeployOptions::has_safeguards). Another stack is rolled back as by
    /// [`roll_back_stack`](Self::roll_back_stack), unless that would restore a failed version.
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
        let due = plan_rollback(self.cluster.as_ref(), self.client.engine(), stack, context.cancel)
            .await?;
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
        let versions: Vec<ServiceVersions> =
            self.client.engine().get_json("/services", &[], context.cancel).await?;
        let roll_back = |service: &Service| {
            let own = versions.iter().find(|one| one.spec.name == service.spec.name);
            let after = own.and_then(|one| {
                Some(Service { spec: one.previous_spec.clone()?, ..service.clone() })
            });
            self.describe(&service.spec.name, ServiceAction::RollBack(service.clone()), after)
        };
        let changes = Vec::from_iter(services.iter().map(roll_back));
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

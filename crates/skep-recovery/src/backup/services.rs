//! Waits for the services of a restored swarm.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    time::Duration,
};

use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::{Context, Polled, poll_for};
use skep_deploy::rollout::await_routes;
use skep_service::{
    api::{Container, RestartCondition, Service},
    health::Trouble,
    routes::Route,
    schedule::is_any_job,
};
use tokio_util::sync::CancellationToken;

use super::dump_source::find_container;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The services that ran at the time of a backup, each with its number of tasks then.
pub(crate) struct AwaitedServices(Vec<(Service, u64)>);

impl AwaitedServices {
    /// Selects them by the `stored` numbers of their tasks, and restarts those that Swarm does not start again.
    pub(crate) async fn start(
        access: &SwarmAccess,
        stored: Option<BTreeMap<String, u64>>,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let mut awaited = Vec::new();
        for service in access.services().list(context.cancel).await? {
            let name = &service.spec.name;
            // If the state is unreadable, any service may have run.
            let running =
                stored.as_ref().map_or(u64::MAX, |stored| stored.get(name).copied().unwrap_or(0));
            if running == 0 || is_any_job(&service.spec) {
                continue;
            }
            if service.spec.task_template.restart_policy.condition == RestartCondition::None {
                // It may have been a migration that had ended.
                if stored.is_none() {
                    let text =
                        format!("{name} may stay down, because its restart policy is `none`");
                    context.events.warn("", text);
                    continue;
                }
                access.services().replace_tasks(&service.id, context.cancel).await?;
            }
            awaited.push((service, running));
        }
        Ok(Self(awaited))
    }

    /// Waits until the swarm has noticed that the tasks of the backup have ended. It lists them as running at first.
    pub(crate) async fn await_new_tasks(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let cancel = context.cancel;
        let step = context.events.step("", "waiting for new tasks");
        let polled = poll_for("new tasks", cancel, POLL_INTERVAL, context.deadline(), || {
            self.find_outdated(access, cancel)
        });
        step.end_with(polled.await.and_then(|polled| match polled {
            Polled::Met(()) => Ok(()),
            Polled::Cancelled(_) => Err(ClusterError::Cancelled),
            Polled::Late(name) => {
                Err(ClusterError::request(format!("{name} has not started again")))
            }
        }))
    }

    async fn find_outdated(
        &self,
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<ControlFlow<(), String>, ClusterError> {
        let tasks = access.services().tasks(&[("desired-state", "running")], cancel).await?;
        let mut live = BTreeSet::new();
        for node in &access.reached {
            let own: Vec<Container> = node.engine.get_json("/containers/json", &[], cancel).await?;
            live.extend(own.into_iter().map(|container| container.id));
        }
        let outdated = self.0.iter().find(|(service, _)| {
            let own = tasks.iter().filter(|task| task.service_id == service.id);
            let containers = Vec::from_iter(own.filter_map(find_container));
            // A service with a paused update never converges, so this is the only wait for it.
            containers.is_empty() && Trouble::paused(service).is_some()
                || containers.iter().any(|id| !live.contains(*id))
        });
        Ok(outdated.map_or(ControlFlow::Break(()), |(one, _)| {
            ControlFlow::Continue(one.spec.name.clone())
        }))
    }

    /// Waits until the proxy reaches those that have host names.
    pub(crate) async fn request_routes(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let routes = Vec::from_iter(self.0.iter().filter_map(|(one, _)| Route::of_service(one)));
        let broken = await_routes(access, &routes, context).await?;
        if broken.is_empty() { Ok(()) } else { Err(ClusterError::SeveralNotConverged(broken)) }
    }

    /// Waits until they converge. A service that lacked tasks before may lack them again.
    pub(crate) async fn converge(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let settled = self.0.iter().filter(|(service, _)| Trouble::paused(service).is_none());
        let ids = Vec::from_iter(settled.map(|(service, _)| service.id.clone()));
        let mut broken = access.services().converge_all(&ids, context).await?;
        broken.retain(|short| {
            !self.0.iter().any(|(service, before)| {
                service.spec.name == short.service && (*before..short.wanted).contains(&short.good)
            })
        });
        if broken.is_empty() { Ok(()) } else { Err(ClusterError::SeveralNotConverged(broken)) }
    }
}

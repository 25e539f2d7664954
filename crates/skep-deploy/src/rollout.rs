//! The phases of a deployment.
//!
//! ```text
//! build ──► (plan again) ──► send ──► pin ──► create directories ──► apply in order ──► wait ──► prune
//! └─────────────────── no service has changed ──────────────────┘
//! ```
//!
//! Images are named by their content, so the phases after a build are only known once it has run.

mod answers;
mod attempt;
mod change;
mod routes;
mod spared;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::SystemTime,
};

use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_machine::HostEngine;
use skep_model::Events;
use skep_service::{
    Kind, Services,
    api::{Id, Service, UpdateState},
    converge::Shortfall,
    make::Resolve,
    routes::PROXY_STACK,
    schedule::SCHEDULER_STACK,
    spec::ServiceUpdate,
    stack::{Action, Condition, NAMESPACE_LABEL, Plan, StackError, Stacks, Step},
};
use tokio_util::sync::CancellationToken;

#[doc(hidden)]
pub use self::attempt::WayBack;
pub use self::{answers::await_routes, change::StackChange};
use crate::{
    alerts::ALERTS_STACK,
    backups::BACKUP_STACK,
    deployment::{
        Deployment, ImageBuilds, Preparations, VolumePin, prune_nodes, record_leaks,
        remove_expired_images,
    },
    earlier_releases::exclude_earlier_releases,
    images::{ImageSource, ImageTransfer, spread_private_images},
    ownership::{record_rollback, record_services, record_stack},
};

/// One phase of a deployment. Each skips what is so already.
#[derive(Debug, Clone)]
pub enum DeployPhase {
    Build(Box<ImageBuilds>),
    Send(Box<ImageTransfer>),
    Pin(Box<VolumePin>),
    /// Creates a directory of this host that a service binds.
    CreateDirectory(PathBuf),
    Apply(Arc<Rollout>),
    Wait(Arc<Rollout>),
    Prune(Arc<Rollout>),
    /// Instead of the last three, for a [watch](crate::watch) rule that restarts one service.
    Restart(Box<ServiceRestart>),
}

impl Preparations {
    /// Returns the phases that precede any change of a service, except the [`copies`](Self::copies).
    pub fn list_phases(&self) -> Vec<DeployPhase> {
        let Self { builds, transfers, pins, directories, .. } = self.clone();
        let builds = builds.into_iter().map(|builds| DeployPhase::Build(builds.into()));
        builds
            .chain(transfers.into_iter().map(|one| DeployPhase::Send(one.into())))
            .chain(pins.into_iter().map(|pin| DeployPhase::Pin(pin.into())))
            .chain(directories.into_iter().map(DeployPhase::CreateDirectory))
            .collect()
    }
}

/// The progress of a rollout.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum RolloutEvent<'a> {
    /// The objects are about to change, or a preview has planned them.
    Planned(&'a Arc<Rollout>),
    /// An object is about to be created, updated, kept or removed.
    Object(&'a Step),
    /// All objects are as the files have them. The services may not run yet.
    Applied(&'a Rollout),
}

/// Receives the progress of rollouts.
pub type RolloutObserver<'a> = &'a (dyn Fn(RolloutEvent<'_>) + Sync);

/// The deployment of a stack to an observed swarm, with what has run of it.
#[derive(Debug)]
pub struct Rollout {
    deployment: Deployment,
    stacks: Stacks,
    access: SwarmAccess,
    plan: Plan,
    needs: Preparations,
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The names of the services that were updated, except those that have failed since.
    updated: Vec<String>,
    /// The services to wait for.
    unsettled: Vec<Id>,
    /// The services that have not converged, or that the proxy does not reach; `None` until the wait has a result.
    broken: Option<BTreeSet<String>>,
    /// The service whose failure has kept its dependents unchanged.
    failed_dependency: Option<String>,
    /// Whether only a part of the objects could be applied, or the stack that takes over a host name has failed.
    is_aborted: bool,
    has_requested_routes: bool,
    is_pruned: bool,
    attempt: Option<attempt::Attempt>,
    way_back: Option<WayBack>,
    /// The automatic rollback, once it is applied.
    rollback: Option<Arc<Rollout>>,
}

impl Rollout {
    /// Observes the swarm. Changes nothing. The arguments are those of [`Deployment::plan`].
    ///
    /// # Errors
    /// As [`Deployment::plan`].
    pub async fn observe(
        deployment: &Deployment,
        stacks: &Stacks,
        access: &SwarmAccess,
        host: &HostEngine,
        loaded: &[ImageSource],
        context: Context<'_>,
    ) -> Result<Arc<Self>, ClusterError> {
        let (plan, mut needs) =
            Box::pin(deployment.plan(stacks, access, host, loaded, context)).await?;
        let changes = Vec::from_iter(plan.steps.iter().filter_map(StackChange::of_object));
        let is_upkeep = !changes.is_empty() && changes.iter().all(StackChange::only_protects_data);
        needs.pins.iter_mut().for_each(|pin| pin.is_upkeep = is_upkeep);
        Ok(Arc::new(Self {
            deployment: needs.fitted.take().map_or_else(|| deployment.clone(), |fitted| *fitted),
            stacks: stacks.clone(),
            access: access.clone(),
            plan,
            needs,
            progress: Mutex::default(),
        }))
    }

    /// Returns the changes of the stack's objects.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns what the nodes need first.
    pub fn needs(&self) -> &Preparations {
        &self.needs
    }

    /// Returns the texts of [`describe_changes`](Self::describe_changes).
    pub fn list_changes(&self) -> Vec<String> {
        self.describe_changes().into_iter().map(|change| change.text).collect()
    }

    /// Returns the lines of a plan: the objects that change, and what their tasks would lack.
    pub fn describe_changes(&self) -> Vec<StackChange> {
        let mut changes: Vec<_> =
            self.plan.steps.iter().filter_map(StackChange::of_object).collect();
        if [SCHEDULER_STACK, BACKUP_STACK, ALERTS_STACK].contains(&self.plan.stack.as_str()) {
            for change in &mut changes {
                change.is_upkeep = change.follows_from_release(&self.plan);
            }
        }
        for change in &mut changes {
            change.is_upkeep |= change.only_protects_data();
        }
        if !changes.is_empty() {
            changes.extend(
                self.needs.handovers.iter().chain(&self.needs.notes).map(StackChange::of_note),
            );
            changes.extend(self.needs.gaps.iter().map(|gap| StackChange::of_note(&gap.effect)));
        }
        changes.extend(self.needs.unanswered.iter().map(StackChange::of_note));
        changes
    }

    /// Refuses a plan that lacks the answer of a node.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`].
    pub fn check_answers(&self) -> Result<(), ClusterError> {
        let refuse = |reason| {
            ClusterError::refusal(reason, "run the command again, or restart that machine")
        };
        self.needs.unanswered.first().map_or(Ok(()), |reason| Err(refuse(reason)))
    }

    /// Passes on the warnings of the plan, and the plan itself.
    pub fn announce(self: &Arc<Self>, observer: RolloutObserver<'_>, events: &Events) {
        self.plan
            .warnings
            .iter()
            .chain(&self.needs.notes)
            .for_each(|text| events.warn("", text.trim_end()));
        observer(RolloutEvent::Planned(self));
    }

    /// Records where the new version of the stack is from.
    ///
    /// # Errors
    /// [`ClusterError::Engine`], [`ClusterError::Store`].
    pub async fn record(&self, cancel: &CancellationToken) -> Result<(), ClusterError> {
        let Some(cluster) = &self.access.cluster else { return Ok(()) };
        let checkout = self.deployment.options.checkout.as_deref();
        exclude_earlier_releases(cluster.home(), cluster.record())?;
        if self.restores().is_some() {
            record_rollback(cluster, &self.plan)?;
        } else {
            Box::pin(record_stack(cluster, checkout, &self.plan, cancel)).await?;
        }
        record_services(cluster, &self.deployment.project)?;
        skep_access::team::publish_state(cluster.home(), &cluster.record().name).await
    }

    /// Creates and updates the objects. `now` tells the time.
    ///
    /// # Errors
    /// [`ClusterError::Stack`]; [`ClusterError::NotConverged`] with a dependency whose dependents were left unchanged.
    pub async fn apply(
        &self,
        now: impl Fn() -> SystemTime,
        observer: RolloutObserver<'_>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Self { stacks, plan, deployment, .. } = self;
        let warn = |text: String| context.events.warn("", text);
        let tell = |step: &Step| {
            if step.kind == Kind::Service && matches!(step.action, Action::Update(_)) {
                self.progress().updated.push(step.name.clone());
            }
            observer(RolloutEvent::Object(step));
        };
        if plan.stack == SCHEDULER_STACK
            && self.describe_changes().iter().any(StackChange::replaces_scripts)
        {
            Box::pin(stacks.services().await_idle_scheduler(context.cancel)).await?;
        }
        self.record(context.cancel).await?;
        self.begin_revision(now(), context).await;
        // No service may change before its migration has completed.
        let mut conditions =
            deployment.workflow().dependencies.values().flat_map(|all| all.values());
        let has_migration = conditions.any(|condition| *condition == Condition::Completed);
        let applied = match deployment.options.detaches && !has_migration {
            true => stacks.apply(plan, tell, warn, context.cancel).await,
            false => {
                let mut workflow = deployment.workflow().clone();
                // A dependency whose node is down must not keep a broken version running, or hold up the other entrances.
                let is_strict = self.restores().is_none() && plan.stack != PROXY_STACK;
                for others in workflow.dependencies.values_mut() {
                    others.retain(|name, _| is_strict || self.awaits(name));
                }
                stacks.apply_in_order(plan, &workflow, tell, self.limit(context)).await
            }
        };
        if let Err(error @ StackError::Dependency { short, .. }) = &applied {
            warn(error.to_string());
            self.progress().updated.retain(|name| *name != short.service);
            self.progress().failed_dependency = Some(short.service.clone());
            return Err(ClusterError::NotConverged(short.clone()));
        }
        let mut deployed = applied?;
        observer(RolloutEvent::Applied(self));
        if let Some(cluster) = &self.access.cluster {
            let ids: Vec<_> = deployed.iter().map(|service| &service.id).collect();
            cluster.publish_services(stacks.services(), ids, context).await;
        }
        if !deployment.options.detaches {
            deployed.retain(|service| self.awaits(&service.name));
            let unsettled = stacks.list_unsettled(plan, &deployed, now(), context.cancel).await?;
            self.progress().unsettled = unsettled;
        }
        Ok(())
    }

    /// Waits until the applied services run. The other nodes then get their private images.
    ///
    /// # Errors
    /// [`ClusterError::SeveralNotConverged`], also for one service; [`ClusterError::Service`].
    pub async fn wait(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let silent = Events::none();
        let events = if self.deployment.options.is_quiet { &silent } else { context.events };
        let waiting = Context { events, ..self.limit(context) };
        let unsettled = self.progress().unsettled.clone();
        // A service that is down must not wait for the others before it gets its old version back.
        let is_fatal = |name: &str| self.can_roll_back() && self.fails_with(name);
        let broken =
            Box::pin(self.stacks.services().converge_until(&unsettled, &is_fatal, waiting)).await?;
        self.progress().updated.retain(|name| broken.iter().all(|one| one.service != *name));
        self.note_broken(broken)?;
        let logins = &self.deployment.options.credentials;
        if !logins.is_empty() && !self.deployment.options.detaches {
            let mut services = self.stacks.services().list(context.cancel).await?;
            services.retain(|one| one.spec.labels.get(NAMESPACE_LABEL) == Some(&self.plan.stack));
            Box::pin(spread_private_images(&self.access, services, logins, waiting)).await;
        }
        Ok(())
    }

    /// Returns whether the rollout waits for a service. It does not if the service would stay down in any version.
    fn awaits(&self, service: &str) -> bool {
        let restoration = self.deployment.restoration.as_ref();
        !self.needs.stranded.contains(service)
            && restoration.is_none_or(|one| !one.down_before.contains(service))
    }

    /// Records the result of a wait, and returns it as an error if a service is broken.
    fn note_broken(&self, broken: Vec<Shortfall>) -> Result<(), ClusterError> {
        let names = broken.iter().map(|short| short.service.clone());
        self.progress().broken.get_or_insert_default().extend(names);
        if broken.is_empty() { Ok(()) } else { Err(ClusterError::SeveralNotConverged(broken)) }
    }

    /// Returns whether the wait has ended, and no service has turned out to be broken.
    #[doc(hidden)]
    pub fn has_converged(&self) -> bool {
        let progress = self.progress();
        !progress.is_aborted && progress.broken.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Removes the services, secrets, configs, images and copied binds that neither the files nor a rollback need.
    ///
    /// # Errors
    /// [`ClusterError::Stack`], [`ClusterError::Engine`].
    pub async fn prune(
        &self,
        observer: RolloutObserver<'_>,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let tell = |step: &Step| observer(RolloutEvent::Object(step));
        if self.deployment.options.prunes {
            self.stacks.prune(&self.plan, tell, cancel).await?;
        }
        // Until now, the version with the earlier leaks could have returned.
        if let Some(cluster) = self.access.cluster.as_ref().filter(|_| self.restores().is_none())
            && record_leaks(cluster, &self.plan.stack, &self.needs.leaks)?
        {
            Box::pin(skep_access::team::publish_state(cluster.home(), &cluster.record().name))
                .await?;
        }
        self.progress().is_pruned = true;
        self.stacks.remove_old_versions(&self.plan, tell, cancel).await?;
        let expired = Box::pin(remove_expired_images(&self.access, &self.plan.stack, cancel));
        let unused = Box::pin(prune_nodes(&self.access, &self.plan, self.needs.has_copies, cancel));
        // Expired images only take space, and the deployment has warned of a history that cannot be read.
        tokio::join!(expired, unused).1
    }

    /// Returns the services that this rollout has updated, and that have neither failed nor been rolled back.
    ///
    /// # Errors
    /// [`ClusterError::Service`].
    pub async fn list_updated(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        let mut updated = self.progress().updated.clone();
        if !updated.is_empty() {
            let all = self.stacks.services().list(cancel).await?;
            updated.retain(|name| all.iter().any(|one| one.spec.name == *name && is_kept(one)));
        }
        Ok(updated)
    }

    /// Returns the services that it would have removed, had it come that far.
    pub fn list_unpruned(&self) -> Vec<&str> {
        let is_due = self.deployment.options.prunes && !self.progress().is_pruned;
        self.plan.pruned().filter(|_| is_due).map(|step| step.name.as_str()).collect()
    }

    fn limit<'a>(&self, context: Context<'a>) -> Context<'a> {
        context.within(self.deployment.options.timeout.unwrap_or(context.timeout))
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a service has its newest version, or is still on its way there.
fn is_kept(service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|update| &update.state);
    matches!(state, None | Some(UpdateState::None | UpdateState::Updating | UpdateState::Completed))
}

/// The replacement of a service's tasks, with another image if it has one.
#[derive(Debug, Clone)]
pub struct ServiceRestart {
    pub(crate) client: Services,
    pub(crate) service: Service,
    pub(crate) image: Option<String>,
}

impl ServiceRestart {
    /// Returns the service that is restarted.
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Begins the update, and does not wait for it.
    ///
    /// # Errors
    /// [`ClusterError::Service`].
    pub async fn run(&self, cancel: &CancellationToken) -> Result<(), ClusterError> {
        let update =
            ServiceUpdate { force: true, image: self.image.clone(), ..ServiceUpdate::default() };
        Ok(self.client.update(&self.service, &update, Resolve::Never, cancel).await.map(drop)?)
    }
}

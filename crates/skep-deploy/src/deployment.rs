//! What a stack needs besides its objects in the swarm.
//!
//! ```text
//! resolve binds ──► choose the images ──► name and pin the data ──► plan the objects ──► transfers, data that tasks would lack
//! ```
//!
//! A built image, and one whose name has moved, gets a name from its content: `localhost:0/shop_web:3f2a9c01b7de`. So Swarm
//! replaces tasks by the service's own settings, and a rollback finds the earlier image.
//!
//! A [`Rollout`](crate::rollout::Rollout) has the phases for such a plan.

mod anonymous;
mod bind_copies;
mod binds;
mod build;
mod credentials;
mod data;
mod defaults;
mod directories;
mod down_nodes;
mod dumps;
mod empty_volumes;
mod health_checks;
mod images;
mod leaks;
mod log_limits;
mod networks;
mod openings;
mod own_stacks;
mod pins;
mod previous_versions;
mod processors;
mod proxy_stack;
mod pruning;
mod pulls;
mod restoration;
mod retries;
mod single_service;
mod supplies;
mod unreached;
mod writers;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use secrecy::SecretString;
use skep_access::{
    ClusterError, ClusterRecord,
    connect::{nodes::SwarmAccess, observation::Queries},
};
use skep_context::Context;
use skep_data::volumes::{Adoption, DataGap, Depth, Inventory};
use skep_guest::Command;
use skep_machine::HostEngine;
use skep_model::{MachineName, Mount, Reason};
use skep_service::{
    api::{Service, Task},
    routes::{PROXY_STACK, Route},
    stack::{self, LocalImage, Project, ResolveImage, SecretFiles, Stacks, Workflow},
};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

pub(crate) use self::build::Builder;
pub(crate) use self::data::only_protects_data;
pub(crate) use self::pruning::{prune_nodes, remove_expired_images};
pub(crate) use self::restoration::describe_migrations;
#[doc(hidden)]
pub use self::supplies::Supplies;
pub use self::{
    bind_copies::{BindCopy, is_bind_copy, pass_bind_copies},
    binds::list_host_binds,
    build::ImageBuilds,
    leaks::record_leaks,
    openings::list_openings,
    pins::VolumePin,
    previous_versions::plan_rollback,
    pruning::remove_old_images,
    pulls::ImagePull,
    single_service::{ServiceData, ServicePlanner},
};
#[doc(hidden)]
pub use self::{
    networks::{advise_on_network, check_isolable},
    pins::list_services,
    writers::{advise_compose_down, is_foreign_writer},
};
use crate::{
    images::{ImageSource, ImageTransfer},
    node_program::{Installation, ProgramInstall, Purpose},
    ownership::Checkout,
    proxy::{Proxy, assignment::Assignment},
    revisions::Revision,
    scheduler,
};

/// A stack with the options of its deployment.
#[derive(Debug, Clone)]
pub struct Deployment {
    pub project: Project,
    pub resolve: ResolveImage,
    /// Whether services stay on the node of their data, as they do by default. Otherwise only existing pins stay.
    pub pins_volumes: bool,
    pub options: DeployOptions,
    workflow: Workflow,
    builds: Vec<build::ImageBuild>,
    /// Whether the node program has turned out to be unavailable for some nodes.
    lacks_program: bool,
    /// Whether it only stands for a change of one service, whose specification is complete.
    is_single_service: bool,
    /// The entrances of the proxy's stack, once it is fitted to a swarm.
    entrances: Assignment,
    pub(crate) restoration: Option<Box<restoration::Restoration>>,
    /// What the plan of a cluster knows beyond the cluster's record. Its planner sets this.
    pub outlook: Outlook,
}

/// How a stack is applied. By default, services change in the order of `depends_on`, are waited for, and none is removed.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct DeployOptions {
    /// Whether services that the files no longer have are removed. The stacks of a cluster's desired state always are.
    pub prunes: bool,
    /// Whether it ends once the last service has changed. Without a migration, all services then change at once.
    pub detaches: bool,
    /// Whether the wait has no events.
    pub is_quiet: bool,
    /// The time limit for services, instead of the context's.
    pub timeout: Option<Duration>,
    /// Values of `X-Registry-Auth` by the host of their registry. The nodes get them to pull images.
    pub credentials: BTreeMap<String, SecretString>,
    /// Whether read-only binds of this host's files are copied to the nodes, unless a mount has them. By default they
    /// are, unless a node has their path. The caller then runs [`Preparations::copies`].
    pub copies_binds: Option<bool>,
    /// Whether the stack returns to its last good revision if its services do not converge, as it does by default.
    pub rolls_back: bool,
    /// Whether the deployment follows an edit during a watch, and so gets no revision.
    #[doc(hidden)]
    pub is_draft: bool,
    /// The proxy of the stack's cluster file: see [`Proxy::add_to`].
    pub proxy: Option<Arc<Proxy>>,
    /// The stack's cluster file.
    #[doc(hidden)]
    pub checkout: Option<Arc<Checkout>>,
    /// The stacks of other projects, whose host names stay theirs.
    #[doc(hidden)]
    pub kept_stacks: BTreeSet<String>,
    /// Whether the cluster file gives an engine a logging driver or a log limit, which it may not have yet.
    #[doc(hidden)]
    pub has_engine_logging: bool,
    /// Whether a service may start to write to a volume while an old writer keeps running.
    pub allows_second_writer: bool,
    /// Whether the stack's cluster file has off-site backups, which the swarm may not have yet.
    pub has_backups: bool,
    /// Whether the user can be asked to add data of running services to the backups: directories, and files beside dumps.
    pub may_extend_backups: bool,
    /// The secret files of the whole cluster file.
    #[doc(hidden)]
    pub secret_files: Arc<SecretFiles>,
    /// Those of them that any stack of the file calls public.
    pub public_files: BTreeSet<PathBuf>,
    /// Whether the plan has the values of variables and arguments.
    pub shows_values: bool,
    /// The services that each stack of the cluster file will have. A stack that is removed has none.
    #[doc(hidden)]
    pub file_stacks: Arc<BTreeMap<String, Vec<Service>>>,
}

/// The parts of a cluster's desired state that concern its stacks.
#[derive(Debug, Clone, Default)]
pub struct Outlook {
    pub mounts: Option<Vec<Mount>>,
    /// Machines that will be removed.
    pub leaving: Vec<MachineName>,
    /// Whether scripts will run, which may create any path.
    pub runs_scripts: bool,
    /// Whether node labels will change, which may satisfy any constraint.
    pub changes_labels: bool,
    /// Whether the machines get images from archives, which count before those of this host.
    pub loads_archives: bool,
    /// Whether the stack is part of the desired state, and is removed when that no longer has it.
    pub is_owned: bool,
}

/// What must happen before a stack's objects are applied.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Preparations {
    /// The builds whose files have changed.
    pub builds: Option<ImageBuilds>,
    pub transfers: Vec<ImageTransfer>,
    pub pins: Vec<VolumePin>,
    /// Bound directories that do not exist on this host.
    pub directories: Vec<PathBuf>,
    /// Bound files that nodes lack.
    pub copies: Vec<BindCopy>,
    /// The nodes that lack the node program, which is also the automatic health check.
    #[doc(hidden)]
    pub health_check: Option<ProgramInstall>,
    /// The anonymous volumes of running tasks that get names.
    pub adoptions: Vec<Adoption>,
    /// The images that may declare volumes, and that no node has yet. The plan is only complete after these pulls.
    pub pulls: Vec<ImagePull>,
    /// The data that new tasks would lack.
    pub gaps: Vec<DataGap>,
    /// Why the deployment must wait for a node. A plan only shows that, because its earlier steps may repair the node.
    pub unanswered: Vec<String>,
    /// What the user may not expect to lose: the deployment or the secret of a colleague.
    pub risks: Vec<String>,
    /// The data that services would start without. The deployment is refused unless the user accepts that.
    pub losses: Vec<String>,
    /// What the user must confirm, by the service or the directory that it is about.
    pub confirmations: BTreeMap<String, String>,
    /// Whether the stack has or had copies of bound files, of which the nodes may keep old ones.
    pub(crate) has_copies: bool,
    /// What the running services leak to existing hosts. Any change of them is refused.
    pub leaks: Vec<Reason>,
    /// Further lines of the plan.
    pub(crate) notes: Vec<String>,
    /// The services whose tasks are replaced anyway, so that another plan can give them names for their data, pins and
    /// the defaults.
    renewed: BTreeSet<String>,
    /// A sentence for each volume whose old writers are stopped first.
    pub(crate) handovers: Vec<String>,
    /// The routes of the swarm's services, if the stack has any before or after the deployment.
    pub(crate) routes: Option<Vec<Route>>,
    /// The services whose nodes are all down. The rollout does not wait for them, because no other version would run either.
    pub(crate) stranded: BTreeSet<String>,
    /// The deployment that was planned instead, because the services of the proxy depend on the swarm.
    pub(crate) fitted: Option<Box<Deployment>>,
}

impl Preparations {
    /// Returns all that the user should know before the deployment: its risks, its losses and what must be confirmed.
    pub fn list_risks(&self) -> Vec<String> {
        self.risks.iter().chain(&self.losses).chain(self.confirmations.values()).cloned().collect()
    }
}

/// A swarm before a deployment.
struct Current<'a> {
    access: &'a SwarmAccess,
    services: Vec<Service>,
    tasks: Vec<Task>,
    inventory: OnceCell<Inventory>,
    /// The services of the deployment, once their binds have their paths on the nodes.
    planned: OnceLock<Vec<Service>>,
    /// The revisions of the stack, once a part of the plan has needed them.
    revisions: OnceCell<Vec<Revision>>,
}

impl<'a> Current<'a> {
    fn new(access: &'a SwarmAccess, services: Vec<Service>, tasks: Vec<Task>) -> Self {
        Self {
            access,
            services,
            tasks,
            inventory: OnceCell::new(),
            planned: OnceLock::new(),
            revisions: OnceCell::new(),
        }
    }

    /// Asks the nodes once, and only if a deployment needs it.
    async fn take_inventory(&self, cancel: &CancellationToken) -> Result<&Inventory, ClusterError> {
        let planned = self.planned.get().map_or(&[][..], Vec::as_slice);
        let take = || Box::pin(Inventory::take_for(self.access, planned, Depth::Names, cancel));
        self.inventory.get_or_try_init(take).await
    }

    fn find_service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.spec.name == name)
    }
}

impl Deployment {
    /// The first questions of a [`plan`](Self::plan) to the engines.
    #[doc(hidden)]
    pub const QUERIES: [Queries; 2] = [Queries::OBJECTS, Queries::DATA];

    /// Returns the commands that its [`plan`](Self::plan) may run on every node.
    #[doc(hidden)]
    pub fn list_host_queries(&self) -> Vec<Command> {
        let limits_logs = self.gets_defaults() && !self.options.has_engine_logging;
        let commands = [
            limits_logs.then(log_limits::build_query),
            self.find_purpose().map(|_| Installation::build_query()),
            self.copies_binds().then(bind_copies::build_query),
        ];
        commands.into_iter().flatten().collect()
    }

    /// Returns a deployment that only creates some of its services, with pins and without ports, and waits for none.
    #[doc(hidden)]
    #[must_use]
    pub fn to_draft_of(&self, names: &BTreeSet<String>) -> Self {
        let mut project = self.project.clone();
        project.services.retain(|service| names.contains(&service.name));
        for service in &mut project.services {
            service.spec["EndpointSpec"]["Ports"] = serde_json::json!([]);
        }
        let mut workflow = self.workflow.clone();
        workflow.builds.retain(|name, _| names.contains(name));
        workflow.dependencies.clear();
        let options = DeployOptions {
            prunes: false,
            detaches: true,
            is_draft: true,
            proxy: None,
            secret_files: Arc::default(),
            ..self.options.clone()
        };
        Self { resolve: self.resolve, options, ..Self::new(project, workflow) }
    }

    /// Returns a deployment that pins its data, is rolled back if it fails, and only looks up changed images.
    pub fn new(project: Project, workflow: Workflow) -> Self {
        let builds = build::ImageBuild::list(&workflow.builds);
        Self {
            project,
            resolve: ResolveImage::Changed,
            pins_volumes: true,
            options: DeployOptions { rolls_back: true, ..DeployOptions::default() },
            workflow,
            builds,
            lacks_program: false,
            is_single_service: false,
            entrances: Assignment::new(),
            restoration: None,
            outlook: Outlook::default(),
        }
    }

    /// Returns the builds, the order and the watched files.
    pub fn workflow(&self) -> &Workflow {
        &self.workflow
    }

    /// Returns whether nodes that join need a deployment, even if the stack has not changed.
    pub fn prepares_new_nodes(&self) -> bool {
        !self.options.credentials.is_empty() || self.find_purpose().is_some() || self.copies_binds()
    }

    fn copies_binds(&self) -> bool {
        self.options.copies_binds != Some(false)
            && !list_host_binds(&self.project, &self.workflow).is_empty()
    }

    /// Returns what the stack may need the node program for.
    fn find_purpose(&self) -> Option<Purpose> {
        self.find_own_purpose().or(self.may_check_health().then_some(Purpose::HealthCheck))
    }

    /// Returns the proxy, if this is its stack.
    pub fn as_proxy(&self) -> Option<&Proxy> {
        self.options.proxy.as_deref().filter(|_| self.project.stack == PROXY_STACK)
    }

    /// Returns a client for the swarm of `access`, with the options of this deployment.
    pub fn connect(&self, access: &SwarmAccess) -> Stacks {
        let stacks = Stacks::new(&access.manager)
            .with_pruning(self.options.prunes)
            .with_shown_values(self.options.shows_values);
        let engines = access.reached.iter().map(|node| (node.id.clone(), node.engine.clone()));
        let stacks = stacks.with_node_engines(engines.collect());
        let credentials = self.options.credentials.iter();
        credentials.fold(stacks, |stacks, (host, auth)| stacks.with_registry_auth(host, auth))
    }

    /// Returns all its builds, unless it has none, or no engine is available yet.
    pub async fn list_builds(
        &self,
        host: &HostEngine,
        access: Option<&SwarmAccess>,
        context: Context<'_>,
    ) -> Option<ImageBuilds> {
        self.builds.first()?;
        Some(ImageBuilds::new(
            Some(Builder::choose(host, access, context.cancel).await?),
            self.builds.clone(),
        ))
    }

    /// Returns the changes of the stack's objects, and what they need first. Changes nothing. An image that is not built yet
    /// has the tag `next`. `loaded` are images that the machines will have by then.
    ///
    /// # Errors
    /// As [`Stacks::plan`]; [`ClusterError::Guarded`] if a service could not reach its data or a bound path.
    pub async fn plan(
        &self,
        stacks: &Stacks,
        access: &SwarmAccess,
        host: &HostEngine,
        loaded: &[ImageSource],
        context: Context<'_>,
    ) -> Result<(stack::Plan, Preparations), ClusterError> {
        let cancel = context.cancel;
        let (observation, access) = &access.observe(&Self::QUERIES);
        access.cluster.iter().for_each(|one| observation.run_early(one, self.list_host_queries()));
        let stacks = &stacks.observed(observation.responses());
        let services = stacks.services();
        let label = format!("{}={}", stack::NAMESPACE_LABEL, self.project.stack);
        let filters = [("label", label.as_str())];
        let (services, tasks) =
            tokio::try_join!(services.list(cancel), services.tasks(&filters, cancel))?;
        let current = Current::new(access, services, tasks);
        let fitted = self.fit_entrances(&current)?.map(Box::new);
        let deployment = fitted.as_deref().unwrap_or(self);
        let plan_changes = async |renewed: &BTreeSet<String>| {
            Box::pin(deployment.plan_changes(stacks, &current, host, loaded, renewed, context))
                .await
        };
        let (mut plan, mut needs) = plan_changes(&BTreeSet::new()).await?;
        if !needs.renewed.is_empty() {
            (plan, needs) = plan_changes(&needs.renewed).await?;
        }
        Ok((plan, Preparations { fitted, ..needs }))
    }

    /// Without `renewed` services, the plan ends early if it finds some.
    async fn plan_changes(
        &self,
        stacks: &Stacks,
        current: &Current<'_>,
        host: &HostEngine,
        loaded: &[ImageSource],
        renewed: &BTreeSet<String>,
        context: Context<'_>,
    ) -> Result<(stack::Plan, Preparations), ClusterError> {
        let cancel = context.cancel;
        let access = current.access;
        let mut project = self.project.clone();
        let mut needs = Preparations::default();
        let mut warnings = Vec::new();
        if let Some(cluster) = &access.cluster {
            if networks::is_isolated(cluster) {
                check_isolable(&project)?;
            }
            needs =
                Box::pin(self.resolve_binds(&mut project, cluster.record(), Some(current), cancel))
                    .await?;
            let mut mounts = current
                .services
                .iter()
                .filter(|one| self.is_own(one))
                .flat_map(|one| one.spec.task_template.container_spec.mounts());
            needs.has_copies = !needs.copies.is_empty()
                || self.options.copies_binds == Some(true)
                || mounts.any(|mount| is_bind_copy(mount.source));
            if !needs.copies.is_empty()
                || self.restoration.is_some() && self.options.copies_binds == Some(true)
            {
                Box::pin(bind_copies::plan_copies(
                    &project,
                    &mut needs,
                    &mut warnings,
                    access,
                    cancel,
                ))
                .await?;
            }
        }
        current.planned.get_or_init(|| pins::list_services(&project));
        Box::pin(networks::add_options(&mut project, access, self.restoration.is_some(), cancel))
            .await?;
        warnings.extend(self.plan_routes(&mut project, current, &mut needs)?);
        let has_file = self.options.checkout.is_some();
        warnings.extend(scheduler::describe_obstacle(
            &project,
            &current.services,
            &access.nodes,
            has_file,
        ));
        let (built, builds) =
            Box::pin(build::find_built(&self.builds, host, Some(access), cancel)).await?;
        let images = Box::pin(self.choose_images(current, host, &built, loaded, cancel)).await?;
        warnings.extend(images.warnings);
        needs.unanswered.extend(images.unanswered);
        let defaults = &mut defaults::Defaults::read(access, renewed, cancel).await?;
        self.configure_entrances(&mut project, current, defaults);
        Box::pin(self.limit_logs(&mut project, current, defaults, cancel)).await?;
        let choices = images.choices;
        let built = choices.iter().filter_map(images::ImageChoice::to_processor).collect();
        processors::exclude_processors(&mut project, &built, &access.nodes, &current.services);
        let placed = self.place_data(&mut project, current, &choices, renewed, &mut needs, cancel);
        warnings.extend(Box::pin(placed).await?);
        let checks =
            self.plan_health_checks(&mut project, current, &choices, defaults, &mut needs, cancel);
        warnings.extend(Box::pin(checks).await?);
        Box::pin(self.plan_own_stack(&mut project, current, &mut needs, cancel)).await?;
        Box::pin(self.check_new_entrances(current, &needs, cancel)).await?;
        // A later entry of a service replaces an earlier one.
        let pulled =
            self.workflow.always_pulled.iter().map(|name| (name.clone(), LocalImage::Pushed));
        let local = pulled.chain(choices.iter().map(images::ImageChoice::to_entry));
        let local = local.chain(own_stacks::list_empty_images(&project));
        let stacks =
            stacks.clone().with_local_images(local.chain(self.list_restored_images()).collect());
        let mut plan = Box::pin(stacks.plan(&project, self.resolve, cancel)).await?;
        Box::pin(networks::check_names(&plan, access, cancel)).await?;
        self.plan_retries(&mut plan, current);
        plan.restart_dependents(&self.workflow);
        if renewed.is_empty() {
            needs.renewed =
                Box::pin(self.list_renewed(&plan, &project, current, &choices, cancel)).await?;
            needs.renewed.extend(defaults.list_due(&plan));
            if !needs.renewed.is_empty() {
                return Ok((plan, needs));
            }
        }
        needs.leaks = Box::pin(self.review_leaks(&plan, access, cancel)).await?;
        Box::pin(self.respect_revisions(&mut plan, access, cancel)).await?;
        Box::pin(self.plan_credentials(&mut plan, current, cancel)).await?;
        let desired = pins::list_desired(&project, Some(current));
        Box::pin(unreached::check_new_images(&desired, &plan, current, cancel)).await?;
        needs.transfers =
            Box::pin(images::plan_transfers(&choices, &plan, access, &mut warnings, cancel))
                .await?;
        warnings.extend(self.plan_down_nodes(&desired, current, &mut needs));
        Box::pin(self.plan_handovers(&mut plan, &desired, current, &mut needs, context)).await?;
        Box::pin(self.adopt_pruned(&plan, current, &mut needs, cancel)).await?;
        if self.restoration.as_ref().is_some_and(|one| !one.is_automatic) {
            needs.confirmations.extend(list_openings(
                &current.services,
                &desired,
                access.cluster.as_ref(),
            )?);
        }
        let changed = data::list_changed(&plan).collect();
        warnings.extend(
            Box::pin(self.review_data(&changed, &desired, current, &mut needs, cancel)).await?,
        );
        if let Some((cluster, checkout)) =
            access.cluster.as_ref().zip(self.options.checkout.as_ref())
        {
            let risks = checkout.list_risks(cluster, &project.stack, Some(&plan), cancel);
            needs.risks.extend(Box::pin(risks).await?);
        }
        warnings.extend(needs.unanswered.iter().cloned());
        plan.warnings.extend(warnings);
        Ok((plan, Preparations { builds, ..needs }))
    }

    /// Refuses binds of paths that only this host has, without asking a node.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`].
    #[doc(hidden)]
    pub async fn check_binds(
        &self,
        record: &ClusterRecord,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        self.resolve_binds(&mut self.project.clone(), record, None, cancel).await.map(drop)
    }

    /// Returns what is known about the preparations for a cluster that has no machines yet.
    pub async fn plan_for_new_cluster(
        &self,
        record: &ClusterRecord,
        host: &HostEngine,
        context: Context<'_>,
    ) -> Result<Preparations, ClusterError> {
        if record.driver.is_public() {
            self.refuse_leaks(context.cancel).await?;
        }
        let of_binds =
            self.resolve_binds(&mut self.project.clone(), record, None, context.cancel).await?;
        Ok(Preparations {
            builds: build::find_built(&self.builds, host, None, context.cancel).await?.1,
            pins: self.list_new_pins(),
            health_check: self.find_purpose().map(ProgramInstall::for_new_cluster),
            ..of_binds
        })
    }
}

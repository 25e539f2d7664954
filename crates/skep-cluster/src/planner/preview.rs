//! A plan for a cluster, with the services and images that it needs.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{BoxFuture, OptionFuture, join_all, try_join_all};
use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home,
    connect::{answers::Scope, nodes::SwarmAccess, observation::Observation},
    drivers,
    state::quorum::without_leader,
};
use skep_context::Context;
use skep_deploy::{
    deployment::{Deployment, Preparations},
    images,
    proxy::{Proxy, ProxyPreview},
    rollout::{Rollout, StackChange},
};
use skep_lifecycle::{
    guard::keep_registry,
    machines::{drift::Repair, unfinished::is_unfinished},
};
use skep_model::{ClusterName, MachineName, Role};
use skep_service::{
    Kind, Services,
    api::{Service, TaskState},
    health::Unhealthy,
    placement::find_inactive_node,
    routes::PROXY_STACK,
    schedule::SCHEDULER_STACK,
    spec::image::registry,
    stack::{self, Action, NAMESPACE_LABEL, TaskEffect},
};
use skep_spec::{ClusterSpec, file::Availability};
use tokio_util::sync::CancellationToken;

use super::{
    Plan, Preview, UnhealthyService, has_place,
    phases::{Phases, describe_deployment},
    plan_steps, skip_hosts,
};
use crate::{
    observe::{Observed, ask_early, observe_cluster},
    operation::{Operation, Step},
    state::ClusterState,
};

/// Returns the plan for a cluster. Changes nothing.
///
/// # Errors
/// As [`preview`].
pub async fn plan(
    home: &Home,
    name: &ClusterName,
    spec: impl Into<ClusterSpec>,
    context: Context<'_>,
) -> Result<Plan, ClusterError> {
    Ok(preview(home, name, spec, context).await?.plan)
}

/// Returns the plan for a cluster, and the services that have not converged. Changes nothing.
///
/// # Errors
/// [`ClusterError::Conflict`] if existing machines cannot be changed as `spec` requires; [`ClusterError::Preflight`] if
/// its driver cannot create or start them; [`ClusterError::NoSwarm`] if the swarm lost its managers or their quorum;
/// [`ClusterError::Image`], [`ClusterError::Stack`]; errors of the driver and the engines.
pub async fn preview(
    home: &Home,
    name: &ClusterName,
    spec: impl Into<ClusterSpec>,
    context: Context<'_>,
) -> Result<Preview, ClusterError> {
    let mut spec = spec.into();
    let observation = begin_observation(home, name, &spec);
    let home = &observation.include_store(home);
    let observed = observe_cluster(home, name, &mut spec, context).await?;
    let preview = preview_of(home, name, &spec, &observed, context).await?;
    let mut additional = Box::pin(plan_additional(&preview.plan, &spec, &observed, context)).await;
    additional.retain(|operation| !is_shown_as_load(operation, &preview.plan));
    additional.extend(preview.additional);
    Ok(Preview { additional, ..preview })
}

/// Begins the observation for a [`preview`], and sends its first questions.
pub(crate) fn begin_observation(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
) -> Observation {
    let observation = Observation::begin(home);
    // `observe_cluster` reports a record that cannot be read.
    if let Ok(cluster) = Cluster::open(home, name)
        && !spec.deployments.is_empty()
    {
        let commands = spec.deployments.iter().flat_map(Deployment::list_host_queries);
        ask_early(&observation, &cluster, commands.collect());
        Deployment::QUERIES.iter().for_each(|queries| observation.ask_early(&cluster, *queries));
    }
    observation
}

/// Returns whether an operation copies an image to machines that a step loads it onto.
fn is_shown_as_load(operation: &Operation, plan: &Plan) -> bool {
    let Operation::CopyImage { image: copied, to, .. } = operation else { return false };
    let is_copied = |image: &str| image == copied || image.strip_suffix(":latest") == Some(copied);
    plan.steps.iter().any(|step| {
        matches!(step, Step::Image { image, machines } if is_copied(image) && to.iter().all(|one| machines.contains(one)))
    })
}

/// Returns the plan for an observed cluster.
pub(crate) fn preview_of<'a>(
    home: &'a Home,
    name: &'a ClusterName,
    spec: &'a ClusterSpec,
    observed: &'a Observed,
    context: Context<'a>,
) -> BoxFuture<'a, Result<Preview, ClusterError>> {
    // Without the box, each crate that awaits a plan would compile all planners again.
    Box::pin(plan_observed(home, name, spec, observed, context))
}

async fn plan_observed(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    observed: &Observed,
    context: Context<'_>,
) -> Result<Preview, ClusterError> {
    let Observed { cluster, target, state: found, .. } = observed;
    let meant = ClusterState::of_spec(spec, target, found);
    let mut steps = plan_steps(found, &meant);
    if let Some(cluster) = cluster {
        let record = cluster.record();
        let survey = &observed.survey;
        refuse_lost_registry(record, &steps)?;
        // Nodes and services cannot be compared without a leader, and no step would bring one back.
        if let Some(swarm) = without_leader(record, survey)
            && !steps.iter().any(Step::is_about_machines)
            && !is_unfinished(home, name)
        {
            return Err(ClusterError::no_swarm(name, survey.doubt(swarm)));
        }
    }
    let mut sources = images::open(home, &spec.images, context).await?;
    if let Some(cluster) = cluster {
        sources = Box::pin(images::prefer_later_builds(
            Scope { cluster, machines: &[], context },
            &sources,
        ))
        .await?
        .0;
    }
    let lacking = image_steps(cluster.as_ref(), &sources, &meant, context).await?;
    let mut preview = Preview::of_observed(name, observed);
    let is_new = found.machines.is_empty();
    let stacks = spec.stacks.as_deref().unwrap_or_default();
    let deployments = Vec::from_iter(stacks.iter().map(|project| {
        let mut deployment = describe_deployment(project, spec, &observed.target);
        deployment.outlook.runs_scripts = steps.iter().any(|step| matches!(step, Step::Run { .. }));
        deployment.outlook.changes_labels =
            steps.iter().any(|step| matches!(step, Step::Labels { .. }));
        deployment
    }));
    let comparisons = deployments
        .iter()
        .map(|one| Box::pin(compare_stack(home, one, stacks, observed, &sources, context)));
    let is_of_file = |stack: &str| stacks.iter().any(|project| project.stack == stack);
    let (comparisons, troubled) = tokio::join!(
        join_all(Vec::from_iter(comparisons)),
        OptionFuture::from((!stacks.is_empty()).then(|| Box::pin(list_troubled(
            observed,
            is_of_file,
            context.cancel
        ))))
    );
    let mut services = Vec::new();
    // The error is that of the first stack, whichever fails sooner.
    for (deployment, changes) in deployments.iter().zip(comparisons) {
        services.extend(preview.add_stack(home, deployment, changes?, observed, &steps));
    }
    let is_deployed = |name: &str| {
        services.iter().any(|step| matches!(step, Step::Stack { stack, .. } if stack == name))
    };
    let mut troubled = troubled.transpose()?.unwrap_or_default();
    troubled.retain(|one| {
        !one.service.spec.labels.get(NAMESPACE_LABEL).is_some_and(|own| is_deployed(own))
    });
    let unhealthy = Box::pin(describe_unhealthy(observed, &troubled, context.cancel)).await?;
    services.extend(plan_new_credentials(spec, &unhealthy));
    if let Some(cluster) = cluster.as_ref().filter(|_| spec.stacks.is_some()) {
        let kept = observed.ownership.list_kept_stacks();
        // A file that leaves the proxy or the scheduler to another project still needs it.
        let uses_proxy = spec.checkout.as_ref().is_some_and(|one| one.source.uses_proxy);
        let uses_scheduler = spec.checkout.as_ref().is_some_and(|one| one.source.uses_scheduler);
        let is_wanted = |stack: &String| {
            stacks.iter().any(|project| project.stack == *stack)
                || kept.contains(stack)
                || uses_proxy && stack == PROXY_STACK
                || uses_scheduler && stack == SCHEDULER_STACK
        };
        for stack in cluster.record().stacks.iter().filter(|stack| !is_wanted(stack)) {
            if let Some(checkout) = &spec.checkout {
                preview.risks.extend(
                    Box::pin(checkout.list_risks(cluster, stack, None, context.cancel)).await?,
                );
            }
            services.push(Step::RemoveStack { stack: stack.clone() });
        }
    }
    if spec.checkout.is_some() {
        preview.doubts = observed.ownership.list_warnings(|name| {
            services.iter().any(|step| matches!(step, Step::Stack { stack, .. } | Step::RemoveStack { stack } if stack == name))
        });
    }
    // Before removals, so that tasks can move, and find their images there.
    let goes = |step: &Step| matches!(step, Step::Demote { .. } | Step::Remove { .. });
    let place = steps.iter().position(goes).unwrap_or(steps.len());
    steps.splice(place..place, lacking.into_iter().chain(services));
    skip_hosts(&mut steps, &observed.skipped_hosts);
    let managers = |state: &ClusterState| {
        state.machines.values().filter(|machine| machine.role == Role::Manager).count()
    };
    let managers = (managers(found), managers(&meant));
    let stops_services = !is_new && has_place(found, found) && !has_place(found, &meant);
    let plan = Plan { cluster: name.clone(), steps, managers, stops_services };
    Preview { unhealthy, ..preview }.with_plan(home, plan, spec, observed)
}

impl Preview {
    /// Returns a preview without steps.
    fn of_observed(name: &ClusterName, observed: &Observed) -> Self {
        Self {
            plan: Plan {
                cluster: name.clone(),
                steps: Vec::new(),
                managers: (0, 0),
                stops_services: false,
            },
            unhealthy: Vec::new(),
            warnings: drivers::check_warnings(&observed.checks).collect(),
            additional: Vec::new(),
            operations: Vec::new(),
            updates: Vec::new(),
            changes: BTreeMap::new(),
            risks: [observed.risks.clone(), observed.losses.clone()].concat(),
            losses: observed.losses.clone(),
            confirmations: BTreeMap::new(),
            refusal: observed.ownership.find_refusal(),
            effects: Default::default(),
            doubts: Vec::new(),
            drift: drivers::check_warnings(&observed.network.drift.checks).collect(),
            skipped_hosts: observed.skipped_hosts.clone(),
            has_leader: observed.manager.is_some(),
            has_hosts: observed.target.driver.adopts_hosts(),
        }
    }

    /// Returns the preview of a plan that a program has made before. Each stack is looked at when it is deployed.
    pub(crate) fn of_shown(
        home: &Home,
        plan: Plan,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<Self, ClusterError> {
        Self::of_observed(&plan.cluster, observed).with_plan(home, plan, spec, observed)
    }

    fn with_plan(
        self,
        home: &Home,
        plan: Plan,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<Self, ClusterError> {
        let phases = Phases::new(&plan.steps, spec, observed);
        let first = phases.for_machines(home, &plan.cluster, phases.needs_assembly())?;
        let phases = first.into_iter().chain(phases.for_swarm(&observed.target, &[]));
        let operations = phases.flat_map(|phase| phase.operations).collect();
        Ok(Self { plan, operations, ..self })
    }

    /// Adds what a stack needs, and returns its step. `steps` are those for the machines.
    fn add_stack(
        &mut self,
        home: &Home,
        deployment: &Deployment,
        found: StackChanges,
        observed: &Observed,
        steps: &[Step],
    ) -> Option<Step> {
        let project = &deployment.project;
        let StackChanges { mut changes, mut needs, updated, proxy } = found;
        for pin in &mut needs.pins {
            // The host that has the data has not joined yet.
            if pin.is_empty && !pin.volumes.is_disjoint(&observed.adopted_volumes) {
                (pin.is_empty, pin.node) = (false, None);
            }
        }
        self.updates.extend(updated);
        needs.leaks.retain(|leak| !self.warnings.contains(leak));
        self.warnings.append(&mut needs.leaks);
        self.risks.extend(needs.list_risks());
        self.losses.extend(needs.losses.clone());
        self.confirmations.extend(needs.confirmations.clone());
        changes.extend(proxy.changes.into_iter().map(|text| {
            let mut change = StackChange::of_note(text);
            change.is_upkeep = proxy.is_upkeep;
            change
        }));
        self.warnings.extend(proxy.warnings.into_iter().map(Into::into));
        deployment.announce_builds(&mut needs, &observed.adopted_processors, home);
        let mut needs = Operation::of_preparations(&needs);
        let has_new_nodes =
            steps.iter().any(|step| matches!(step, Step::Make { .. } | Step::Join { .. }));
        if changes.is_empty() && !needs.is_empty() {
            let mut change = StackChange::of_note("prepare the nodes");
            change.is_upkeep = !has_new_nodes && needs.iter().all(Operation::is_upkeep);
            changes.push(change);
        } else if changes.is_empty() && has_new_nodes && deployment.prepares_new_nodes() {
            changes.push(StackChange::of_note("prepare the new nodes"));
        }
        // The scheduler and the backups need the same program.
        needs.retain(|one| {
            !self.additional.iter().any(|earlier| {
                matches!((earlier, one), (Operation::InstallHealthCheck(earlier), Operation::InstallHealthCheck(one)) if earlier.includes(one))
            })
        });
        self.additional.extend(needs);
        if changes.is_empty() {
            return None;
        }
        let texts = changes.iter().map(|change| change.text.clone()).collect();
        self.changes.insert(project.stack.clone(), changes);
        Some(Step::Stack { stack: project.stack.clone(), changes: texts })
    }
}

/// Compares a stack with the swarm, and the proxy's stack also with the running proxy. `stacks` are all those of the spec.
async fn compare_stack(
    home: &Home,
    deployment: &Deployment,
    stacks: &[stack::Project],
    observed: &Observed,
    loaded: &[images::ImageSource],
    context: Context<'_>,
) -> Result<StackChanges, ClusterError> {
    let proxy = async {
        match deployment.as_proxy() {
            Some(proxy) => preview_proxy(home, proxy, stacks, observed, context.cancel).await,
            None => Ok(ProxyPreview::default()),
        }
    };
    let objects = Box::pin(stack_changes(home, deployment, observed, loaded, context));
    let (changes, proxy) = tokio::join!(objects, Box::pin(proxy));
    let changes = changes?;
    Ok(StackChanges { proxy: proxy?, ..changes })
}

async fn preview_proxy(
    home: &Home,
    proxy: &Proxy,
    stacks: &[stack::Project],
    observed: &Observed,
    cancel: &CancellationToken,
) -> Result<ProxyPreview, ClusterError> {
    let access = match &observed.manager {
        Some(engine) => {
            Some(SwarmAccess::connect(engine, observed.cluster.as_ref(), cancel).await?)
        }
        None if observed.state.machines.is_empty() => None,
        None => return Ok(ProxyPreview::default()),
    };
    let stacks = Vec::from_iter(stacks.iter().map(|project| project.stack.clone()));
    let mut record = observed.target.clone();
    let kept = observed.ownership.list_kept_stacks();
    record.stacks.retain(|stack| !kept.contains(stack));
    let preview = proxy.preview(&record, &stacks, access.as_ref(), home.now(), cancel).await?;
    Ok(preview.with_rate_limit(home))
}

/// Returns a step for each stack whose nodes cannot pull an image, perhaps because their credentials have expired. Other
/// unchanged stacks get none: the update that carries credentials replaces the version for a rollback.
fn plan_new_credentials(spec: &ClusterSpec, unhealthy: &[UnhealthyService]) -> Vec<Step> {
    let lacks_image =
        |name: &str| unhealthy.iter().any(|one| one.service == name && one.is_rejected);
    let due = spec.deployments.iter().filter(|one| {
        one.project.services.iter().any(|service| {
            lacks_image(&service.name)
                && one.options.credentials.contains_key(registry(&service.image))
        })
    });
    due.map(|one| Step::Stack {
        stack: one.project.stack.clone(),
        changes: vec!["pass the registry credentials to the nodes".into()],
    })
    .collect()
}

/// Returns the operations of a plan that have no [`Step`]. Copies that cannot be planned yet are announced when they run.
pub(crate) async fn plan_additional(
    plan: &Plan,
    spec: &ClusterSpec,
    observed: &Observed,
    context: Context<'_>,
) -> Vec<Operation> {
    let mut operations = Phases::new(&plan.steps, spec, observed).list_additional();
    let (Some(cluster), Some(_)) = (&observed.cluster, &observed.manager) else {
        return operations;
    };
    let mut new = Vec::new();
    let mut joining = Vec::new();
    let mut drained = Vec::new();
    for step in &plan.steps {
        match step {
            Step::Make { machine, .. } => new.push(machine.clone()),
            Step::Join { machine, .. } => joining.push(machine.clone()),
            Step::Remove { machine, .. }
            | Step::Availability { machine, to: Availability::Drain } => {
                drained.extend(observed.survey.node_of(machine).map(|node| node.id.clone()));
            }
            _ => {}
        }
    }
    let for_services = images::plan_copies_for_services(cluster, &joining, &new, context).await;
    let for_drain = images::plan_copies_for_drain(cluster, &drained, context).await;
    let copies = [for_services, for_drain].into_iter().flatten().flatten();
    operations.extend(copies.map(|copy| Operation::copy_image(copy, false)));
    operations
}

/// Returns an error if the plan deletes the registry's machine, and with it all images. Machines are only removed after
/// all other steps, so the error would come late.
fn refuse_lost_registry(record: &ClusterRecord, steps: &[Step]) -> Result<(), ClusterError> {
    if steps.contains(&Step::RemoveRegistry) {
        return Ok(());
    }
    let going = steps.iter().filter_map(|step| match step {
        Step::Remove { machine, .. } => Some(machine.clone()),
        _ => None,
    });
    keep_registry(record, &going.collect::<Vec<_>>())
}

/// Returns the steps for images that machines lack, including new machines.
async fn image_steps(
    cluster: Option<&Cluster>,
    sources: &[images::ImageSource],
    meant: &ClusterState,
    context: Context<'_>,
) -> Result<Vec<Step>, ClusterError> {
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    let mut lacking: BTreeMap<String, BTreeSet<MachineName>> = BTreeMap::new();
    let mut there = BTreeSet::new();
    if let Some(cluster) = cluster {
        let scope = Scope { cluster, machines: &[], context };
        for (machine, images) in images::lacking(scope, sources).await? {
            there.insert(machine.clone());
            for image in images {
                lacking.entry(image).or_default().insert(machine.clone());
            }
        }
    }
    for machine in meant.machines.keys().filter(|machine| !there.contains(*machine)) {
        for image in sources.iter().flat_map(images::ImageSource::names) {
            lacking.entry(image).or_default().insert(machine.clone());
        }
    }
    let is_wanted = |name: &MachineName| meant.machines.contains_key(name);
    let step = |(image, machines): (String, BTreeSet<MachineName>)| {
        let machines: Vec<_> = machines.into_iter().filter(is_wanted).collect();
        (!machines.is_empty()).then_some(Step::Image { image, machines })
    };
    Ok(lacking.into_iter().filter_map(step).collect())
}

/// Returns the unhealthy services of the selected stacks.
async fn list_troubled(
    observed: &Observed,
    is_meant: impl Fn(&str) -> bool,
    cancel: &CancellationToken,
) -> Result<Vec<Unhealthy>, ClusterError> {
    let Some((cluster, engine)) = observed.cluster.as_ref().zip(observed.manager.as_ref()) else {
        return Ok(Vec::new());
    };
    let is_meant = |service: &Service| {
        service.spec.labels.get(NAMESPACE_LABEL).is_some_and(|stack| is_meant(stack))
    };
    Ok(Services::new(engine).unhealthy(is_meant, cluster.home().now(), cancel).await?)
}

/// Returns unhealthy services with their causes.
async fn describe_unhealthy(
    observed: &Observed,
    unhealthy: &[Unhealthy],
    cancel: &CancellationToken,
) -> Result<Vec<UnhealthyService>, ClusterError> {
    let Some((cluster, engine)) = observed.cluster.as_ref().zip(observed.manager.as_ref()) else {
        return Ok(Vec::new());
    };
    let services = Services::new(engine);
    let swarm = observed.survey.swarm_of_cluster(cluster.record());
    let nodes = swarm.and_then(|swarm| swarm.nodes.as_deref()).unwrap_or_default();
    let steps = unhealthy.iter().map(async |one| {
        let mut cause = services.cause_of(one, cancel).await?;
        if let Some(cause) = &mut cause {
            cluster.add_details(cause, cancel).await;
        }
        Ok(UnhealthyService {
            service: one.service.spec.name.clone(),
            trouble: one.trouble.to_string(),
            inactive_node: find_inactive_node(&one.service, nodes).map(|node| node.called().into()),
            is_rejected: cause.as_ref().is_some_and(|cause| {
                cause.state == TaskState::Rejected || cause.missing_image().is_some()
            }),
            cause: cause.map(|cause| cause.to_string()).unwrap_or_default(),
        })
    });
    try_join_all(steps).await
}

#[derive(Default)]
struct StackChanges {
    changes: Vec<StackChange>,
    needs: Preparations,
    updated: Vec<stack::Step>,
    proxy: ProxyPreview,
}

/// Returns the changes of a stack's objects. If no manager responds, they are only known when the plan is executed.
async fn stack_changes(
    home: &Home,
    deployment: &Deployment,
    observed: &Observed,
    loaded: &[images::ImageSource],
    context: Context<'_>,
) -> Result<StackChanges, ClusterError> {
    let Some(engine) = &observed.manager else {
        if !observed.state.machines.is_empty() {
            let mut comparison = StackChange::of_note("compare its services");
            comparison.effect = TaskEffect::Replaces;
            let changes = vec![comparison];
            return Ok(StackChanges { changes, ..StackChanges::default() });
        }
        let changes = deployment
            .project
            .services
            .iter()
            .filter_map(|service| {
                StackChange::of_object(&stack::Step::new(
                    Kind::Service,
                    &service.name,
                    Action::Create,
                ))
            })
            .collect();
        let needs =
            deployment.plan_for_new_cluster(&observed.target, home.engine(), context).await?;
        return Ok(StackChanges { changes, needs, ..StackChanges::default() });
    };
    let mut access =
        SwarmAccess::connect(engine, observed.cluster.as_ref(), context.cancel).await?;
    // The hosts have their names back before the stacks are deployed.
    for repair in observed.network.drift.repairs.iter().filter(|one| one.repair == Repair::Name) {
        let id = observed.target.machine(repair.machine.as_str()).and_then(|one| one.node.as_ref());
        for node in access.nodes.iter_mut().filter(|node| Some(&node.id) == id) {
            node.hostname = repair.machine.to_string();
        }
    }
    let stacks = deployment.connect(&access);
    let rollout =
        Rollout::observe(deployment, &stacks, &access, home.engine(), loaded, context).await?;
    let mut updated = rollout.plan().steps.clone();
    updated.retain(|step| matches!(step.action, Action::Update(_)));
    Ok(StackChanges {
        changes: rollout.describe_changes(),
        needs: rollout.needs().clone(),
        updated,
        proxy: ProxyPreview::default(),
    })
}

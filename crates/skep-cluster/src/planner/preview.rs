//! A plan for a cluster, with the services and images that it needs.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use skep_context::Context;
use skep_engine::Engine;
use skep_model::{ClusterName, MachineName, Role};
use skep_service::{
    Services,
    api::Service,
    stack::{Action, Change, NAMESPACE_LABEL, PAUSED, Project, ResolveImage, Stacks},
};
use tokio_util::sync::CancellationToken;

use super::{Plan, Preview, Step, UnhealthyService, has_place, steps};
use crate::{
    Cluster, ClusterError, ClusterRecord, ClusterSpec, Home,
    connect::answers::Scope,
    drivers,
    guard::keep_registry,
    images,
    observe::{Observed, observe, quorum::without_leader},
    recovery::unfinished::is_unfinished,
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
    let observed = observe(home, name, &mut spec, context).await?;
    preview_of(home, name, &spec, &observed, context).await
}

/// Returns the plan for an observed cluster.
pub(crate) async fn preview_of(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    observed: &Observed,
    context: Context<'_>,
) -> Result<Preview, ClusterError> {
    let Observed { cluster, target, state: found, manager, .. } = observed;
    let meant = spec.state(target, found);
    let mut steps = steps(found, &meant);
    if let Some(cluster) = cluster {
        let (record, survey) = (cluster.record(), &observed.survey);
        refuse_lost_registry(record, &steps)?;
        // Nodes and services cannot be compared without a leader, and no step would bring one back.
        if let Some(swarm) = without_leader(record, survey)
            && !steps.iter().any(Step::is_about_machines)
            && !is_unfinished(home, name)
        {
            return Err(ClusterError::no_swarm(name, survey.doubt(swarm)));
        }
    }
    let lacking = images(home, cluster.as_ref(), spec, &meant, context).await?;
    let mut services = Vec::new();
    let is_new = found.machines.is_empty();
    let stacks = spec.stacks.as_deref().unwrap_or_default();
    for project in stacks {
        let changes = changes(project, manager.as_ref(), is_new, context).await?;
        if !changes.is_empty() {
            services.push(Step::Stack { stack: project.stack.clone(), changes });
        }
    }
    let kept = |stack: &String| {
        stacks.iter().any(|project| project.stack == *stack)
            && !services
                .iter()
                .any(|step| matches!(step, Step::Stack { stack: own, .. } if own == stack))
    };
    let unhealthy = match (cluster, manager) {
        (Some(cluster), Some(manager)) if !stacks.is_empty() => {
            unhealthy(cluster, manager, kept, context.cancel).await?
        }
        _ => Vec::new(),
    };
    if spec.stacks.is_some() {
        let is_unwanted = |stack: &&String| !stacks.iter().any(|project| project.stack == **stack);
        let known = cluster.iter().flat_map(|cluster| &cluster.record().stacks);
        let unwanted = known.filter(is_unwanted).cloned();
        services.extend(unwanted.map(|stack| Step::RemoveStack { stack }));
    }
    // Before removals, so that tasks can move, and find their images there.
    let goes = |step: &Step| matches!(step, Step::Demote { .. } | Step::Remove { .. });
    let place = steps.iter().position(goes).unwrap_or(steps.len());
    steps.splice(place..place, lacking.into_iter().chain(services));
    let managers = |state: &ClusterState| {
        state.machines.values().filter(|machine| machine.role == Role::Manager).count()
    };
    let managers = (managers(found), managers(&meant));
    let stops_services = !is_new && has_place(found, found) && !has_place(found, &meant);
    let plan = Plan { cluster: name.clone(), steps, managers, stops_services };
    let warnings = drivers::warnings(&observed.checks).collect();
    Ok(Preview { plan, unhealthy, warnings })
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
async fn images(
    home: &Home,
    cluster: Option<&Cluster>,
    spec: &ClusterSpec,
    meant: &ClusterState,
    context: Context<'_>,
) -> Result<Vec<Step>, ClusterError> {
    if spec.images.is_empty() {
        return Ok(Vec::new());
    }
    let sources = images::open(home, &spec.images, context).await?;
    let mut lacking: BTreeMap<String, BTreeSet<MachineName>> = BTreeMap::new();
    let mut there = BTreeSet::new();
    if let Some(cluster) = cluster {
        let scope = Scope { cluster, machines: &[], context };
        for (machine, images) in images::lacking(scope, &sources).await? {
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

/// Returns the unhealthy services of the selected stacks, each with its cause.
async fn unhealthy(
    cluster: &Cluster,
    engine: &Engine,
    is_meant: impl Fn(&String) -> bool,
    cancel: &CancellationToken,
) -> Result<Vec<UnhealthyService>, ClusterError> {
    let services = Services::new(engine);
    let is_meant =
        |service: &Service| service.spec.labels.get(NAMESPACE_LABEL).is_some_and(&is_meant);
    let unhealthy = services.unhealthy(is_meant, cluster.home().now(), cancel).await?;
    let steps = unhealthy.iter().map(async |one| {
        let mut cause = services.cause_of(one, cancel).await?;
        if let Some(cause) = &mut cause {
            cluster.add_details(cause, cancel).await;
        }
        Ok(UnhealthyService {
            service: one.service.spec.name.clone(),
            trouble: one.trouble.to_string(),
            cause: cause.map(|cause| cause.to_string()).unwrap_or_default(),
        })
    });
    try_join_all(steps).await
}

/// Returns the changes of a stack's objects. If no manager responds, they are only known when the plan is executed.
async fn changes(
    project: &Project,
    engine: Option<&Engine>,
    is_new: bool,
    context: Context<'_>,
) -> Result<Vec<String>, ClusterError> {
    let Some(engine) = engine else {
        if !is_new {
            return Ok(vec!["compare its services".into()]);
        }
        let services = project.services.iter();
        return Ok(services.map(|service| format!("create service {}", service.name)).collect());
    };
    let stacks = Stacks::new(engine).with_pruning(true);
    let plan = stacks.plan(project, ResolveImage::Changed, context.cancel).await?;
    // Resuming a paused update replaces working tasks, so the user must decide that.
    let is_paused = |changes: &[Change]| changes.iter().all(|one| one.field == PAUSED);
    let change = |step: &skep_service::stack::Step| {
        let verb = match &step.action {
            Action::Create => "create",
            Action::Update(changes) if is_paused(changes) => return None,
            Action::Update(changes) => {
                let entries = changes.iter().flat_map(Change::entries);
                let entries: Vec<_> = entries.map(|entry| entry.to_string()).collect();
                return Some(format!("update {} {}: {}", step.kind, step.name, entries.join("; ")));
            }
            Action::Prune => "remove",
            Action::Keep => return None,
        };
        Some(format!("{verb} {} {}", step.kind, step.name))
    };
    Ok(plan.steps.iter().filter_map(change).collect())
}

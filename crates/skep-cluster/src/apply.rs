//! Runs the plan for a desired state, once it has passed the guards.
//!
//! ```text
//!            guest system, network
//!                     │
//!      ┌──────────────┼──────────────┐
//!   manager1       worker1   …    workerN        each: keys, seed, create, start, SSH, engine
//!      │              │              │
//!   init ──tokens──► join     …    join          none waits for more than it needs
//!      └──────────────┼──────────────┘
//!              every node ready
//!                     │
//!   scripts, engine settings, roles, labels, registry, images, stacks
//!                     │
//!        demotions and removals, once all services run elsewhere
//! ```

use skep_access::{
    Cluster, ClusterError, Home,
    connect::nodes::SwarmAccess,
    drivers,
    state::survey::survey,
    store::{edit::update_record, locks, marks},
    team::{self, SharedLock},
};
use skep_context::Context;
use skep_deploy::{
    deployment::Deployment, health_program::equip_machines, images::plan_copies_for_services,
};
use skep_lifecycle::machines::{engine_versions::check_engines, unfinished};
use skep_model::{ClusterName, MachineName};
use skep_recovery::diagnosis::clear_obsolete_marks;
use skep_spec::{ClusterSpec, Nodes};
use skep_store::Lock;
use tokio_util::sync::CancellationToken;

use crate::{
    executor::{
        Executor, Report,
        services::{list_all, list_healthy},
    },
    observe::{Observed, observe_cluster},
    operation::{Goal, Operation, Phase, Step},
    planner::{
        Plan, Preview,
        phases::{Phases, plan_builds},
        plan_additional, preview, preview_of,
    },
};

/// Returns what [`up`](crate::execute::up) would do after it has built the images of the stacks, which this does as well. Unlike a
/// [`preview`], the plan then knows whether an image has changed. Changes nothing of the cluster.
///
/// # Errors
/// [`ClusterError::Build`]; as [`preview`].
pub async fn build_and_preview(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    context: Context<'_>,
) -> Result<Preview, ClusterError> {
    build_images(home, name, spec, context).await?;
    preview(home, name, spec, context).await
}

pub(crate) async fn build_images(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let is_built = |one: &&Deployment| {
        let mut stacks = spec.stacks.iter().flatten();
        !one.workflow().builds.is_empty() && stacks.any(|own| own.stack == one.project.stack)
    };
    let built: Vec<_> = spec.deployments.iter().filter(is_built).collect();
    if built.is_empty() {
        return Ok(());
    }
    // Without a swarm that answers, this host builds, and the plan reports the rest.
    let access = match Cluster::open(home, name) {
        Ok(cluster) => SwarmAccess::of_cluster(&cluster, context.cancel).await.ok(),
        Err(_) => None,
    };
    let builds = plan_builds(built, home.engine(), access.as_ref(), context).await;
    Executor::without_cluster(context).run(&[builds], &|_, _| {}).await
}

/// A cluster as it is, while no other plan can change it.
pub(crate) struct Locked {
    pub(crate) spec: ClusterSpec,
    pub(crate) observed: Observed,
    /// `None` for a new cluster: the first command to create it has it to itself.
    lock: Option<Lock>,
    shared: Option<SharedLock>,
}

/// Completes an interrupted removal, and then observes the cluster: a machine that is being removed must
/// not be counted.
pub(crate) async fn recover_and_observe(
    home: &Home,
    name: &ClusterName,
    mut spec: ClusterSpec,
    context: Context<'_>,
) -> Result<Locked, ClusterError> {
    let shared = team::lock_hosts(home, name, context).await?;
    spec.replace_swarm |= unfinished::resume(home, name, context).await?;
    let lock_existing = || {
        let exists = home.layout().cluster(name).record().exists();
        exists.then(|| locks::plan(home, name)).transpose()
    };
    let lock = lock_existing()?;
    let observed = observe_cluster(home, name, &mut spec, context).await?;
    drivers::emit_warnings(&observed.checks, context.events);
    // Another command may have created the cluster meanwhile.
    let lock = if lock.is_some() { lock } else { lock_existing()? };
    Ok(Locked { spec, observed, lock, shared })
}

pub(crate) async fn execute_plan(
    executor: &Executor<'_>,
    home: &Home,
    locked: Locked,
    plan: &Plan,
) -> Result<Report, ClusterError> {
    let name = executor.place()?.1;
    let context = executor.context();
    let Locked { spec, observed, lock, shared: _shared } = locked;
    let home = &spec.configure_home(home);
    let spec = &spec;
    let observed = &observed;
    if spec.replace_swarm {
        marks::recovery(home, name).clear_with_attachment()?;
        marks::replacement::<marks::Nothing>(home, name).clear()?;
    }
    // A spec that lists all nodes may remove some, so the services are waited for.
    let healthy = match &observed.cluster {
        // The plan may be what brings the managers back. Until then, `None` says that the services are unknown.
        Some(cluster) if matches!(spec.nodes, Nodes::Exactly(_)) => {
            list_healthy(cluster, context).await.ok()
        }
        _ => Some(Vec::new()),
    };
    let executor = executor.with_home(home)?;

    let phases = Phases::new(&plan.steps, spec, observed);
    let assembles = phases.needs_assembly();
    if !assembles && !plan.steps.is_empty() {
        // Operations find nodes by their recorded IDs, and a machine may have joined again since.
        update_record(home, name, context, |record| observed.survey.update(record)).await?;
    }
    let first = phases.for_machines(home, name, assembles)?;
    let later = phases.for_swarm(&observed.target, &[]);
    let additional = Box::pin(plan_additional(plan, spec, observed, context)).await;
    let planned = first.iter().chain(&later).flat_map(|phase| &phase.operations);
    executor.note_shown(planned.chain(&additional).flat_map(Operation::list_goals));
    executor.note_shown(plan.steps.iter().cloned().map(Goal::from));
    let assembled = run_each(&executor, first).await;
    // A new cluster of hosts is shared from now on, also after a failure, which another store may have to repair.
    let uncancelled = CancellationToken::new();
    let shared = team::lock_hosts(home, name, context.ended_by(&uncancelled)).await;
    assembled?;
    let _shared = shared?;
    let _lock = lock.map_or_else(|| locks::plan(home, name), Ok)?;
    let cluster = Cluster::open(home, name)?;
    let report = executor
        .take_outputs()
        .pop()
        .unwrap_or_else(|| Report::unchanged(cluster.record().clone()));

    Box::pin(equip_machines(&cluster, &list_newcomers(&report), context)).await;
    let copies = plan_copies_for_services(&cluster, &list_newcomers(&report), &[], context).await?;
    let mut rest: Vec<_> =
        copies.into_iter().map(|copy| Operation::copy_image(copy, false).into()).collect();
    let healthy = match healthy {
        Some(healthy) => healthy,
        // Any service may need a machine that goes.
        None if plan.steps.iter().any(|step| matches!(step, Step::Remove { .. }))
            && cluster.record().swarm.is_some() =>
        {
            list_all(&cluster, context).await?
        }
        None => Vec::new(),
    };
    // Only a manager knows the swarm, and machines that return get roles, labels and availability from former nodes.
    if observed.state.lacks_leader
        || assembles && observed.cluster.is_some() && !spec.named().is_empty()
    {
        let mut spec_now = spec.clone();
        spec_now.engine_versions = Default::default();
        let observed = observe_cluster(home, name, &mut spec_now, context).await?;
        let steps = preview_of(home, name, spec, &observed, context).await?.plan.steps;
        let phases = Phases::new(&steps, spec, &observed);
        rest.extend(phases.for_machines(home, name, phases.changes_machines())?);
        rest.extend(phases.for_swarm(cluster.record(), &healthy));
    } else {
        rest.extend(phases.for_swarm(cluster.record(), &healthy));
    }
    run_each(&executor, rest).await?;
    let cluster = Cluster::open(home, name)?;
    Box::pin(clear_obsolete_marks(&cluster, context.cancel)).await?;
    team::publish_state(home, name).await?;
    if assembles && !spec.engine_versions.is_empty() {
        check_engines(&survey(&cluster, context.cancel).await?, &spec.engine_versions, false)?;
    }
    Ok(Report { record: cluster.record().clone(), ..report })
}

/// Runs phases, each with its own locks and its own decision of the guard, which depends on those before it.
async fn run_each(executor: &Executor<'_>, phases: Vec<Phase>) -> Result<(), ClusterError> {
    executor.compare_with_shown(&phases)?;
    for phase in phases {
        executor.run(&[phase], &|_, _| {}).await?;
    }
    Ok(())
}

/// Returns the nodes that may lack the images of services.
fn list_newcomers(report: &Report) -> Vec<MachineName> {
    let nodes = report.record.machines.iter().filter(|machine| machine.role.is_some());
    let nodes: Vec<_> = nodes.map(|machine| machine.name.clone()).collect();
    match report.resumed {
        // The interrupted run may not have copied them to the machines that it had created.
        true => nodes,
        // A new swarm has no services.
        false if report.joined.len() == nodes.len() => Vec::new(),
        false => report.joined.clone(),
    }
}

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
    Cluster, ClusterError, ClusterRecord, Home,
    connect::nodes::SwarmAccess,
    drivers,
    state::survey::survey,
    store::{edit::update_record, locks, marks},
    team::{self, SharedLock},
};
use skep_context::Context;
use skep_deploy::{
    deployment::Deployment, images::plan_copies_for_services, node_program::equip_machines,
};
use skep_lifecycle::{
    machines::{engine_versions::check_engines, unfinished},
    network::isolation::keep_isolated,
};
use skep_model::{ClusterName, MachineName};
use skep_recovery::diagnosis::clear_obsolete_marks;
use skep_service::api::Id;
use skep_spec::{ClusterSpec, Nodes};
use skep_store::Lock;
use tokio_util::sync::CancellationToken;

use crate::{
    executor::{
        Executor, MissingProgram, Report,
        services::{list_all, list_healthy},
    },
    observe::{Observed, observe_cluster},
    operation::{Goal, Operation, Phase, Step},
    planner::{
        Plan, Preview, begin_observation,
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
    // The hosts answer while the images are built. A plan that changes anything observes them again before it runs.
    let observation = begin_observation(home, name, spec);
    let home = &observation.include_store(home);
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
        Err(_) => {
            let is_public = spec.driver.is_some_and(skep_machine::DriverKind::is_public);
            for deployment in &built {
                // The plan refuses the first deployment of such a stack, so no image needs its secrets.
                if is_public && !Box::pin(deployment.list_leaks(context.cancel)).await?.is_empty() {
                    return Ok(());
                }
            }
            None
        }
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
    let Locked { spec, observed, lock, shared: _shared } = locked;
    let home = &spec.configure_home(home);
    let run = PlanRun {
        executor: &executor.with_home(home)?,
        home,
        name: executor.place()?.1,
        spec: &spec,
        observed: &observed,
        plan,
        phases: Phases::new(&plan.steps, &spec, &observed),
        context: executor.context(),
    };

    run.forget_replaced_swarm()?;
    let healthy_before = run.list_healthy_services().await;
    let machine_phases = run.prepare().await?;
    let _locks = run.assemble_and_lock(machine_phases, lock).await?;
    let cluster = Cluster::open(home, run.name)?;
    let report = run.take_report(&cluster);
    let mut phases = run.supply_newcomers(&cluster, &report).await?;
    let awaited = run.list_awaited_services(&cluster, healthy_before).await?;
    phases.extend(run.plan_for_swarm(&cluster, &awaited).await?);
    run.run_each(phases).await?;
    let record = run.finish().await?;
    match run.executor.take_outputs().pop() {
        Some(MissingProgram(error)) => Err(error),
        None => Ok(Report { record, ..report }),
    }
}

/// What the steps of [`execute_plan`] share.
struct PlanRun<'a> {
    executor: &'a Executor<'a>,
    home: &'a Home,
    name: &'a ClusterName,
    spec: &'a ClusterSpec,
    /// The cluster before the first step.
    observed: &'a Observed,
    plan: &'a Plan,
    phases: Phases<'a>,
    context: Context<'a>,
}

impl PlanRun<'_> {
    fn forget_replaced_swarm(&self) -> Result<(), ClusterError> {
        if self.spec.replace_swarm {
            marks::recovery(self.home, self.name).clear_with_attachment()?;
            marks::restore(self.home, self.name).clear()?;
            marks::replacement::<marks::Nothing>(self.home, self.name).clear()?;
        }
        Ok(())
    }

    /// Returns the healthy services if the spec can remove nodes.
    async fn list_healthy_services(&self) -> Option<Vec<Id>> {
        match &self.observed.cluster {
            Some(cluster) if matches!(self.spec.nodes, Nodes::Exactly(_)) => {
                // The plan may be what brings the managers back. Until then, `None` says that the services are unknown.
                list_healthy(cluster, self.context).await.ok()
            }
            _ => Some(Vec::new()),
        }
    }

    /// Tells the executor what the user has seen, and returns the phases that create, start and join machines.
    async fn prepare(&self) -> Result<Vec<Phase>, ClusterError> {
        let Self { executor, home, name, spec, observed, plan, context, .. } = *self;
        let assembles = self.phases.needs_assembly();
        if !assembles && !plan.steps.is_empty() {
            // Operations find nodes by their recorded IDs, and a machine may have joined again since.
            update_record(home, name, context, |record| observed.survey.update(record)).await?;
        }
        let first = self.phases.for_machines(home, name, assembles)?;
        let later = self.phases.for_swarm(&observed.target, &[]);
        let additional = Box::pin(plan_additional(plan, spec, observed, context)).await;
        let planned = first.iter().chain(&later).flat_map(|phase| &phase.operations);
        executor.note_shown(planned.chain(&additional).flat_map(Operation::list_goals));
        executor.note_shown(plan.steps.iter().cloned().map(Goal::from));
        Ok(first)
    }

    /// Runs the phases of the machines, and takes the locks that a new cluster did not have before.
    async fn assemble_and_lock(
        &self,
        phases: Vec<Phase>,
        held: Option<Lock>,
    ) -> Result<(Lock, Option<SharedLock>), ClusterError> {
        let assembled = self.run_each(phases).await;
        // A new cluster of hosts is shared from now on, also after a failure, which another store may have to repair.
        let uncancelled = CancellationToken::new();
        let shared =
            team::lock_hosts(self.home, self.name, self.context.ended_by(&uncancelled)).await;
        assembled?;
        let shared = shared?;
        Ok((held.map_or_else(|| locks::plan(self.home, self.name), Ok)?, shared))
    }

    fn take_report(&self, cluster: &Cluster) -> Report {
        self.executor
            .take_outputs()
            .pop()
            .unwrap_or_else(|| Report::unchanged(cluster.record().clone()))
    }

    /// Installs the node program on new nodes, and returns the phases that send them the images of services.
    async fn supply_newcomers(
        &self,
        cluster: &Cluster,
        report: &Report,
    ) -> Result<Vec<Phase>, ClusterError> {
        let newcomers = list_newcomers(report);
        for machine in cluster.machines(newcomers.iter().map(MachineName::as_str))? {
            Box::pin(keep_isolated(cluster, machine, self.context.cancel)).await?;
        }
        Box::pin(equip_machines(cluster, &newcomers, self.context)).await;
        let copies = plan_copies_for_services(cluster, &newcomers, &[], self.context).await?;
        Ok(copies.into_iter().map(|copy| Operation::copy_image(copy, false).into()).collect())
    }

    /// Returns the services that must run elsewhere before a machine is removed: all, if their health was unknown.
    async fn list_awaited_services(
        &self,
        cluster: &Cluster,
        healthy_before: Option<Vec<Id>>,
    ) -> Result<Vec<Id>, ClusterError> {
        let removes = self.plan.steps.iter().any(|step| matches!(step, Step::Remove { .. }));
        match healthy_before {
            None if removes && cluster.record().swarm.is_some() => {
                list_all(cluster, self.context).await
            }
            known => Ok(known.unwrap_or_default()),
        }
    }

    /// Returns the remaining phases. They need a new plan if no manager could describe the swarm before, or if machines
    /// have returned with the roles, labels and availability of former nodes.
    async fn plan_for_swarm(
        &self,
        cluster: &Cluster,
        awaited: &[Id],
    ) -> Result<Vec<Phase>, ClusterError> {
        let Self { home, name, spec, observed, context, .. } = *self;
        let may_have_returned =
            self.phases.needs_assembly() && observed.cluster.is_some() && !spec.named().is_empty();
        if !observed.state.lacks_leader && !may_have_returned {
            return Ok(self.phases.for_swarm(cluster.record(), awaited));
        }
        let mut spec_now = spec.clone();
        spec_now.engine_versions = Default::default();
        let observed = observe_cluster(home, name, &mut spec_now, context).await?;
        let steps = preview_of(home, name, spec, &observed, context).await?.plan.steps;
        let phases = Phases::new(&steps, spec, &observed);
        let mut remaining = phases.for_machines(home, name, phases.changes_machines())?;
        remaining.extend(phases.for_swarm(cluster.record(), awaited));
        Ok(remaining)
    }

    /// Runs phases, each with its own locks and its own decision of the guard, which depends on those before it.
    async fn run_each(&self, phases: Vec<Phase>) -> Result<(), ClusterError> {
        self.executor.compare_with_shown(&phases)?;
        for phase in phases {
            self.executor.run(&[phase], &|_, _| {}).await?;
        }
        Ok(())
    }

    /// Publishes the cluster's record to its hosts, checks the versions of new engines, and returns that record.
    async fn finish(&self) -> Result<ClusterRecord, ClusterError> {
        let Self { home, name, spec, context, .. } = *self;
        let cluster = Cluster::open(home, name)?;
        Box::pin(clear_obsolete_marks(&cluster, context.cancel)).await?;
        team::publish_state(home, name).await?;
        if self.phases.needs_assembly() && !spec.engine_versions.is_empty() {
            check_engines(&survey(&cluster, context.cancel).await?, &spec.engine_versions, false)?;
        }
        Ok(cluster.record().clone())
    }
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

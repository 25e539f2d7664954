//! The executor: changes a cluster to the state of its plan.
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
//!
//! Each step checks the current state first, so an interrupted run is continued by the next one.

mod bring;
mod broken;
mod failed;
mod guests;
mod hosts;
mod membership;
mod services;
mod steps;
mod template;

use std::collections::BTreeSet;

use skep_context::Context;
use skep_machine::DriverKind;
use skep_model::ClusterName;
use skep_store::{Lock, StoreError};

pub use self::bring::Report;
use self::bring::bring;
pub use crate::observe::hosts::look_at_hosts;
pub use crate::state::swarms::Doubt;
use crate::{
    Cluster, ClusterError, ClusterSpec, Home, certificates, drivers, images,
    observe::{Observed, observe},
    planner::{Cost, Plan, Step, preview_of},
    recovery::unfinished,
    spec,
    store::edit::amend,
};

/// Changes the cluster `name` to match `spec`, or completes an interrupted command.
///
/// # Errors
/// [`ClusterError::Conflict`] and [`ClusterError::Preflight`] before anything is changed;
/// [`ClusterError::Partly`] with each machine that is not ready, while the others are;
/// [`ClusterError::Swarm`] if a manager does not list all nodes as ready in time;
/// [`ClusterError::Cancelled`]. After any error, the same call continues, and [`crate::machines::down::down`]
/// removes everything.
pub async fn up(
    home: &Home,
    name: &ClusterName,
    spec: impl Into<ClusterSpec>,
    context: Context<'_>,
) -> Result<Report, ClusterError> {
    let (spec, observed) = begin(home, name, spec.into(), context).await?;
    let plan = preview_of(home, name, &spec, &observed, context).await?.plan;
    execute(home, name, &spec, &plan, &observed, context).await
}

/// Executes a confirmed plan. Changes since then only cause an error if they matter.
///
/// # Errors
/// As [`up`], and those of each step. Completed steps stay; the same call continues.
pub async fn apply(
    home: &Home,
    name: &ClusterName,
    spec: impl Into<ClusterSpec>,
    plan: &Plan,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (spec, observed) = begin(home, name, spec.into(), context).await?;
    execute(home, name, &spec, plan, &observed, context).await.map(drop)
}

/// Completes an interrupted removal, and then observes the cluster: a machine that is being removed must
/// not be counted.
async fn begin(
    home: &Home,
    name: &ClusterName,
    mut spec: ClusterSpec,
    context: Context<'_>,
) -> Result<(ClusterSpec, Observed), ClusterError> {
    spec.replace_swarm |= unfinished::resume(home, name, context).await?;
    let observed = observe(home, name, &mut spec, context).await?;
    drivers::warn(&observed.checks, context.events);
    Ok((spec, observed))
}

async fn execute(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    plan: &Plan,
    observed: &Observed,
    context: Context<'_>,
) -> Result<Report, ClusterError> {
    // The first command to create a cluster has it to itself.
    let is_new = !home.layout().cluster(name).record().exists();
    let mut one = if is_new { None } else { Some(only(home, name)?) };
    // A spec that lists all nodes may remove some, so the services are waited for.
    let is_complete = matches!(spec.nodes, spec::Nodes::Exactly(_));
    let before = match is_complete && !is_new {
        true => services::healthy(home, name, context).await,
        false => BTreeSet::new(),
    };
    let unwanted = plan.steps.iter().filter_map(|step| match step {
        Step::Distrust { fingerprint, .. } => Some(fingerprint.clone()),
        _ => None,
    });
    let unwanted: Vec<_> = unwanted.collect();
    if !unwanted.is_empty() {
        // Machines get all changes of certificates at once, because they restart the engines.
        certificates::give_up(home, name, unwanted, context).await?;
    }
    let silent = plan.machines(|step| match step {
        Step::Revive { machine } => Some(machine),
        _ => None,
    });
    if !silent.is_empty() {
        let silent: Vec<_> = silent.into_iter().collect();
        Box::pin(guests::revive(&Cluster::open(home, name)?, &silent, context)).await?;
    }
    let brings = !is_complete
        || observed.state.lacks_leader
        || observed.target.shares_secrets
        || observed.drops_machines()
        || plan.steps.iter().any(Step::is_about_machines);
    let mut report = None;
    if brings {
        let missing = plan.machines(|step| match step {
            Step::Make { machine, .. } => Some(machine),
            _ => None,
        });
        guests::reshape(home, name, spec, &missing, context).await?;
        let made = async {
            if spec.driver == Some(DriverKind::Ssh) {
                Box::pin(hosts::adopt(home, name, spec, context)).await?;
            }
            Box::pin(bring(home, name, spec, &observed.survey, context)).await
        };
        let made = made.await;
        // The next command must find the cluster, even if this one failed.
        if spec.of_file.is_some() && home.layout().cluster(name).record().exists() {
            amend(home, name, context, |record| record.of_file.clone_from(&spec.of_file)).await?;
        }
        report = Some(made?);
    } else if !plan.steps.is_empty() {
        // Steps find nodes by their recorded IDs, and a machine may have joined again since.
        amend(home, name, context, |record| observed.survey.update(record)).await?;
    }
    if one.is_none() {
        one = Some(only(home, name)?);
    }
    // Machines that start or are recreated get roles, labels and availability from their former nodes.
    let has_changed = brings && observed.cluster.is_some() && !spec.named().is_empty();
    let rest = match has_changed || observed.state.lacks_leader {
        true => Some(replan(home, name, spec, plan, context).await?),
        false => None,
    };
    let plan = rest.as_ref().unwrap_or(plan);
    let cluster = Cluster::open(home, name)?;
    let report = report.unwrap_or_else(|| Report::unchanged(cluster.record().clone()));
    let nodes = cluster.record().machines.iter().filter(|machine| machine.role.is_some());
    let nodes: Vec<_> = nodes.map(|machine| machine.name.clone()).collect();
    let new = match report.resumed {
        // The interrupted run may not have copied them to the machines that it had created.
        true => &nodes[..],
        // A new swarm has no services.
        false if report.joined.len() == nodes.len() => &[],
        false => &report.joined,
    };
    images::copy_for_services(&cluster, new, context).await?;
    Box::pin(steps::inside(&cluster, spec, plan, brings, context)).await?;
    // The record has the new engine settings now.
    let cluster = Cluster::open(home, name)?;
    let mut broken = Box::pin(steps::outside(&cluster, spec, plan, context)).await?;
    let cluster = Cluster::open(home, name)?;
    if is_complete || spec.stacks.is_some() {
        let others = services::settle_others(&cluster, spec, &before, &broken, context);
        broken.extend(others.await?);
    }
    drop(one);
    match (broken.pop(), broken.is_empty()) {
        (None, _) => Ok(Report { record: cluster.record().clone(), ..report }),
        (Some(short), true) => Err(ClusterError::NotConverged(Box::new(short))),
        (Some(short), false) => {
            broken.push(short);
            Err(ClusterError::SeveralNotConverged(broken))
        }
    }
}

/// Returns the rest of a plan, once the swarm and all its nodes can be compared.
/// Omits steps that lose machines or data unless the plan had them.
async fn replan(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    plan: &Plan,
    context: Context<'_>,
) -> Result<Plan, ClusterError> {
    let observed = observe(home, name, &mut spec.clone(), context).await?;
    let mut rest = preview_of(home, name, spec, &observed, context).await?.plan;
    let removed = plan.machines(|step| match step {
        Step::Remove { machine, .. } => Some(machine),
        _ => None,
    });
    rest.steps.retain(|step| match step {
        // Its role may have changed since.
        Step::Remove { machine, .. } => removed.contains(machine),
        step => step.cost() != Cost::Loss || plan.steps.contains(step),
    });
    Ok(rest)
}

/// Excludes other plans: two files applied in turns would create a cluster that neither describes.
fn only(home: &Home, name: &ClusterName) -> Result<Lock, StoreError> {
    let path = home.layout().cluster(name).plan_lock();
    Lock::try_acquire(&path, &format!("cluster {name}"), &home.settings().holder)
}

#[cfg(test)]
mod tests;

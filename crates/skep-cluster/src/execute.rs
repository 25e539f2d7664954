//! Changes a cluster to its desired state: observes it, plans, and gives the phases to the executor.
//!
//! Each step checks the current state first, so an interrupted run is continued by the next one.

use std::collections::BTreeSet;

#[doc(hidden)]
#[deprecated]
pub use skep_access::swarms::Doubt;
pub use skep_access::swarms::SwarmConflict;
use skep_access::{ClusterError, ClusterRecord, Home};
use skep_context::Context;
use skep_deploy::{images, rollout::RolloutObserver};
use skep_machine::DriverKind;
use skep_model::ClusterName;
use skep_spec::ClusterSpec;

#[doc(hidden)]
#[deprecated]
pub use crate::observe::hosts::look_at_hosts;
pub use crate::{apply::build_and_preview, executor::Report, observe::hosts::check_hosts};
use crate::{
    change::up::{apply_shown, apply_spec},
    planner::{Plan, phases::describe_deployment},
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
    let report = Box::pin(apply_spec(home, name, spec.into(), context).execute()).await?;
    report.ok_or_else(|| ClusterError::request("the change has no result"))
}

/// Checks what `spec` refers to, without a login: its images, its new hosts, and the paths that its services bind.
///
/// # Errors
/// [`ClusterError::Image`], [`ClusterError::Guarded`]; as [`check_hosts`].
#[doc(hidden)]
pub async fn check_spec(
    home: &Home,
    name: &ClusterName,
    spec: &ClusterSpec,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    images::open(home, &spec.images, context).await?;
    check_hosts(home, name, spec, context).await?;
    // Scripts may create any path.
    if !spec.has_unmounted_binds() || !spec.scripts.is_empty() {
        return Ok(());
    }
    let existing = ClusterRecord::load(home, name)?;
    let mut record = ClusterRecord::new(name.clone(), spec.driver.unwrap_or(DriverKind::Container));
    match &existing {
        Some(existing) => record.clone_from(existing),
        None => spec.apply_to(&mut record, &BTreeSet::new())?,
    }
    for project in spec.stacks.iter().flatten() {
        match describe_deployment(project, spec, &record).check_binds(&record, context.cancel).await
        {
            // Only a plan asks the nodes, which may have these paths.
            Err(error) if existing.is_some() && !record.driver.adopts_hosts() => {
                context.events.warn("", error.to_string());
            }
            checked => checked?,
        }
    }
    Ok(())
}

/// Executes a confirmed plan. If the cluster needs further steps by now, they are announced in a warning.
///
/// # Errors
/// As [`up`]; [`ClusterError::PlanChanged`] if a further step would delete something; and those of each step. Completed steps stay; the same call continues.
pub async fn apply(
    home: &Home,
    name: &ClusterName,
    spec: impl Into<ClusterSpec>,
    plan: &Plan,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    apply_with(home, name, spec, plan, &|_| {}, context).await
}

/// As [`apply`]. `on_rollout` receives the progress of each stack.
///
/// # Errors
/// As [`apply`].
pub async fn apply_with(
    home: &Home,
    name: &ClusterName,
    spec: impl Into<ClusterSpec>,
    plan: &Plan,
    on_rollout: RolloutObserver<'_>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let change = apply_shown(home, name, spec.into(), Some(plan.clone()), on_rollout, context);
    Box::pin(change.execute()).await.map(drop)
}

#[cfg(test)]
mod tests;

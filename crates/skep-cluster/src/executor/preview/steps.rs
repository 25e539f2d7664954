//! The steps of operations that look at the machines when they run. A preview makes the same queries.

use std::collections::BTreeMap;

use skep_access::{
    Cluster, ClusterError, Home,
    connect::answers::{Scope, all},
    store::record,
};
use skep_context::Context;
use skep_deploy::{
    deployment::Deployment,
    images::{self, ImageSource},
    rollout::Rollout,
};
use skep_guest::certificate::{Listed, restart_due};
use skep_lifecycle::{
    certificates::update as certificates,
    machines::{NewMachine, create::can_take},
};
use skep_model::{ClusterName, MachineName};
use skep_pki::{Anchor, CaCertificate, Registry};
use skep_swarm::{Cause, InitOptions, LocalState, SwarmError};

use super::refusals::{keep_answers, warn_of_failures};
use crate::operation::{Operation, Step};

/// Lines of a plan, each with its consequence.
pub(super) type Steps = Vec<(String, &'static str)>;

/// Returns the cluster of a new machine, and the steps.
pub(super) async fn preview_creation(
    home: &Home,
    new: &NewMachine,
    context: Context<'_>,
) -> Result<(ClusterName, Steps), ClusterError> {
    let (name, driver) = can_take(home, new, context).await?;
    let mut steps = vec![(format!("+ create {}, with driver {driver}", new.name), "")];
    if let Ok(cluster) = Cluster::open(home, &name) {
        let new = std::slice::from_ref(&new.name);
        let copies = images::plan_copies_for_services(&cluster, &[], new, context).await;
        // Copies that cannot be planned yet are announced when they run.
        let copies = copies.into_iter().flatten();
        steps.extend(copies.flat_map(|copy| Operation::copy_image(copy, true).steps()));
    }
    Ok((name, steps))
}

/// Returns whether a machine already manages the swarm that `options` would initialize. Refuses one in another swarm.
pub(super) fn is_initialized(
    local: Option<&LocalState>,
    options: &InitOptions,
) -> Result<bool, SwarmError> {
    match local.filter(|local| local.node.is_some() && !options.force_new_cluster) {
        None => Ok(false),
        Some(local) if local.is_manager && local.address == options.addresses.advertise.host() => {
            Ok(true)
        }
        Some(_) => {
            Err(SwarmError::Foreseen { action: "initialize a swarm", cause: Cause::AlreadyInSwarm })
        }
    }
}

pub(super) fn preview_rollout(deployment: &Deployment, rollout: &Rollout) -> Steps {
    // The builds are an operation of their own.
    let mut needs = rollout.needs().clone();
    needs.builds = None;
    let mut steps: Steps =
        Operation::of_preparations(&needs).iter().flat_map(Operation::steps).collect();
    let changes = rollout.describe_changes();
    if let Some(effect) = changes.iter().map(|change| change.effect).max() {
        let changes = changes.into_iter().map(|change| change.text).collect();
        let step = Step::Stack { stack: deployment.project.stack.clone(), changes };
        steps.push(step.to_line_with(effect));
    }
    steps
}

/// Gives steps the consequence of those that describe their operation.
pub(super) fn with_consequence(described: &Steps, steps: Vec<String>) -> Steps {
    let consequence = described.first().map_or("", |(_, consequence)| consequence);
    steps.into_iter().map(|step| (step, consequence)).collect()
}

pub(super) async fn preview_trust(
    scope: Scope<'_>,
    roots: &[CaCertificate],
    registry: Option<&Registry>,
) -> Result<Vec<String>, ClusterError> {
    let record = scope.cluster.record();
    let machines = scope.meant()?;
    let listed = keep_answers(certificates::list(scope).await?.answers, scope.context.events)?;
    let step = |anchor: Anchor| {
        let is_anchor = |found: &Listed| {
            found.registry == anchor.registry
                && found.certificate.as_ref() == Some(&anchor.certificate)
        };
        let installed = |name: &MachineName| listed.iter().find(|(own, _)| own == name);
        let lacking = machines.iter().filter(|machine| match installed(&machine.name) {
            Some((_, installed)) => !installed.iter().any(is_anchor),
            // A machine that is off or silent gets the recorded ones later.
            None => !record.anchors_of(machine).contains(&anchor),
        });
        let lacking: Vec<_> = lacking.map(|machine| machine.name.as_str()).collect();
        (!lacking.is_empty())
            .then(|| format!("+ trust {} on {}", anchor.certificate.subject(), lacking.join(", ")))
    };
    let mut steps: Vec<_> = Anchor::all_for(roots, registry).into_iter().filter_map(step).collect();
    // An interrupted installation has copied the files, but not restarted all engines.
    if steps.is_empty() && registry.is_none() {
        let Scope { cluster, context, .. } = scope;
        for (name, _) in &listed {
            let guest = cluster.guest(cluster.machine(name.as_str())?, context.cancel).await?;
            let is_due = restart_due(&guest, context.cancel).await?;
            steps.extend(is_due.then(|| format!("~ restart the engine of {name}")));
        }
    }
    Ok(steps)
}

pub(super) async fn preview_distrust(
    scope: Scope<'_>,
    selectors: &[String],
    registry: Option<&Registry>,
) -> Result<Vec<String>, ClusterError> {
    let (found, silent) = certificates::find(scope, selectors, registry).await?;
    match all(silent) {
        // They may have the certificate.
        Err(error) if found.is_empty() => return Err(error),
        Err(ClusterError::Partly { failures, .. }) => {
            warn_of_failures(&failures, scope.context.events);
        }
        _ => {}
    }
    let subjects = found
        .iter()
        .map(|(name, one)| one.as_ref().map_or(&*name.fingerprint, CaCertificate::subject));
    Ok(subjects.map(|subject| format!("- stop trusting {subject}")).collect())
}

pub(super) fn preview_registry(cluster: &Cluster, chosen: &record::Registry) -> Steps {
    match &cluster.record().registry {
        None => vec![(format!("+ {} on {}", Step::MakeRegistry, chosen.machine), "")],
        Some(own) if own.upstream == chosen.upstream => Vec::new(),
        Some(_) => vec![(format!("~ change what the registry on {} mirrors", chosen.machine), "")],
    }
}

pub(super) async fn preview_images(
    scope: Scope<'_>,
    sources: &[ImageSource],
) -> Result<Steps, ClusterError> {
    let mut lacking: BTreeMap<String, Vec<MachineName>> = BTreeMap::new();
    let answers = images::check_load(scope, sources).await?;
    for (machine, images) in keep_answers(answers, scope.context.events)? {
        for image in images {
            lacking.entry(image).or_default().push(machine.clone());
        }
    }
    Ok(lacking
        .into_iter()
        .map(|(image, machines)| Step::Image { image, machines }.to_line())
        .collect())
}

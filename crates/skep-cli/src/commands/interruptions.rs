//! Warnings of services that are interrupted when nodes are drained or removed.

use std::fmt::Write as _;

use skep_cluster::{
    Cluster, ClusterError, Home, change,
    plan::{Plan, Step},
};
use skep_model::Events;
use skep_service::drain::DrainPlan;

use crate::context::Context;

/// Warns of services that lose all running tasks briefly, or some permanently.
pub(super) fn warn(context: &Context, plan: &DrainPlan) {
    for (service, tasks) in &plan.interrupted {
        let text = match tasks {
            1 => format!("service {service} is interrupted: its only task runs here"),
            all => format!("service {service} is interrupted: all {all} of its tasks run here"),
        };
        context.events.warn("", text);
    }
    for unplaceable in &plan.unplaceable {
        let mut text = format!(
            "service {}: no other node can take {} of its tasks",
            unplaceable.service, unplaceable.tasks
        );
        for site in &unplaceable.sites {
            // Writing to a string cannot fail.
            let _ = write!(text, "\n{site}");
        }
        context.events.warn("", text);
    }
}

/// The same for the machines that a plan removes. Where it also changes what nodes or services there are, the tasks'
/// new places are not known before.
pub(super) async fn warn_of_removals(
    context: &Context,
    home: &Home,
    plan: &Plan,
) -> Result<(), ClusterError> {
    let going = plan.steps.iter().filter_map(|step| match step {
        Step::Remove { machine, .. } => Some(machine.clone()),
        _ => None,
    });
    let going: Vec<_> = going.collect();
    let stays = |step: &Step| {
        matches!(step, Step::Remove { .. } | Step::Demote { .. } | Step::Promote { .. })
    };
    if going.is_empty() || !plan.steps.iter().all(stays) {
        return Ok(());
    }
    let cluster = Cluster::open(home, &plan.cluster)?;
    // What the guard has to say is in the plan.
    let quiet = Events::none();
    let operation = skep_context::Context::new(&quiet, &context.cancel);
    let removal = change::remove_machines(&cluster, &going, true, operation).await?;
    warn(context, &removal.plan().await?.effects);
    Ok(())
}

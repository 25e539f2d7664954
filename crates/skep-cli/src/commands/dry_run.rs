//! `--dry-run`: the steps of a change, as `skep plan` shows steps.

use skep_cluster::plan::ActionPlan;

use super::{interruptions, plan_text::listed, print};
use crate::{context::Context, failure::Failure};

pub(super) fn show(context: &Context, plan: &ActionPlan) -> Result<(), Failure> {
    interruptions::warn(context, &plan.effects);
    let heading = plan.cluster.as_ref().map_or("Swarm".into(), |name| format!("Cluster {name}"));
    match &plan.steps[..] {
        [] => print(&format!("{heading}: no changes.\n")),
        steps => print(&format!("{heading}:\n{}", listed(steps))),
    }
}

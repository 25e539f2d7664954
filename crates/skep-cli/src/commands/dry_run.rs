//! `--dry-run` of commands that change machines: the steps that they would take, as `skep plan` shows steps.
//!
//! What a command would refuse, its dry run refuses as well.

use skep_cluster::{
    Cluster,
    guard::Loss,
    plan::{ClusterAction, MachineAction},
};

use super::{interruptions, plan_text::listed, print};
use crate::{context::Context, failure::Failure};

/// Shows what a command would do to machines, by cluster.
pub(super) async fn machines(
    context: &Context,
    clusters: &[(Cluster, Vec<String>)],
    action: MachineAction,
    force: bool,
) -> Result<(), Failure> {
    for (cluster, names) in clusters {
        let driver = cluster.record().driver;
        if action.loss() == Some(Loss::Stop) && !driver.features().makes_machines {
            return Err(Failure::preflight("existing hosts cannot be stopped"));
        }
        let plan = action.plan(cluster, names, force, context.operation()).await?;
        interruptions::warn(context, &plan.effects);
        steps_of(&format!("Cluster {}", cluster.record().name), &plan.steps)?;
    }
    Ok(())
}

/// Shows what a command would do to all machines of a cluster, whose services stop with them.
pub(super) async fn cluster(cluster: &Cluster, action: ClusterAction) -> Result<(), Failure> {
    steps_of(&format!("Cluster {}", cluster.record().name), &action.plan(cluster).await?.steps)
}

/// Prints steps under a heading.
pub(super) fn steps_of(heading: &str, steps: &[(String, &str)]) -> Result<(), Failure> {
    match steps {
        [] => print(&format!("{heading}: no changes.\n")),
        steps => print(&format!("{heading}:\n{}", listed(steps))),
    }
}

//! Executes a change, or with `--dry-run` shows its steps as `skep plan` does.

use std::sync::{Mutex, PoisonError};

use skep_cluster::{
    change::Change,
    plan::{ActionPlan, Operation},
};
use skep_terminal::cluster::plan::render_steps;

use super::{interruptions, print_text};
use crate::{args::DryRun, context::Context, failure::Failure};

/// Executes a change and returns its result, or shows its plan and returns `None`.
pub(super) async fn execute<T>(
    context: &Context,
    dry: DryRun,
    change: Change<'_, T>,
) -> Result<Option<T>, Failure> {
    execute_and_print(context, dry, change, |_, _| None).await
}

/// As [`execute`], and prints a line right after an operation, as docker does. `line` also learns whether the operation has
/// changed anything. An error after such a change means that the command is partly done.
pub(super) async fn execute_and_print<T>(
    context: &Context,
    dry: DryRun,
    change: Change<'_, T>,
    line: impl Fn(&Operation, bool) -> Option<String> + Sync,
) -> Result<Option<T>, Failure> {
    if dry.dry_run {
        return show(context, &change.plan().await?).map(|()| None);
    }
    let progress = Mutex::new((0, Ok(())));
    let executed = change.execute_with(|operation, has_changed| {
        let Some(line) = line(operation, has_changed) else { return };
        let (changed, printed) = &mut *progress.lock().unwrap_or_else(PoisonError::into_inner);
        *changed += usize::from(has_changed);
        if printed.is_ok() {
            *printed = print_text(&format!("{line}\n"));
        }
    });
    let executed = executed.await;
    let (changed, printed) = progress.into_inner().unwrap_or_else(PoisonError::into_inner);
    let result = executed.map_err(|error| Failure::partly(error, changed))?;
    printed.map(|()| Some(result))
}

/// Shows the plans of several changes as one.
pub(super) async fn show_all<T>(
    context: &Context,

    changes: &[Change<'_, T>],
) -> Result<(), Failure> {
    show(context, &plan_all(changes).await?)
}

/// Returns the plans of several changes as one.
pub(super) async fn plan_all<T>(changes: &[Change<'_, T>]) -> Result<ActionPlan, Failure> {
    let mut all = ActionPlan::default();
    for change in changes {
        let mut plan = change.plan().await?;
        // The first change may prepare the others.
        plan.steps.retain(|step| !all.steps.contains(step));
        all.steps.extend(plan.steps);
        all.cluster = plan.cluster;
    }
    Ok(all)
}

pub(super) fn show(context: &Context, plan: &ActionPlan) -> Result<(), Failure> {
    interruptions::warn(context, &plan.effects);
    let heading = plan.cluster.as_ref().map_or("Swarm".into(), |name| format!("Cluster {name}"));
    match &plan.steps[..] {
        [] => print_text(&format!("{heading}: no changes.\n")),
        steps => print_text(&format!("{heading}:\n{}", render_steps(steps))),
    }
}

//! Executes a change, or with `--dry-run` shows its steps as `skep plan` does.

use std::sync::{Mutex, PoisonError};

use skep_cluster::{
    ClusterError,
    change::{Change, Consent},
    plan::{ActionPlan, Operation},
};

use super::print_text;
use crate::{args::DryRun, context::Context, failure::Failure};

/// Returns the plan of a change, and refuses a loss of data as the change would.
pub(super) async fn plan_with_consent<T>(
    context: &Context,
    change: &Change<'_, T>,
) -> Result<ActionPlan, ClusterError> {
    let plan = change.plan().await?;
    context.selection.consent().check_losses(&plan.losses)?;
    Ok(plan)
}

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
        return match plan_with_consent(context, &change).await {
            Ok(plan) => context.session().show_plan(&plan).map(|()| None),
            Err(error) => Err(context.explain(error).await),
        };
    }
    let (ended, changed) = submit_and_print(change, context.selection.consent(), line).await?;
    match ended {
        Ok(result) => Ok(Some(result)),
        Err(error) => Err(Failure::partly(context.explain(error).await, changed)),
    }
}

/// As [`execute_and_print`], for callers that word the error. Also returns the number of printed changes.
pub(super) async fn submit_and_print<T>(
    change: Change<'_, T>,
    consent: Consent,
    line: impl Fn(&Operation, bool) -> Option<String> + Sync,
) -> Result<(Result<T, ClusterError>, usize), Failure> {
    let progress = Mutex::new((0, Ok(())));
    let submitted = change.submit_with(consent, |operation, has_changed| {
        let Some(line) = line(operation, has_changed) else { return };
        let (changed, printed) = &mut *progress.lock().unwrap_or_else(PoisonError::into_inner);
        *changed += usize::from(has_changed);
        if printed.is_ok() {
            *printed = print_text(&format!("{line}\n"));
        }
    });
    let ended = Box::pin(submitted).await;
    let (changed, printed) = progress.into_inner().unwrap_or_else(PoisonError::into_inner);
    printed.or_else(|failure| if ended.is_ok() { Err(failure) } else { Ok(()) })?;
    Ok((ended, changed))
}

/// Returns the plans of changes that run one after the other, up to the first that would fail. That failure is only a
/// warning if something changes before it. `describe` also receives the place of the change.
pub(super) async fn plan_each<T>(
    context: &Context,
    changes: &[Change<'_, T>],
    describe: impl Fn(usize, ClusterError) -> Failure,
) -> Result<Vec<ActionPlan>, Failure> {
    let mut plans = Vec::<ActionPlan>::new();
    for (place, change) in changes.iter().enumerate() {
        let has_steps = plans.iter().any(|plan| !plan.steps.is_empty());
        match plan_with_consent(context, change).await {
            Ok(plan) => plans.push(plan),
            Err(error) if has_steps && !error.is_cancelled() => {
                warn_of_failure(context, &describe(place, error));
                break;
            }
            Err(error) => return Err(describe(place, error)),
        }
    }
    Ok(plans)
}

pub(super) fn warn_of_failure(context: &Context, failure: &Failure) {
    let cause = failure.causes.first().map(|cause| format!(": {}", cause.text)).unwrap_or_default();
    let text = format!("the command would fail after its steps: {}{cause}", failure.message.text);
    context.events.warn("", text);
}

/// Shows several plans as one.
pub(super) fn show_all(context: &Context, plans: Vec<ActionPlan>) -> Result<(), Failure> {
    let mut all = ActionPlan::default();
    for mut plan in plans {
        // The first change may prepare the others.
        plan.steps.retain(|step| !all.steps.contains(step));
        all.steps.extend(plan.steps);
        all.cluster = plan.cluster;
    }
    context.session().show_plan(&all)
}

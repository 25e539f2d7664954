//! Waits for services and shows their progress.

use std::sync::{Mutex, PoisonError};

use skep_cluster::{ClusterError, change::RollbackWait, plan::Operation};
use skep_model::Events;
use skep_service::{Services, api::Id};
use skep_terminal::reports::{
    rollouts::Rollouts,
    services::{explain_interrupt, explain_shortfalls},
};

use crate::{
    args::service::{Wait, WatchArgs},
    commands::{
        confirmation::{confirm_risks, with_questions},
        dry_run::submit_and_print,
    },
    context::Context,
    failure::Failure,
};

/// Waits until a service has converged, with the options in `wait`, and prints the result. If it
/// does not converge or is rolled back, fails with the cause and exit code 4.
pub(in crate::commands) async fn until_converged(
    context: &Context,
    services: &Services,
    service: &Id,
    wait: &Wait,
) -> Result<(), Failure> {
    all_converged(context, services, std::slice::from_ref(service), wait).await
}

/// The same for several services.
pub(in crate::commands) async fn all_converged(
    context: &Context,
    services: &Services,
    ids: &[Id],
    wait: &Wait,
) -> Result<(), Failure> {
    if wait.detach {
        return Ok(());
    }
    let silent = Events::none();
    let events = if wait.quiet { &silent } else { &context.events };
    let operation = skep_context::Context { events, ..context.operation() }.within(wait.timeout);
    match services.converge_all(ids, operation).await {
        Ok(all) => explain_shortfalls(context.session(), services, &all).await,
        Err(error) if error.is_cancelled() => {
            explain_interrupt(context.session(), services, ids).await
        }
        Err(error) => Err(error.into()),
    }
}

/// Submits a rollback, and prints the `line` of each service. Returns their number. `rollouts` has the rollout
/// of a rollback to a revision.
pub(in crate::commands) async fn submit_rollback<T>(
    context: &Context,
    services: &Services,
    rollback: skep_cluster::change::Change<'_, T>,
    rollouts: &Rollouts,
    line: impl Fn(&str) -> String + Sync,
) -> Result<usize, Failure> {
    let names = Mutex::new(Vec::new());
    let note = |operation: &Operation, _| {
        let Operation::ChangeService(change) = operation else { return None };
        names.lock().unwrap_or_else(PoisonError::into_inner).push(Id::new(change.name()));
        Some(line(change.name()))
    };
    let consent = context.selection.consent().confirmed(context.global.typed.is_confirmed);
    let ask = async |question| confirm_risks(context, &question).await;
    let submit = async |consent| submit_and_print(rollback, consent, note).await;
    let (ended, changed) = with_questions(consent, ask, submit).await??;
    match ended {
        Ok(_) => {}
        Err(error) if !rollouts.list().is_empty() => {
            let connect = async { Ok(services.clone()) };
            return Err(rollouts.explain(context.session(), connect, error).await?);
        }
        Err(ClusterError::SeveralNotConverged(all)) => {
            explain_shortfalls(context.session(), services, &all).await?;
        }
        Err(error) if error.is_cancelled() && changed > 0 => {
            explain_interrupt(
                context.session(),
                services,
                &names.into_inner().unwrap_or_else(PoisonError::into_inner),
            )
            .await?;
        }
        Err(error) => return Err(Failure::partly(error, changed)),
    }
    Ok(changed)
}

impl From<&Wait> for RollbackWait {
    fn from(wait: &Wait) -> Self {
        match wait {
            Wait { detach: true, .. } => Self::Never,
            Wait { quiet: true, .. } => Self::Quietly,
            _ => Self::WithEvents,
        }
    }
}

/// `skep service watch`: watches services in parallel, with one result each.
pub(super) async fn watch_services(context: &Context, args: &WatchArgs) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let mut found = Vec::new();
    // Resolve all names before waiting.
    for name in &args.services {
        found.push(services.service(name, &context.cancel).await?.id);
    }
    let wait = Wait { detach: false, quiet: args.quiet, timeout: args.timeout };
    all_converged(context, &services, &found, &wait).await
}

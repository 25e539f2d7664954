//! Watches several services at once.

use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;
use skep_context::Context;
use skep_model::Events;

use super::{Convergence, Shortfall};
use crate::{ServiceError, Services, api::Id};

/// The most services that each have a step of their own.
const OWN_STEPS: usize = 20;

pub(super) async fn converge_all(
    client: &Services,
    services: &[Id],
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ServiceError> {
    let count = services.len();
    let whole = (count > OWN_STEPS)
        .then(|| context.events.step("", format!("waiting for {count} services")));
    let silent = Events::none();
    let events = if whole.is_some() { &silent } else { context.events };
    let ended = AtomicU64::new(0);
    let each = services.iter().map(|id| async {
        let outcome = client.converge(id, Context { events, ..context }).await?;
        let done = ended.fetch_add(1, Ordering::Relaxed) + 1;
        if let Some(whole) = &whole {
            whole.progress_of(format!("{done} have converged"), done, count as u64);
        }
        Ok::<_, ServiceError>(match outcome {
            Convergence::Converged => None,
            Convergence::NotConverged(short) => Some(*short),
        })
    });
    let outcomes: Result<Vec<_>, _> = join_all(each).await.into_iter().collect();
    let short: Vec<_> = outcomes?.into_iter().flatten().collect();
    match whole {
        Some(whole) if short.is_empty() => whole.done(),
        Some(whole) => whole.failed(format!("{} have not converged", short.len())),
        None => {}
    }
    Ok(short)
}

//! Watches several services at once.

use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use skep_context::Context;
use skep_model::Events;

use super::{Convergence, Shortfall};
use crate::{ServiceError, Services, api::Id};

/// The most services that each have a step of their own.
const OWN_STEPS: usize = 20;

impl Services {
    /// As [`Services::converge_all`], but ends as soon as a service fails whose name `is_fatal` accepts.
    ///
    /// # Errors
    /// As [`Services::converge`].
    #[doc(hidden)]
    pub async fn converge_until(
        &self,
        services: &[Id],
        is_fatal: &(dyn Fn(&str) -> bool + Sync),
        context: Context<'_>,
    ) -> Result<Vec<Shortfall>, ServiceError> {
        converge_all(&self.watching(services.len()), services, is_fatal, context).await
    }
}

async fn converge_all(
    client: &Services,
    services: &[Id],
    is_fatal: &(dyn Fn(&str) -> bool + Sync),
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ServiceError> {
    let count = services.len();
    let whole = (count > OWN_STEPS)
        .then(|| context.events.step("", format!("waiting for {count} services")));
    let silent = Events::none();
    let events = if whole.is_some() { &silent } else { context.events };
    let ended = AtomicU64::new(0);
    let each = services.iter().map(async |id| {
        let outcome = client.converge(id, Context { events, ..context }).await?;
        let done = ended.fetch_add(1, Ordering::Relaxed) + 1;
        if let Some(whole) = &whole {
            whole.progress_of(format!("{done} have converged"), done, count as u64);
        }
        Ok::<_, ServiceError>(match outcome {
            Convergence::Converged => None,
            Convergence::NotConverged(short) => {
                Some((services.iter().position(|one| one == id), *short))
            }
        })
    });
    let mut each = FuturesUnordered::from_iter(each);
    let mut short: Vec<(_, Shortfall)> = Vec::new();
    while !short.last().is_some_and(|(_, one)| is_fatal(&one.service))
        && let Some(outcome) = each.next().await
    {
        short.extend(outcome?);
    }
    drop(each);
    short.sort_by_key(|(place, _)| *place);
    match whole {
        Some(whole) if short.is_empty() => whole.done(),
        Some(whole) => whole.failed(format!("{} have not converged", short.len())),
        None => {}
    }
    Ok(short.into_iter().map(|(_, one)| one).collect())
}

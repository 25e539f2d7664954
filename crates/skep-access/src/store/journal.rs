//! Completes operations of interrupted commands.
//!
//! A command that is killed, or abandons a request, does not cancel the request: an engine still
//! creates the container a moment later, in the background. The journal lists resources whose
//! creation was begun and not confirmed. A command that creates or removes something waits until
//! they exist, so that they are found, and used or removed with the others.
//!
//! Removals are not cancelled, either. A resource whose removal was begun may exist now and
//! disappear a moment later. It is removed again, which waits for the first removal to end.

use std::time::Duration;

use futures_util::future::join_all;
use skep_context::{Polled, break_if, deadline_after, poll_for, scaled};
use skep_machine::{MachineError, Provider, Work};
use skep_model::ClusterName;

use crate::ClusterError;

/// The time limit for requests whose command has ended. A container takes a few tenths of a second,
/// ten in parallel on two processors take two seconds.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// The interval of queries.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits until all resources that the journal is uncertain of exist or can no longer appear, and
/// completes all removals that were begun.
pub async fn complete(
    driver: &dyn Provider,
    name: &ClusterName,
    work: Work<'_>,
) -> Result<(), ClusterError> {
    await_coming(driver, name, work).await?;
    finish_leaving(driver, name, work).await
}

async fn finish_leaving(
    driver: &dyn Provider,
    name: &ClusterName,
    work: Work<'_>,
) -> Result<(), ClusterError> {
    let leaving = work.journal.leaving()?;
    if leaving.is_empty() {
        return Ok(());
    }
    let step = work.context.events.step("", "resuming an interrupted removal");
    let record = driver.resources(name).await?;
    // Machines first, because the volumes and networks that they use cannot be removed before.
    let (first, rest): (Vec<_>, Vec<_>) = leaving
        .into_iter()
        .partition(|resource| record.first().is_none_or(|machine| machine.kind == resource.kind));
    let finished = async {
        let removed = first.iter().map(|resource| driver.remove_resource(name, resource, work));
        for ended in join_all(removed).await {
            ended?;
        }
        for resource in &rest {
            driver.remove_resource(name, resource, work).await?;
        }
        Ok::<_, MachineError>(())
    };
    Ok(step.end_with(finished.await)?)
}

/// Waits until all resources that the journal is uncertain of exist, or can no longer appear.
pub async fn await_coming(
    driver: &dyn Provider,
    name: &ClusterName,
    work: Work<'_>,
) -> Result<(), ClusterError> {
    let awaited = work.journal.uncertain()?;
    if awaited.is_empty() {
        return Ok(());
    }
    let step = work.context.events.step("", "checking for remains of interrupted commands");
    let looked = poll_for(
        "objects of interrupted commands",
        work.context.cancel,
        POLL_INTERVAL,
        deadline_after(scaled(GRACE_PERIOD)),
        async || {
            let found = driver.resources(name).await?;
            Ok::<_, MachineError>(break_if(awaited.iter().all(|resource| found.contains(resource))))
        },
    );
    let ended = looked.await.and_then(|polled| match polled {
        Polled::Met(()) | Polled::Late(()) => Ok(()),
        Polled::Cancelled(()) => Err(MachineError::Cancelled),
    });
    Ok(step.end_with(ended)?)
}

//! The last deployments of each stack, to which a rollback can return.
//!
//! ```text
//!                                  ┌──► good ◄── a later command finds that the revision runs and works
//! deployment begins ──► unconfirmed┤
//!                                  └──► failed
//! ```
//!
//! A deployment records its revision before it changes a service, and its outcome at the end. The revision of a detached
//! or killed deployment therefore stays unconfirmed, until a later command compares it with the running services.

mod history;
mod revision;
pub(crate) mod storage;

use std::{collections::BTreeSet, time::SystemTime};

use skep_access::{
    ClusterError,
    connect::{nodes::SwarmAccess, observation::Queries},
};
use skep_service::{
    api::Service,
    stack::{NAMESPACE_LABEL, Release, Stacks, check_name},
};
use tokio_util::sync::CancellationToken;

pub(crate) use self::history::History;
pub use self::revision::{Outcome, Revision};
#[doc(hidden)]
pub use self::storage::{refuse_without_logins, share_histories};
use crate::proxy::requests::list_unreached;

/// The history of a stack, beside what the stack runs.
#[derive(Debug)]
pub(crate) struct ObservedStack {
    pub(crate) history: History,
    pub(crate) running: Release,
    /// The names of the services that do not run as they should.
    pub(crate) unhealthy: BTreeSet<String>,
    /// The services whose request could not be sent. They count neither as working nor as down.
    pub(crate) unchecked: BTreeSet<String>,
}

impl ObservedStack {
    pub(crate) async fn read(
        access: &SwarmAccess,
        stack: &str,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let (_observation, access) = &access.observe(&[Queries::OBJECTS]);
        let mut history = storage::read_history(access, stack, cancel).await?;
        let stacks = Stacks::new(&access.manager);
        let newest = history.revisions.last().map(|one| one.release.clone()).unwrap_or_default();
        let is_own =
            |one: &Service| one.spec.labels.get(NAMESPACE_LABEL).is_some_and(|own| own == stack);
        let (running, unhealthy) = tokio::join!(
            Box::pin(stacks.read_release(stack, &newest, cancel)),
            Box::pin(stacks.services().unhealthy(is_own, now, cancel))
        );
        let running = running?;
        let mut unhealthy: BTreeSet<_> =
            unhealthy?.into_iter().map(|one| one.service.spec.name).collect();
        // Another tool has removed the stack, or the history is that of an earlier swarm.
        if running.services.is_empty() && stacks.parts(stack, cancel).await?.is_empty() {
            history.revisions.clear();
        }
        let mut unchecked = BTreeSet::new();
        // A version that no deployment has confirmed only counts as good if visitors reach it.
        if !history.is_settled() || history.lacks(&running) {
            let looks_healthy = |one: &Service| is_own(one) && !unhealthy.contains(&one.spec.name);
            let unreached = Box::pin(list_unreached(access, looks_healthy, cancel)).await?;
            unhealthy.extend(unreached.down);
            unchecked = unreached.unknown;
        }
        history.confirm_newest(&running, &(&unhealthy | &unchecked));
        Ok(Self { history, running, unhealthy, unchecked })
    }
}

/// Returns the kept revisions of a stack, the oldest first. `now` is the current time.
///
/// # Errors
/// [`ClusterError::Request`] for an unknown stack; [`ClusterError::Guarded`] if skep cannot log in to the managers, or if a
/// newer release has written the history.
pub async fn list_revisions(
    access: &SwarmAccess,
    stack: &str,
    now: SystemTime,
    cancel: &CancellationToken,
) -> Result<Vec<Revision>, ClusterError> {
    check_name(stack)?;
    if !storage::is_supported(access) {
        return Err(refuse_without_logins());
    }
    let ObservedStack { history, running, .. } =
        Box::pin(ObservedStack::read(access, stack, now, cancel)).await?;
    if history.revisions.is_empty() && running.services.is_empty() {
        return Err(ClusterError::request(format!("nothing found in stack: {stack}")));
    }
    Ok(history.revisions)
}

/// Deletes the revisions of a stack that was removed.
///
/// # Errors
/// [`ClusterError::Guarded`] if too few managers answer.
#[doc(hidden)]
pub async fn delete_revisions(
    access: &SwarmAccess,
    stack: &str,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let mut history = storage::read_history(access, stack, cancel).await?;
    if std::mem::take(&mut history.revisions).is_empty() {
        return Ok(());
    }
    // The empty history replaces the copy of a manager that is down now.
    storage::write_history(access, history, cancel).await
}

/// Returns the releases of all stacks to which a rollback can return. Their images and files must not be pruned.
pub(crate) async fn list_kept_releases(
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<Vec<Release>, ClusterError> {
    let histories = storage::read_histories(access, None, cancel).await?;
    Ok(histories.into_iter().flat_map(|one| one.revisions).map(|one| one.release).collect())
}

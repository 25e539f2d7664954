//! Waits for another process that builds or imports the same system.

use std::{future::ready, ops::ControlFlow, path::Path, time::Duration};

use skep_context::{deadline_after, poll_for};
use skep_model::event::Span;
use skep_store::{Lock, StoreError};
use tokio_util::sync::CancellationToken;

/// Interval for checking the lock.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The lock for building a guest system.
pub(crate) const BUILD: &str = "the build";

/// This process's description for others that wait for it.
pub(crate) fn describe_holder() -> String {
    format!("process {}", std::process::id())
}

/// Takes the lock at `path` for `work` (`the build`). Reports the process that it waits for. `None`
/// if cancelled.
pub(crate) async fn acquire_lock(
    path: &Path,
    work: &str,
    span: &Span,
    cancel: &CancellationToken,
) -> Result<Option<Lock>, StoreError> {
    let mut shown = String::new();
    let polled = poll_for(
        "the lock of a build",
        cancel,
        POLL_INTERVAL,
        deadline_after(Duration::MAX),
        || {
            ready(match Lock::try_acquire(path, work, &describe_holder()) {
                Err(StoreError::Locked { holder, .. }) => {
                    if shown != holder {
                        span.progress(format!("waiting for {work} by {holder}"));
                        shown = holder;
                    }
                    Ok(ControlFlow::Continue(()))
                }
                ended => ended.map(ControlFlow::Break),
            })
        },
    );
    Ok(polled.await?.met().ok())
}

//! Retries temporary rejections of a swarm.

use std::time::Duration;

use skep_context::{pause, scaled};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{cause::Cause, error::SwarmError};

/// Maximum time for retries. Managers elect a leader within 10 to 20 s of losing one, and retry an
/// incomplete demotion every 5 s.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);

/// Timeout after a promotion: the node joins the Raft group within 15 to 20 s, on a busy host later.
const RAFT_JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Delay between two attempts.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Whether a rejected request should be retried.
pub(crate) struct Retry<'a> {
    end: Instant,
    entered: Instant,
    cancel: &'a CancellationToken,
}

impl<'a> Retry<'a> {
    /// From now on.
    pub(crate) fn new(cancel: &'a CancellationToken) -> Self {
        let now = Instant::now();
        Self { end: now + scaled(RETRY_TIMEOUT), entered: now + scaled(RAFT_JOIN_TIMEOUT), cancel }
    }

    /// Whether there is time for another attempt.
    pub(crate) fn is_in_time(&self) -> bool {
        Instant::now() + scaled(RETRY_INTERVAL) < self.end && !self.cancel.is_cancelled()
    }

    /// Waits before the next attempt, which handles a cancellation.
    pub(crate) async fn pause(&self) {
        pause(self.cancel, scaled(RETRY_INTERVAL)).await;
    }

    /// Decides whether to retry after `error`, and waits for the right time.
    ///
    /// A conflict with another client's change is retried immediately: each time, one of the
    /// clients succeeds.
    pub(crate) async fn should_retry(&self, error: &SwarmError) -> bool {
        let in_time = self.is_in_time();
        match error.cause() {
            Some(Cause::OutOfSequence) => in_time,
            Some(Cause::NotInRaft) if !self.cancel.is_cancelled() => {
                self.pause().await;
                Instant::now() < self.entered
            }
            Some(cause) if cause.may_pass() && in_time => {
                self.pause().await;
                true
            }
            _ => false,
        }
    }
}

//! Time limits and intervals on slow hosts.
//!
//! The factor belongs to the process and not to a [`Context`](crate::Context), because it describes the host: every
//! query needs it, including those that take no context.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use crate::MAX_TIMEOUT;

/// The timeout that fixed limits are chosen for: a machine of an ordinary host is ready well within it.
const ORDINARY_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// The longest that [`backoff`] makes an interval on an ordinary host.
const MAX_INTERVAL: Duration = Duration::from_secs(5);

/// The factor, in percent.
static PERCENT: AtomicU32 = AtomicU32::new(100);

/// Declares that this host is slow: its machines may need `timeout` to become ready, instead of 5 minutes. From now on,
/// [`scaled`] extends limits by the same ratio, in the whole process. Limits are never shortened again.
///
/// ```
/// use std::time::Duration;
///
/// use skep_context::{scale_limits, scaled};
///
/// let seconds = Duration::from_secs;
/// scale_limits(seconds(60));
/// assert_eq!(scaled(seconds(15)), seconds(15));
/// scale_limits(seconds(30 * 60));
/// assert_eq!(scaled(seconds(15)), seconds(90));
/// assert_eq!(scaled(Duration::MAX), Duration::MAX);
/// ```
pub fn scale_limits(timeout: Duration) {
    let percent = timeout.as_secs().saturating_mul(100) / ORDINARY_TIMEOUT.as_secs();
    PERCENT.fetch_max(u32::try_from(percent).unwrap_or(u32::MAX), Ordering::Relaxed);
}

/// A fixed time limit, extended for a slow host; see [`scale_limits`]. Not for limits that the user has chosen.
pub fn scaled(limit: Duration) -> Duration {
    let extended = limit.saturating_mul(PERCENT.load(Ordering::Relaxed)) / 100;
    extended.min(MAX_TIMEOUT).max(limit)
}

/// The pause before the next poll of a wait that has lasted for `waited`. Polls take processor time from the machines
/// that they wait for, so the pause is longer on a slow host, and grows to 1 % of the wait.
pub fn backoff(interval: Duration, waited: Duration) -> Duration {
    scaled(interval).max((waited / 100).min(scaled(MAX_INTERVAL)))
}

//! Context of an operation: events, cancellation and time limits. Provides the loop for polling.
//!
//! ```
//! use std::{convert::Infallible, ops::ControlFlow, time::Duration};
//!
//! use skep_context::{Context, Polled, poll_until};
//! use skep_model::Events;
//! use tokio_util::sync::CancellationToken;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Infallible> {
//! let (events, cancel) = (Events::none(), CancellationToken::new());
//! let context = Context::new(&events, &cancel).within(Duration::from_secs(5));
//!
//! let mut answers = ["connection refused", "no banner yet", "ready"].into_iter();
//! let look = || {
//!     let answer = answers.next();
//!     async move {
//!         Ok::<_, Infallible>(match answer {
//!             Some("ready") | None => ControlFlow::Break("ready"),
//!             Some(missing) => ControlFlow::Continue(missing),
//!         })
//!     }
//! };
//! let polled = poll_until(&cancel, Duration::from_millis(1), context.deadline(), look).await?;
//! assert_eq!(polled, Polled::Met("ready"));
//! # Ok(())
//! # }
//! ```
//!
//! - [`Context`]: the receiver of events, the cancellation token, and the time limit for waits.
//! - [`poll_until`]: polls a condition. Use [`pause`] for loops with varying intervals.
//! - [`poll_for`]: calls `poll_until`, and logs the wait with its last reason.
//! - [`scaled`]: extends a fixed limit on a host that [`scale_limits`] has declared slow.
//! - [`cancellable`]: cancels any future.
//!
//! Time is tokio's, so tests can pause the clock to reach deadlines at once.
//!
//! **Never here:** the conditions. Callers provide them, with the reasons why they are not met.
//!
//! **Start reading** at [`Context`].

mod cancellable;
mod poll;
mod scale;

use std::time::Duration;

use skep_model::Events;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use cancellable::{Cancelled, cancellable};
#[doc(hidden)]
pub use poll::Unmet;
pub use poll::{Polled, break_if, pause, poll_for, poll_until};
pub use scale::{backoff, scale_limits, scaled};

/// The longest wait, because an [`Instant`] has a limit.
const MAX_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Context of an operation.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    /// Receives progress events.
    pub events: &'a Events,
    /// Cancels the operation.
    pub cancel: &'a CancellationToken,
    /// Time limit for a wait: for a machine to become ready, or for another command's lock.
    pub timeout: Duration,
}

impl<'a> Context<'a> {
    /// A context for operations whose waits have their own limits.
    pub fn new(events: &'a Events, cancel: &'a CancellationToken) -> Self {
        Self { events, cancel, timeout: Duration::MAX }
    }

    /// Changes the time limit for waits.
    #[must_use]
    pub fn within(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Changes the cancellation token, for work that must finish after the operation was
    /// cancelled.
    #[must_use]
    pub fn ended_by<'b>(self, cancel: &'b CancellationToken) -> Context<'b>
    where
        'a: 'b,
    {
        Context { cancel, ..self }
    }

    /// The deadline of a wait that starts now.
    pub fn deadline(&self) -> Instant {
        deadline_after(self.timeout)
    }
}

/// The time after a duration, at most a year from now, because an [`Instant`] has a limit.
pub fn deadline_after(time: Duration) -> Instant {
    Instant::now() + time.min(MAX_TIMEOUT)
}

/// Earlier name of [`deadline_after`].
#[doc(hidden)]
#[deprecated(note = "use `deadline_after`")]
pub use self::deadline_after as after;

/// Earlier name of [`break_if`].
#[doc(hidden)]
#[deprecated(note = "use `break_if`")]
pub use self::break_if as when;

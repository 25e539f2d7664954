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
//! - [`scaled`]: extends a fixed limit on a host that [`scale_limits`] has declared slow.
//! - [`cancellable`]: cancels any future.
//!
//! Time is tokio's, so tests can pause the clock to reach deadlines at once.
//!
//! **Never here:** the conditions. Callers provide them, with the reasons why they are not met.
//!
//! **Start reading** at [`Context`].

mod cancellable;
mod scale;

use std::{ops::ControlFlow, time::Duration};

use skep_model::Events;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use cancellable::{Cancelled, cancellable};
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

/// The result of a wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Polled<T, W> {
    /// The condition was met.
    Met(T),
    /// The deadline passed. Contains the reason why the condition was not met.
    Late(W),
    /// The operation was cancelled. Contains the reason why the condition was not met.
    Cancelled(W),
}

impl<T, W> Polled<T, W> {
    /// The value of a met condition.
    ///
    /// # Errors
    /// The reason why the condition was not met.
    pub fn met(self) -> Result<T, W> {
        match self {
            Polled::Met(met) => Ok(met),
            Polled::Late(missing) | Polled::Cancelled(missing) => Err(missing),
        }
    }
}

/// Calls `look` every `interval` until it returns [`ControlFlow::Break`] or `deadline` has passed.
/// [`ControlFlow::Continue`] contains the reason why the condition is not met. Calls `look` at
/// least once. The interval grows with the wait; see [`backoff`].
///
/// After a cancellation, calls `look` once more: its request returns the most precise error.
///
/// # Errors
/// An error of `look` ends the wait.
pub async fn poll_until<T, W, E, L>(
    cancel: &CancellationToken,
    interval: Duration,
    deadline: Instant,
    mut look: impl FnMut() -> L,
) -> Result<Polled<T, W>, E>
where
    // The compiler does not accept the futures of `AsyncFnMut` as `Send`.
    L: Future<Output = Result<ControlFlow<T, W>, E>>,
{
    let begin = Instant::now();
    loop {
        let was_cancelled = cancel.is_cancelled();
        let missing = match look().await? {
            ControlFlow::Break(met) => return Ok(Polled::Met(met)),
            ControlFlow::Continue(missing) => missing,
        };
        if was_cancelled {
            return Ok(Polled::Cancelled(missing));
        }
        if Instant::now() >= deadline {
            return Ok(Polled::Late(missing));
        }
        let left = deadline.saturating_duration_since(Instant::now());
        pause(cancel, backoff(interval, begin.elapsed()).min(left)).await;
    }
}

/// Waits for a duration or a cancellation.
pub async fn pause(cancel: &CancellationToken, time: Duration) {
    let _ = tokio::time::timeout(time, cancel.cancelled()).await;
}

/// The result of a poll without a value or reason.
pub fn break_if(is_met: bool) -> ControlFlow<(), ()> {
    if is_met { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

/// Earlier name of [`deadline_after`].
#[doc(hidden)]
#[deprecated(note = "use `deadline_after`")]
pub use self::deadline_after as after;

/// Earlier name of [`break_if`].
#[doc(hidden)]
#[deprecated(note = "use `break_if`")]
pub use self::break_if as when;

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(50);

    async fn poll(
        cancel: &CancellationToken,
        time: Duration,
        mut look: impl FnMut(u32) -> Result<ControlFlow<u32, u32>, ()>,
    ) -> (Result<Polled<u32, u32>, ()>, u32) {
        let mut looks = 0;
        let polled = poll_until(cancel, INTERVAL, deadline_after(time), || {
            looks += 1;
            std::future::ready(look(looks))
        });
        let polled = polled.await;
        (polled, looks)
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_with_the_condition_the_deadline_or_an_error() {
        let cancel = CancellationToken::new();
        let third = |looks| match looks {
            3 => Ok(ControlFlow::Break(looks)),
            _ => Ok(ControlFlow::Continue(looks)),
        };
        assert_eq!(poll(&cancel, Duration::MAX, third).await, (Ok(Polled::Met(3)), 3));
        let never = |looks| Ok(ControlFlow::Continue(looks));
        let (late, looks) = poll(&cancel, 2 * INTERVAL, never).await;
        assert_eq!((late, looks), (Ok(Polled::Late(3)), 3));
        assert_eq!(poll(&cancel, Duration::ZERO, never).await, (Ok(Polled::Late(1)), 1));
        assert_eq!(poll(&cancel, Duration::MAX, |_| Err(())).await, (Err(()), 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_wait_polls_less_often_and_ends_at_its_deadline() {
        let (begin, time) = (Instant::now(), Duration::from_secs(300));
        let never = |looks| Ok(ControlFlow::Continue(looks));
        let (_, looks) = poll(&CancellationToken::new(), time, never).await;
        // A constant interval would make 6,000.
        assert!((400..600).contains(&looks), "{looks}");
        assert_eq!(begin.elapsed().as_secs(), time.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_wait_polls_once_more() {
        let cancel = CancellationToken::new();
        let cancelled = |looks| {
            cancel.cancel();
            Ok(ControlFlow::Continue(looks))
        };
        assert_eq!(poll(&cancel, Duration::MAX, cancelled).await, (Ok(Polled::Cancelled(2)), 2));
    }
}

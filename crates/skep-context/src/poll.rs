//! The loop of all waits.

use std::{fmt, ops::ControlFlow, time::Duration};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::field::{Empty, debug};

use crate::scale::backoff;

/// The result of a wait.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "a wait that has run out is an error, or a warning that says what is unknown"]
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

/// Calls [`poll_until`] in a span of `tracing`, which gets the last reason and the result. `what` names the goal of the
/// wait, such as `a leader`. The reasons of `look` must contain no secret.
///
/// # Errors
/// An error of `look` ends the wait.
pub async fn poll_for<T, W, E, L>(
    what: &str,
    cancel: &CancellationToken,
    interval: Duration,
    deadline: Instant,
    mut look: impl FnMut() -> L,
) -> Result<Polled<T, W>, E>
where
    W: fmt::Debug,
    L: Future<Output = Result<ControlFlow<T, W>, E>>,
{
    let log = &tracing::debug_span!("wait for", what, last = Empty, result = Empty);
    let polled = poll_until(cancel, interval, deadline, || {
        // Boxed, because the block below would have room for it twice.
        let looking = Box::pin(look());
        async move {
            let looked = looking.await;
            // The reason `()` says nothing.
            if let Ok(ControlFlow::Continue(reason)) = &looked
                && size_of::<W>() > 0
            {
                log.record("last", debug(reason));
            }
            looked
        }
    })
    .await;
    let result = match polled {
        Ok(Polled::Met(_)) => "met",
        Ok(Polled::Late(_)) => "timed out",
        Ok(Polled::Cancelled(_)) => "canceled",
        Err(_) => "failed",
    };
    log.record("result", result);
    polled
}

/// The reason of a wait whose caller needs the last observation. The log only gets the reason.
pub struct Unmet<T> {
    pub seen: T,
    reason: String,
}

impl<T> Unmet<T> {
    /// Ends a wait with `seen`, unless there is a reason to continue.
    pub fn continue_if(reason: Option<impl Into<String>>, seen: T) -> ControlFlow<T, Self> {
        match reason {
            Some(reason) => ControlFlow::Continue(Self::new(reason, seen)),
            None => ControlFlow::Break(seen),
        }
    }

    /// Pairs a reason with what was observed.
    pub fn new(reason: impl Into<String>, seen: T) -> Self {
        Self { seen, reason: reason.into() }
    }
}

impl<T> fmt::Debug for Unmet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deadline_after;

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
        let begin = Instant::now();
        let time = Duration::from_secs(300);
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

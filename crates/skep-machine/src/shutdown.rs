//! The time that a guest has to shut down before its power is cut.

use std::time::Duration;

use skep_context::{Context, scaled};
use skep_model::MachineName;

/// The shortest time limit: skep's guest waits up to 60 s for its engine, and then stops the other services.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(75);

/// Waits for `shutdown`, longer if the caller has a longer time limit. Warns and returns `None` if it is too late: the
/// driver must cut the power then.
pub(crate) async fn await_shutdown<T>(
    machine: &MachineName,
    context: Context<'_>,
    shutdown: impl Future<Output = T>,
) -> Option<T> {
    let limit = match context.timeout {
        Duration::MAX => scaled(SHUTDOWN_TIMEOUT),
        timeout => timeout.max(scaled(SHUTDOWN_TIMEOUT)),
    };
    // `None` is the timeout.
    let ended = tokio::time::timeout(limit, shutdown).await.ok();
    if ended.is_none() {
        let text = format!("did not shut down within {} s, so its power is cut", limit.as_secs());
        context.events.warn(machine, text);
    }
    ended
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use skep_model::Events;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_power_is_cut_late_and_with_a_warning() {
        let seconds = Duration::from_secs;
        for (timeout, needed, cut_after) in [
            (Duration::MAX, 65, None),
            (Duration::MAX, 80, Some(75)),
            (seconds(5), 65, None),
            (seconds(900), 800, None),
            (seconds(900), 901, Some(900)),
        ] {
            let (sender, warnings) = mpsc::channel();
            let events = Events::new(move |event| sender.send(format!("{event:?}")).unwrap());
            let cancel = CancellationToken::new();
            let context = Context::new(&events, &cancel).within(timeout);
            let guest = tokio::time::timeout(seconds(needed), std::future::pending::<()>());
            let ended = await_shutdown(&"worker1".parse().unwrap(), context, guest).await;
            assert_eq!(ended.is_none(), cut_after.is_some(), "{timeout:?}, {needed} s");
            let warnings: String = warnings.try_iter().collect();
            match cut_after {
                Some(limit) => assert!(warnings.contains(&format!("within {limit} s"))),
                None => assert_eq!(warnings, ""),
            }
        }
    }
}

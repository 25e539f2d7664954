//! Restarts an engine, and waits until it responds or has ended.

use std::time::Duration;

use skep_context::{Context, pause, scaled};
use tokio_util::sync::CancellationToken;

use crate::{
    Command, Guest, GuestError, Requirement,
    engine_log::{ENGINE_LOG, find_failure},
    wait_until_ready,
};

/// Timeout for an engine's restart.
pub(crate) const RESTART_TIMEOUT: Duration = Duration::from_secs(180);

/// Interval between checks whether an engine has ended. Most engines respond before the first one.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Fails unless the engine has no process. runit starts it again and again, which the wait for readiness detects.
const HAS_ENDED: &str = r#"
if ! command -v pidof >/dev/null || pidof dockerd >/dev/null || [ -e /etc/sv/docker/supervise/pid ]; then exit 1; fi
"#;

/// Runs a command that restarts the engine. systemd reports a failed start without its reason, so that comes from the log.
pub(crate) async fn run_restart(
    guest: &Guest,
    restart: Command,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    match guest.run(&restart.deadline(RESTART_TIMEOUT), cancel).await {
        Err(failed @ GuestError::Failed { .. }) => {
            let reason = read_last_words(guest, cancel).await.as_deref().and_then(find_failure);
            Err(reason.map_or(failed, |reason| to_refusal(guest, reason)))
        }
        ran => ran.map(drop),
    }
}

/// Waits for an engine that runs or was just started, until the context's deadline or the end of its process.
///
/// # Errors
/// [`GuestError::EngineRefuses`] with the engine's reason; as [`wait_until_ready`].
pub async fn await_started_engine(guest: &Guest, context: Context<'_>) -> Result<(), GuestError> {
    let ended = async {
        while !context.cancel.is_cancelled() {
            pause(context.cancel, scaled(CHECK_INTERVAL)).await;
            if let Some(log) = read_last_words(guest, context.cancel).await {
                let last_line =
                    || skep_pki::printable(log.lines().last().unwrap_or("its log is empty"));
                return find_failure(&log).unwrap_or_else(last_line);
            }
        }
        // The other wait reports the interruption.
        std::future::pending().await
    };
    let needed = [Requirement::engine()];
    tokio::select! {
        ready = Box::pin(wait_until_ready(guest, &needed, context)) => ready,
        reason = Box::pin(ended) => Err(to_refusal(guest, reason)),
    }
}

/// Returns the end of the log of an engine that has ended.
async fn read_last_words(guest: &Guest, cancel: &CancellationToken) -> Option<String> {
    let read = Command::script(
        "checking whether the engine has ended",
        format!("{HAS_ENDED}{ENGINE_LOG}"),
    );
    // Without an answer, the engine may still run.
    guest.run(&read.as_root(), cancel).await.ok().map(|output| output.text())
}

fn to_refusal(guest: &Guest, reason: String) -> GuestError {
    GuestError::EngineRefuses { machine: guest.machine().to_owned(), reason }
}

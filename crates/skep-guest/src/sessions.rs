//! Opens sessions on a host that limits them with `MaxSessions`.
//!
//! The limit counts for each connection, and some sessions last as long as a command of skep. A session that finds no
//! room therefore waits briefly, and then starts a spare master, which later sessions use as well.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use openssh::{Child, Session, Stdio};
use skep_context::{pause, scaled};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{login::Login, master};

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A spare master starts after this wait for a session, and not sooner after the previous spare.
const SPARE_DELAY: Duration = Duration::from_secs(1);

const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);

/// `ufw limit` rejects the sixth connection in 30 s and counts rejected ones, so faster attempts would never succeed.
pub(crate) const RATE_LIMIT_INTERVAL: Duration = Duration::from_secs(8);

/// The earliest start of the next spare, by the control socket of the first master.
static NEXT_SPARE: Mutex<BTreeMap<PathBuf, Instant>> = Mutex::new(BTreeMap::new());

type Spawned = Result<Child<Arc<Session>>, openssh::Error>;

/// Starts a command line with three pipes. The caller limits the wait, and cancels by dropping the future.
pub(crate) async fn spawn_command(login: &Login, line: &str) -> Spawned {
    let begin = Instant::now();
    let uncancelled = CancellationToken::new();
    loop {
        match spawn_through(login, line).await {
            Err(error) if is_refusal(&error) => {}
            spawned => return spawned,
        }
        let mut absent = None;
        for spare in master::list_spares(login) {
            match spawn_through(&spare, line).await {
                Ok(child) => return Ok(child),
                Err(error) if is_refusal(&error) => {}
                Err(_) => absent = absent.or(Some(spare)),
            }
        }
        if let Some(spare) = absent
            && begin.elapsed() >= SPARE_DELAY
            && claim_login(login)
            && master::start(&spare, None, scaled(LOGIN_TIMEOUT), &uncancelled).await.is_ok()
        {
            let mut next = NEXT_SPARE.lock().unwrap_or_else(PoisonError::into_inner);
            next.insert(login.control.clone(), Instant::now() + SPARE_DELAY);
        } else {
            pause(&uncancelled, RETRY_INTERVAL).await;
        }
    }
}

/// Returns whether the host has responded, but has refused a session.
pub(crate) fn is_refusal(error: &openssh::Error) -> bool {
    matches!(error, openssh::Error::SshMux(openssh_mux_client::Error::RequestFailure(_)))
}

/// Returns whether the caller may start a spare now, and makes other callers wait.
fn claim_login(login: &Login) -> bool {
    let mut next = NEXT_SPARE.lock().unwrap_or_else(PoisonError::into_inner);
    let is_due = next.get(&login.control).is_none_or(|time| *time <= Instant::now());
    if is_due {
        next.insert(login.control.clone(), Instant::now() + RATE_LIMIT_INTERVAL);
    }
    is_due
}

async fn spawn_through(login: &Login, line: &str) -> Spawned {
    let session = Arc::new(Session::resume_mux(login.control.clone().into(), None));
    let mut command = session.arc_raw_command(line);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().await
}

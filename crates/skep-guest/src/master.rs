//! The SSH master of a machine: one `ssh` process in the background that holds the connection, and
//! the engine's forwarded socket, for every skep command within `IDLE_TIMEOUT`.
//!
//! ```text
//!   absent ──start──► alive ──stop, or PERSIST without use──► absent
//!      ▲                │
//!      └──clean up── dead (killed, or its machine is gone: its sockets may be left behind)
//! ```
//!
//! Every start and stop happens under the lock beside the control socket, because an `ssh` that
//! finds its control socket taken does not fail: it stays, unreachable, for ever.

use std::{
    convert::Infallible,
    fs::{File, OpenOptions, TryLockError},
    future::ready,
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use openssh_mux_client::Connection;
use rustix::process::{Pid, Signal, kill_process};
use skep_context::{Polled, break_if, deadline_after, poll_for, scaled};
use skep_process::{ProcessError, Program};
use tokio::{
    net::UnixStream,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{Access, GuestError, obstacle::Obstacle};

/// Time until an unused master exits.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Timeout for a local master to respond on its socket, or to exit.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval for polling a condition on this host.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Queries the master behind `control` for its process ID. A response only shows that the master
/// runs, not its machine.
pub(crate) async fn query_pid(control: &Path) -> Option<Pid> {
    let ask = async { Connection::connect(control).await?.send_alive_check().await };
    // A master that does not answer is of no use, and gets replaced.
    let pid = timeout(scaled(LOCAL_TIMEOUT), ask).await.ok()?.ok()?;
    Pid::from_raw(i32::try_from(pid.get()).ok()?)
}

/// Starts a master, unless another process did while waiting for the lock. Stops the unresponsive
/// master `silent` first.
///
/// Returns after the login, when both sockets exist.
pub(crate) async fn start(
    access: &Access,
    silent: Option<Pid>,
    deadline: Duration,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let begin = Instant::now();
    let args = access.master_args(IDLE_TIMEOUT.as_secs())?;
    let _lock = acquire_lock(access, deadline, cancel).await?;
    match query_pid(&access.control).await {
        Some(master) if silent == Some(master) => terminate_master(&access.control, master).await,
        Some(_) => return Ok(()),
        None => {}
    }
    remove_sockets(access)?;
    let left = deadline.saturating_sub(begin.elapsed()).max(Duration::from_millis(100));
    let machine = access.machine.clone();
    let obstacle = match Program::new("ssh").args(args).deadline(left).run_any(cancel).await {
        Ok((status, _)) if status.success() => return Ok(()),
        Ok((_, output)) => Obstacle::from_ssh(&String::from_utf8_lossy(&output.stderr)),
        Err(ProcessError::Deadline { .. }) => {
            Obstacle::Ssh(format!("the login did not finish within {:.0} s", left.as_secs_f32()))
        }
        Err(ProcessError::Cancelled { .. }) => return Err(cancelled_error(access)),
        Err(source) => return Err(GuestError::Ssh { machine, source }),
    };
    Err(GuestError::Unreachable { machine, address: access.address(), obstacle, waited: None })
}

/// Stops the master, if there is one, and removes both sockets.
pub(crate) async fn stop(access: &Access, cancel: &CancellationToken) -> Result<(), GuestError> {
    #[cfg(feature = "fake")]
    if crate::fake::installed_machines().is_some() {
        return Ok(());
    }
    if !access.control.parent().is_some_and(Path::exists) {
        return Ok(());
    }
    let _lock = acquire_lock(access, LOCAL_TIMEOUT * 5, cancel).await?;
    if let Some(master) = query_pid(&access.control).await {
        terminate_master(&access.control, master).await;
    }
    remove_sockets(access)
}

/// Stops a master. It removes its sockets when it exits, the control socket last. Until then, their
/// paths must not be reused. (Its process entry may exist longer, so it is not checked.)
pub(crate) async fn terminate_master(control: &Path, master: Pid) {
    // An error means that it has already exited.
    let _ = kill_process(master, Signal::TERM);
    if !wait_until(LOCAL_TIMEOUT, || async { !control.exists() }).await {
        let _ = kill_process(master, Signal::KILL);
        wait_until(LOCAL_TIMEOUT, || async { !is_listening(control).await }).await;
    }
}

/// Whether a process listens on the local socket `path`.
pub(crate) async fn is_listening(path: &Path) -> bool {
    UnixStream::connect(path).await.is_ok()
}

fn remove_sockets(access: &Access) -> Result<(), GuestError> {
    remove_if_present(&access.control)?;
    remove_if_present(&access.engine)
}

/// Removes a local file. A missing file is not an error.
pub(crate) fn remove_if_present(path: &Path) -> Result<(), GuestError> {
    match fs_err::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(GuestError::local("remove", path)(error))
        }
        _ => Ok(()),
    }
}

/// The lock file, which remains; the lock itself ends with its process.
fn lock_path(access: &Access) -> PathBuf {
    let mut path = access.control.clone().into_os_string();
    path.push(".lock");
    path.into()
}

/// Removes the lock file. Processes that still wait for it fail anyway, because the machine no
/// longer exists.
pub(crate) fn remove_lock(access: &Access) -> Result<(), GuestError> {
    remove_if_present(&lock_path(access))
}

pub(crate) async fn acquire_lock(
    access: &Access,
    deadline: Duration,
    cancel: &CancellationToken,
) -> Result<File, GuestError> {
    let path = lock_path(access);
    let failed = |source| GuestError::local("lock", &path)(source);
    let mut options = OpenOptions::new();
    let options = options.read(true).write(true).create(true).truncate(false).mode(0o600);
    let file = options.open(&path).map_err(failed)?;
    let polled =
        poll_for("the lock of a login", cancel, POLL_INTERVAL, deadline_after(deadline), || {
            ready(match file.try_lock() {
                Err(TryLockError::Error(error)) => Err(failed(error)),
                tried => Ok(break_if(tried.is_ok())),
            })
        });
    match polled.await? {
        Polled::Met(()) => Ok(file),
        Polled::Late(()) => {
            Err(failed(io::Error::other("another skep process is connecting and does not finish")))
        }
        Polled::Cancelled(()) => Err(cancelled_error(access)),
    }
}

fn cancelled_error(access: &Access) -> GuestError {
    GuestError::Cancelled { machine: access.machine.clone(), what: "logging in".into() }
}

/// Waits until `condition` is true, at most for `time`. Returns whether it is.
async fn wait_until<F: Future<Output = bool>>(time: Duration, condition: impl Fn() -> F) -> bool {
    let uncancelled = CancellationToken::new();
    let polled = poll_for(
        "the end of an SSH master",
        &uncancelled,
        POLL_INTERVAL,
        deadline_after(time),
        async || Ok::<_, Infallible>(break_if(condition().await)),
    );
    matches!(polled.await, Ok(Polled::Met(())))
}

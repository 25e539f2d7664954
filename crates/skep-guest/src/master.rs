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
    pin::Pin,
    time::Duration,
};

use openssh_mux_client::{Connection, ForwardType, Socket};
use rustix::process::{Pid, Signal, kill_process};
use skep_context::{Polled, break_if, deadline_after, poll_for, scaled};
use skep_process::{ProcessError, Program};
use tokio::{
    net::{UnixStream, lookup_host},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    GuestError, SshConfig,
    access::GUEST_ENGINE_SOCKET,
    busy::{is_busy, locate_mark},
    login::{FAST_CIPHER, FAST_KEY_EXCHANGE, Login},
    obstacle::Obstacle,
    probe::{probe_sshd, read_host_key},
    rejections,
};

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
/// master `silent` first, unless a transfer explains its silence.
///
/// Returns after the login, when both sockets exist.
pub(crate) fn start<'a>(
    login: &'a Login,
    silent: Option<Pid>,
    deadline: Duration,
    cancel: &'a CancellationToken,
) -> Pin<Box<dyn Future<Output = Result<(), GuestError>> + Send + 'a>> {
    // Every command can start a master, so its type would push callers over the compiler's recursion limit.
    Box::pin(lock_and_start(login, silent, deadline, cancel))
}

async fn lock_and_start(
    login: &Login,
    silent: Option<Pid>,
    deadline: Duration,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let begin = Instant::now();
    // An invalid path is reported before a lock file is created beside it.
    login.options()?;
    let _lock = acquire_lock(login, deadline, cancel).await?;
    match query_pid(&login.control).await {
        Some(master) if silent == Some(master) && !is_busy(login) => {
            terminate_master(&login.control, master).await;
        }
        Some(_) => return Ok(()),
        None => {}
    }
    remove_sockets(login)?;
    let unreachable = |obstacle| {
        let machine = login.machine.clone();
        GuestError::Unreachable { machine, address: login.address(), obstacle, waited: None }
    };
    if let Some(rejection) = rejections::find(login) {
        return Err(unreachable(rejection.obstacle));
    }
    let options = adapt_to_configuration(login, cancel).await;
    let left = || deadline.saturating_sub(begin.elapsed()).max(Duration::from_millis(100));
    let mut obstacle = try_login(login, &options, left(), cancel).await?;
    if login.has_two_identities() && obstacle.as_ref().is_some_and(Obstacle::is_about_identity) {
        // Both identities in one login could exceed the host's `MaxAuthTries`.
        let before = login.read_mark();
        let own = login.other_user().unwrap_or_default();
        let has_tried_own =
            before.is_some() && login.other_user().is_none_or(|user| user == login.current_user());
        mark_identity(login, (!has_tried_own).then_some(own))?;
        obstacle = try_login(login, &options, left(), cancel).await?;
        if obstacle.is_some() {
            mark_identity(login, before.as_deref())?;
        }
    }
    let Some(mut obstacle) = obstacle else {
        forward_engine(login).await;
        return Ok(());
    };
    match &obstacle {
        // A master discards the error output of its proxy, which a plain `ssh` shows.
        Obstacle::Ssh(text) if text.contains("UNKNOWN port") => {
            Box::pin(read_host_key(login, cancel)).await?;
        }
        // `ssh` does not print why an sshd has closed the connection.
        Obstacle::Ssh(text)
            if text.starts_with("Connection ") && login.route.is_some() && login.jump.is_none() =>
        {
            let probed = probe_sshd(login.address(), scaled(LOCAL_TIMEOUT)).await;
            obstacle = probed.err().filter(Obstacle::is_penalty).unwrap_or(obstacle);
        }
        _ => {}
    }
    rejections::note(login, &obstacle);
    Err(unreachable(obstacle))
}

/// Returns the options of a master that depend on the user's configuration.
async fn adapt_to_configuration(login: &Login, cancel: &CancellationToken) -> Vec<String> {
    let config = SshConfig::of_login(login, cancel).await;
    let mut options = Vec::from_iter(config.prefer_algorithm("kexalgorithms", FAST_KEY_EXCHANGE));
    options.extend(config.prefer_algorithm("ciphers", FAST_CIPHER));
    if let Some(name) = login.hostname().filter(|_| login.jump.is_none() && !config.is_indirect()) {
        let found = timeout(scaled(LOCAL_TIMEOUT), lookup_host((name, 0))).await;
        let found = Vec::from_iter(found.into_iter().flatten().flatten());
        // A host stays reachable after its DNS name has moved to its successor.
        if found.is_empty()
            || found.iter().any(std::net::SocketAddr::is_ipv4)
                && found.iter().all(|one| one.ip() != login.host)
        {
            options.push(format!("-oHostName={}", login.host));
        }
    }
    options
}

/// Starts the process of a master. Returns the obstacle if the login fails.
async fn try_login(
    login: &Login,
    options: &[String],
    deadline: Duration,
    cancel: &CancellationToken,
) -> Result<Option<Obstacle>, GuestError> {
    let ssh = Program::new("ssh").args(options).args(login.master_args(IDLE_TIMEOUT.as_secs())?);
    match ssh.deadline(deadline).run_any(cancel).await {
        Ok((status, _)) if status.success() => Ok(None),
        Ok((_, output)) => Ok(Some(Obstacle::from_ssh(&String::from_utf8_lossy(&output.stderr)))),
        Err(ProcessError::Deadline { .. }) => {
            let text = format!("the login did not finish within {:.0} s", deadline.as_secs_f32());
            Ok(Some(Obstacle::Ssh(text)))
        }
        Err(ProcessError::Cancelled { .. }) => Err(cancelled_error(login)),
        Err(source) => Err(GuestError::Ssh { machine: login.machine.clone(), source }),
    }
}

/// Gives later logins the user's own keys with the user `own`, or else the stored key and user.
fn mark_identity(login: &Login, own: Option<&str>) -> Result<(), GuestError> {
    let mark = login.own_keys_mark();
    match own {
        Some(user) => fs_err::write(&mark, user).map_err(GuestError::local("write", mark)),
        None => remove_if_present(&mark),
    }
}

/// Forwards the engine's socket through a master that has cleared all forwardings at its start.
async fn forward_engine(login: &Login) {
    if login.forwards_engine()
        && login.reads_configuration()
        && let Ok(mut master) = Connection::connect(&login.control).await
    {
        let from = Socket::UnixSocket { path: login.engine.as_path().into() };
        let to = Socket::UnixSocket { path: Path::new(GUEST_ENGINE_SOCKET).into() };
        // `Guest::engine_socket` repeats a failed request, and reports its error.
        let _ = timeout(
            scaled(LOCAL_TIMEOUT),
            master.request_port_forward(ForwardType::Local, &from, &to),
        )
        .await;
    }
}

/// Returns the masters that take the sessions for which the first one has no room, whether they run or not.
pub(crate) fn list_spares(login: &Login) -> impl Iterator<Item = Login> {
    ('a'..='p').map(|letter| login.with_other_master(&format!("+{letter}")))
}

/// Stops the master and its spares, if they run, and removes their sockets.
pub(crate) async fn stop(login: &Login, cancel: &CancellationToken) -> Result<(), GuestError> {
    #[cfg(feature = "fake")]
    if crate::fake::installed_machines().is_some() {
        return Ok(());
    }
    if !login.control.parent().is_some_and(Path::exists) {
        return Ok(());
    }
    for spare in list_spares(login).filter(|spare| lock_path(spare).exists()) {
        stop_one(&spare, cancel).await?;
        remove_files(&spare)?;
    }
    stop_one(login, cancel).await
}

pub(crate) async fn stop_one(login: &Login, cancel: &CancellationToken) -> Result<(), GuestError> {
    rejections::forget(login);
    let _lock = acquire_lock(login, LOCAL_TIMEOUT * 5, cancel).await?;
    if let Some(master) = query_pid(&login.control).await {
        terminate_master(&login.control, master).await;
    }
    remove_sockets(login)
}

/// Stops a master. It removes its sockets when it exits, the control socket last. Until then, their
/// paths must not be reused. (Its process entry may exist longer, so it is not checked.)
pub(crate) async fn terminate_master(control: &Path, master: Pid) {
    // An error means that it has already exited.
    let _ = kill_process(master, Signal::TERM);
    // A master may only notice the signal at its next event, so each check connects to it.
    let has_ended = || async { !is_listening(control).await && !control.exists() };
    if !wait_until(LOCAL_TIMEOUT, has_ended).await {
        let _ = kill_process(master, Signal::KILL);
        wait_until(LOCAL_TIMEOUT, || async { !is_listening(control).await }).await;
    }
}

/// Whether a process listens on the local socket `path`.
pub(crate) async fn is_listening(path: &Path) -> bool {
    UnixStream::connect(path).await.is_ok()
}

fn remove_sockets(login: &Login) -> Result<(), GuestError> {
    remove_if_present(&login.control)?;
    remove_if_present(&login.engine)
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
fn lock_path(login: &Login) -> PathBuf {
    login.beside_control(".lock")
}

/// Removes the files beside the sockets. Processes that still wait for the lock fail anyway, because the machine no
/// longer exists.
pub(crate) fn remove_files(login: &Login) -> Result<(), GuestError> {
    remove_if_present(&login.own_keys_mark())?;
    remove_if_present(&locate_mark(login))?;
    remove_if_present(&lock_path(login))
}

pub(crate) async fn acquire_lock(
    login: &Login,
    deadline: Duration,
    cancel: &CancellationToken,
) -> Result<File, GuestError> {
    let path = lock_path(login);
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
        Polled::Cancelled(()) => Err(cancelled_error(login)),
    }
}

fn cancelled_error(login: &Login) -> GuestError {
    GuestError::Cancelled { machine: login.machine.clone(), what: "logging in".into() }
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

//! A connection to a machine.

use std::{pin::pin, sync::Arc, time::Duration};

use openssh::{Session, Stdio};
use rustix::process::Pid;
use skep_context::{Context, pause};
use skep_model::Span;
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::field::Empty;

use crate::{
    Access, GuestError,
    busy::is_busy,
    login::Login,
    master,
    obstacle::Obstacle,
    probe::probe_way,
    sessions::{RATE_LIMIT_INTERVAL, is_refusal},
};

/// Timeout for a login after the sshd responded.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Timeout for a machine's response through an existing master.
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for a second attempt, after which the connection to an existing host counts as dead.
const LAST_PING_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for the SSH banner if the master did not respond.
const BANNER_TIMEOUT: Duration = Duration::from_secs(2);

/// Retry interval for an unresponsive machine.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Interval between rejected logins: sshd 9.8 and later blocks clients that fail often
/// (`PerSourcePenalties`).
const REJECTED_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of concurrent commands: sshd's `MaxSessions` is 10, and other skep commands share
/// the same master.
const SESSIONS: usize = 6;

/// A machine that has responded over SSH. Clones share the connection. After a drop, the connection
/// stays open for the next command.
#[derive(Debug, Clone)]
pub struct Guest {
    pub(crate) login: Arc<Login>,
    pub(crate) session: Arc<Session>,
    pub(crate) slots: Arc<Semaphore>,
}

impl Guest {
    /// Reuses the machine's SSH master if the machine responds through it; otherwise starts one.
    /// Safe for concurrent callers.
    ///
    /// # Errors
    /// [`GuestError::Unreachable`] with the obstacle, within seconds; [`GuestError::BadPath`],
    /// [`GuestError::Ssh`], [`GuestError::Local`], [`GuestError::Cancelled`].
    pub async fn connect(access: &Access, cancel: &CancellationToken) -> Result<Self, GuestError> {
        #[cfg(feature = "fake")]
        if let Some(machines) = crate::fake::installed_machines() {
            let obstacle = machines.obstacle(access);
            let refuse = |obstacle| Err(Self::unreachable(access, obstacle, None));
            return obstacle.map_or_else(|| Ok(Self::over(access)), refuse);
        }
        let login = &Login::from(access);
        let silent = match Self::resume(login, cancel).await? {
            ResumeOutcome::Guest(guest) => return Ok(guest),
            ResumeOutcome::Silent(master) => Some(master),
            ResumeOutcome::Nothing => None,
        };
        if silent.is_some() {
            let answer = cancel.run_until_cancelled(Box::pin(Self::probe_silent(login))).await;
            answer
                .ok_or_else(|| Self::cancelled(access, "logging in"))?
                .map_err(|obstacle| Self::unreachable(access, obstacle, None))?;
        }
        master::start(login, silent, skep_context::scaled(LOGIN_TIMEOUT), cancel).await?;
        Ok(Self::of_login(login.clone()))
    }

    /// Probes a machine whose master has not responded. A slow machine keeps its master, because other commands may be
    /// using it. The master of an existing host only stays if it answers another ping, or if a transfer uses it.
    async fn probe_silent(login: &Login) -> Result<(), Obstacle> {
        let mut probe = pin!(probe_way(login, skep_context::scaled(BANNER_TIMEOUT)));
        // The master of an existing host outlasts a long silence for the sake of transfers. Without a transfer, each query
        // would only wait for it meanwhile.
        let mut end_if_dead = pin!(async {
            if login.reads_configuration()
                && !is_busy(login)
                && !Self::is_connected(login, skep_context::scaled(LAST_PING_TIMEOUT)).await
            {
                // The next login tries again.
                let _ = master::stop_one(login, &CancellationToken::new()).await;
            }
        });
        tokio::select! {
            () = &mut end_if_dead => probe.await,
            answer = &mut probe => {
                if answer.is_err() {
                    end_if_dead.await;
                }
                answer
            }
        }
    }

    /// Waits until a login succeeds, at most until the context's deadline. Retries a closed port
    /// every 20 ms at first, and less often later.
    ///
    /// The wait is reported as a step, with the obstacle as its progress.
    ///
    /// # Errors
    /// [`GuestError::Unreachable`] with the last obstacle, at the deadline or as soon as it is
    /// permanent (a different host key, a key rejected twice); else as [`Guest::connect`].
    pub async fn wait(access: &Access, context: Context<'_>) -> Result<Self, GuestError> {
        let step = context.events.step(&access.machine, "waiting for SSH");
        let result = Self::wait_within(access, &step, context).await;
        step.end_with(result)
    }

    async fn wait_within(
        access: &Access,
        step: &Span,
        context: Context<'_>,
    ) -> Result<Self, GuestError> {
        let Context { timeout: deadline, cancel, .. } = context;
        let cancelled = || Self::cancelled(access, "waiting for SSH");
        let begin = Instant::now();
        #[cfg(feature = "fake")]
        if let Some(machines) = crate::fake::installed_machines() {
            while let Some(obstacle) = machines.obstacle(access) {
                if cancel.is_cancelled() {
                    return Err(cancelled());
                }
                if begin.elapsed() >= deadline {
                    return Err(Self::unreachable(access, obstacle, Some(begin.elapsed())));
                }
                pause(cancel, REJECTED_RETRY_INTERVAL).await;
            }
            return Ok(Self::over(access));
        }
        let login = &Login::from(access);
        let silent = match Self::resume(login, cancel).await? {
            ResumeOutcome::Guest(guest) => return Ok(guest),
            ResumeOutcome::Silent(master) => Some(master),
            ResumeOutcome::Nothing => None,
        };
        let mut last = None;
        let mut rejected = 0;
        let mut speechless = 0;
        // The firewall of an existing host may count connections.
        let is_counted = login.reads_configuration();
        loop {
            // The longer a machine takes, the slower it is: limits and intervals grow with the wait.
            let waited = begin.elapsed();
            let left = deadline.saturating_sub(waited);
            // An open but silent port may be a forwarder for a booting machine, or a slow sshd:
            // wait longer each time, because every abandoned attempt slows it further.
            let patience = Duration::from_secs(1 << speechless.min(2)).max(waited / 10).min(left);
            let attempt = async {
                if !is_counted {
                    probe_way(access, patience).await.map_err(LoginFailure::Obstacle)?;
                }
                Ok(master::start(
                    login,
                    silent,
                    skep_context::scaled(LOGIN_TIMEOUT).max(waited).min(left),
                    cancel,
                )
                .await?)
            };
            let attempt = cancel.run_until_cancelled(attempt).await;
            let obstacle = match attempt.ok_or_else(cancelled)? {
                Ok(()) => return Ok(Self::of_login(login.clone())),
                Err(LoginFailure::Obstacle(obstacle)) => obstacle,
                Err(LoginFailure::Failed(error)) => return Err(error),
            };
            speechless = if obstacle == Obstacle::NoBanner { speechless + 1 } else { 0 };
            rejected += usize::from(obstacle == Obstacle::KeyRejected);
            if last.as_ref() != Some(&obstacle) {
                step.progress(obstacle.to_string());
            }
            if begin.elapsed() >= deadline || obstacle.is_final() || rejected > 1 {
                return Err(Self::unreachable(access, obstacle, Some(begin.elapsed())));
            }
            let time = match obstacle {
                _ if is_counted => waited.clamp(REJECTED_RETRY_INTERVAL, RATE_LIMIT_INTERVAL),
                Obstacle::KeyRejected | Obstacle::Ssh(_) | Obstacle::NotSsh(_) => {
                    REJECTED_RETRY_INTERVAL
                }
                _ => RETRY_INTERVAL.max(waited / 200),
            };
            last = Some(obstacle);
            pause(cancel, time.min(deadline.saturating_sub(begin.elapsed()))).await;
        }
    }

    /// Stops the machine's SSH master, if there is one, and removes both sockets. Call this before
    /// a machine is stopped or removed. Repeated calls have no effect.
    ///
    /// # Errors
    /// [`GuestError::Local`], [`GuestError::Cancelled`].
    pub async fn close_master(
        access: &Access,
        cancel: &CancellationToken,
    ) -> Result<(), GuestError> {
        master::stop(&access.into(), cancel).await
    }

    /// As [`Guest::close_master`], for a machine that is being removed: also deletes the lock file
    /// beside the sockets.
    ///
    /// # Errors
    /// As [`Guest::close_master`].
    pub async fn forget(access: &Access, cancel: &CancellationToken) -> Result<(), GuestError> {
        let login = &Login::from(access);
        master::stop(login, cancel).await?;
        let visit = login.for_visit();
        if visit.known_hosts.exists() {
            master::stop(&visit, cancel).await?;
            master::remove_files(&visit)?;
            master::remove_if_present(&visit.known_hosts)?;
            master::remove_if_present(&visit.route_file())?;
        }
        master::remove_files(login)
    }

    /// Closes the connection, which otherwise stays open for the next login.
    ///
    /// # Errors
    /// As [`Guest::forget`].
    pub async fn log_out(self) -> Result<(), GuestError> {
        Self::forget(&self.login, &CancellationToken::new()).await
    }

    /// The machine's connection options.
    pub fn access(&self) -> &Access {
        &self.login
    }

    /// The machine's name.
    pub fn machine(&self) -> &str {
        &self.login.machine
    }

    /// Returns whether the machine responds through a running master, without a new connection.
    #[doc(hidden)]
    pub async fn is_connected(access: &Access, patience: Duration) -> bool {
        timeout(patience, Self::over(access).ping()).await.unwrap_or(false)
    }

    /// Returns whether the machine's sshd serves SFTP. An sshd that does not answer counts as one that does.
    #[doc(hidden)]
    pub async fn has_sftp(&self) -> bool {
        let mut server = self.session.subsystem("sftp");
        server.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        match timeout(skep_context::scaled(PING_TIMEOUT), server.status()).await {
            Ok(Ok(status)) => status.success(),
            Ok(Err(error)) => is_refusal(&error),
            Err(_elapsed) => true,
        }
    }

    /// Resumes a running master.
    async fn resume(
        login: &Login,
        cancel: &CancellationToken,
    ) -> Result<ResumeOutcome, GuestError> {
        let Some(master) = master::query_pid(&login.control).await else {
            return Ok(ResumeOutcome::Nothing);
        };
        let guest = Self::of_login(login.clone());
        let answer = cancel
            .run_until_cancelled(timeout(skep_context::scaled(PING_TIMEOUT), guest.ping()))
            .await;
        let answer = answer.ok_or_else(|| Self::cancelled(login, "logging in"))?;
        Ok(if answer.unwrap_or(false) {
            ResumeOutcome::Guest(guest)
        } else {
            ResumeOutcome::Silent(master)
        })
    }

    /// Uses the SSH master of a machine that has just responded through it, which saves the command with which
    /// [`Guest::connect`] checks that. Without a master, commands fail.
    pub fn over(access: &Access) -> Self {
        Self::of_login(access.into())
    }

    fn of_login(mut login: Login) -> Self {
        login.access.user = login.current_user().into();
        Self {
            session: Arc::new(Session::resume_mux(login.control.clone().into(), None)),
            login: Arc::new(login),
            slots: Arc::new(Semaphore::new(SESSIONS)),
        }
    }

    /// Whether the machine responds, not only the master: runs an empty command.
    async fn ping(&self) -> bool {
        let what = "checking the connection";
        let log = tracing::debug_span!("ssh", on = self.machine(), what, result = Empty);
        let mut nothing = self.session.raw_command(":");
        nothing.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let responds = nothing.status().await.err().is_none_or(|error| is_refusal(&error));
        log.record("result", if responds { "open" } else { "closed" });
        responds
    }

    pub(crate) fn unreachable(
        access: &Access,
        obstacle: Obstacle,
        waited: Option<Duration>,
    ) -> GuestError {
        let (machine, address) = (access.machine.clone(), access.address());
        GuestError::Unreachable { machine, address, obstacle, waited }
    }

    pub(crate) fn cancelled(access: &Access, what: &str) -> GuestError {
        GuestError::Cancelled { machine: access.machine.clone(), what: what.into() }
    }
}

/// The result of an attempt to resume a master.
enum ResumeOutcome {
    Guest(Guest),
    /// The master runs, but its machine does not respond.
    Silent(Pid),
    Nothing,
}

enum LoginFailure {
    /// A temporary error.
    Obstacle(Obstacle),
    /// An error that is unrelated to the machine.
    Failed(GuestError),
}

impl From<GuestError> for LoginFailure {
    fn from(error: GuestError) -> Self {
        match error {
            GuestError::Unreachable { obstacle, .. } => LoginFailure::Obstacle(obstacle),
            error => LoginFailure::Failed(error),
        }
    }
}

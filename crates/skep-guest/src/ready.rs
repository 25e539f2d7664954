//! Readiness: a list of requirements, each with a description, a check, and a hint for when it is
//! not met.

use std::time::Duration;

use skep_context::{Context, pause, scaled};
use skep_model::Span;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use crate::unmet::Unmet;
use crate::{
    Command, Guest, GuestError,
    access::GUEST_ENGINE_SOCKET,
    engine::{PingError, ping_socket},
    engine_log::ENGINE_LOG,
};

/// The shortest and the longest interval for checking unmet requirements. It grows with the wait, because the checks
/// take the processor of a machine that is slow already.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout of one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Prints the fix for an engine that does not respond on the socket `$1`.
const ENGINE_FIX: &str = r#"
if [ -S "$1" ] && ! command -v docker >/dev/null; then
    echo "if the machine's sshd forwards no sockets, install the docker CLI there"; exit
elif [ -d /run/systemd/system ]; then restart='systemctl restart docker'
elif [ -d /etc/sv/docker ]; then restart='sv restart docker'
elif [ -d /run/openrc ]; then restart='rc-service docker restart'
else restart='/etc/init.d/docker restart'
fi
echo "see the engine's log on the machine; restart it there with \`sudo $restart\`"
"#;

/// Time until the engine is also pinged through a tunnel. It doubles, because a tunnel slows a booting machine.
const TUNNEL_DELAY: Duration = Duration::from_secs(1);

/// Time until a check for a crashing engine begins.
const CRASH_CHECK_DELAY: Duration = Duration::from_secs(5);

/// Timeout for detecting three crashes.
const CRASH_CHECK_TIMEOUT: Duration = Duration::from_secs(180);

/// Exits after three crashes of the engine, with the reason if it was always the same, or when the
/// engine has run for half a minute. The root directory is `$1` (empty except in tests). Reads the
/// process ID from runit's files, so that it starts no program but `sleep`. Prints nothing in
/// guests without runit.
const REFUSES: &str = r#"
pid=$1/etc/sv/docker/supervise/pid
log=$1/var/log/docker/current
last= begun=0 looks=0
while [ -e "$pid" ] && [ "$begun" -lt 4 ] && [ "$looks" -lt 18 ]; do
    now=
    read -r now <"$pid" || :
    looks=$((looks + 1))
    [ -z "$now" ] || [ "$now" = "$last" ] || { last=$now begun=$((begun + 1)) looks=0; }
    if [ "$looks" -lt 4 ]; then sleep 0.5; else sleep 2; fi
done
[ "$begun" -ge 4 ] && [ -e "$log" ] || exit 0
tail -n 200 "$log" | sed -n 's/^failed to start daemon: //p; s/^unable to configure the Docker daemon with file [^:]*: //p' |
    tail -n 3 | uniq -c | sed -n 's/^ *3 //p'
"#;

/// Checks that the bundle contains every installed CA certificate. It searches for the last full
/// line of a certificate, which is part of its signature and therefore unique.
const ROOTS_UP_TO_DATE: &str = r#"
for file in /usr/local/share/ca-certificates/skep-*.crt; do
    [ -e "$file" ] || continue
    line=$(tail -n 3 "$file" | head -n 1)
    grep -qxF -- "$line" /etc/ssl/certs/ca-certificates.crt || { echo "$file is not in the system's roots"; exit 1; }
done
"#;

/// A condition for a machine to be ready.
#[derive(Debug, Clone)]
pub struct Requirement {
    description: String,
    check: Check,
    hint: String,
    evidence: Option<Command>,
}

#[derive(Debug, Clone)]
enum Check {
    /// It exits with 0, or prints the reason.
    Script(Command),
    /// The engine responds through its forwarded socket.
    Engine,
}

impl Requirement {
    /// A requirement that is met when `script`, run as root, exits with 0. Otherwise the script
    /// prints the reason.
    pub fn script(
        description: impl Into<String>,
        script: impl Into<String>,
        hint: impl Into<String>,
    ) -> Self {
        let description = description.into();
        let check = Command::script(format!("checking {description}"), script);
        let check = check.as_root().deadline(CHECK_TIMEOUT);
        Self { description, check: Check::Script(check), hint: hint.into(), evidence: None }
    }

    /// Sets a script, run as root, whose output explains why the requirement is not met; it is run
    /// once, at the deadline.
    #[must_use]
    pub fn with_evidence(mut self, script: impl Into<String>) -> Self {
        let what = format!("diagnosing: {}", self.description);
        self.evidence = Some(Command::script(what, script).as_root().deadline(CHECK_TIMEOUT));
        self
    }

    /// The engine responds on its socket.
    pub fn engine() -> Self {
        let hint = "see the engine's log on the machine, and restart it there";
        Self {
            description: "the engine".into(),
            check: Check::Engine,
            hint: hint.into(),
            evidence: None,
        }
        .with_evidence(ENGINE_LOG)
    }

    /// All CA certificates for this machine are among the system's roots.
    pub fn roots() -> Self {
        let hint = "run `update-ca-certificates` on the machine to see the problem";
        Self::script("the CA certificates", ROOTS_UP_TO_DATE, hint)
    }

    /// The requirements of skep's guests.
    pub fn of_a_guest() -> Vec<Self> {
        vec![Self::roots(), Self::engine()]
    }

    /// As [`Requirement::check_once`]. A machine that is busy booting can lose its connection, which only counts if
    /// a new login fails, too.
    async fn check_reconnecting(
        &self,
        guest: &Guest,
        tries_tunnel: bool,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, GuestError> {
        match self.check_once(guest, tries_tunnel, cancel).await {
            Err(lost @ (GuestError::Lost { .. } | GuestError::Master { .. })) => {
                Guest::connect(guest.access(), cancel).await.map_err(|_| lost)?;
                Ok(Some("the connection was lost".to_owned()))
            }
            looked => looked,
        }
    }

    /// The reason why it is not met; `None` if it is.
    async fn check_once(
        &self,
        guest: &Guest,
        tries_tunnel: bool,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, GuestError> {
        let command = match &self.check {
            Check::Engine => {
                guest.engine_socket(cancel).await?;
                let mut pinged = guest.ping_engine().await;
                // A forwarding that the sshd refuses looks like an engine that does not listen.
                if tries_tunnel
                    && matches!(pinged, Err(PingError::Absent))
                    && let Ok(tunnel) = guest.open_engine_tunnel()
                {
                    pinged = ping_socket(tunnel.socket()).await;
                }
                return Ok(pinged.err().map(|error| error.to_string()));
            }
            Check::Script(command) => command,
        };
        match guest.run(command, cancel).await {
            Ok(_) => Ok(None),
            Err(GuestError::Failed { code, stderr, .. }) if stderr.is_empty() => {
                Ok(Some(format!("its check failed with status {code}")))
            }
            Err(GuestError::Failed { stderr, .. }) => Ok(Some(stderr)),
            Err(GuestError::Deadline { deadline, .. }) => {
                Ok(Some(format!("its check took more than {} s", deadline.as_secs_f32())))
            }
            Err(error) => Err(error),
        }
    }
}

/// Waits until all `requirements` are met, at most until the context's deadline plus a running
/// check (up to ten seconds). The wait is reported as a step, with the first reason as its
/// progress.
///
/// # Errors
/// [`GuestError::NotReady`] with the reason and fix of each unmet requirement;
/// [`GuestError::Cancelled`], [`GuestError::Lost`], [`GuestError::Master`].
pub async fn wait_until_ready(
    guest: &Guest,
    requirements: &[Requirement],
    context: Context<'_>,
) -> Result<(), GuestError> {
    let step = context.events.step(guest.machine(), "waiting until ready");
    let result = wait_for_requirements(guest, requirements, &step, context).await;
    match &result {
        Err(error) => step.failed(one_line(error)),
        Ok(()) => step.done(),
    }
    result
}

async fn wait_for_requirements(
    guest: &Guest,
    requirements: &[Requirement],
    step: &Span,
    context: Context<'_>,
) -> Result<(), GuestError> {
    let cancel = context.cancel;
    if requirements.iter().any(|requirement| matches!(requirement.check, Check::Engine)) {
        tokio::select! {
            met = until_met(guest, requirements, step, context) => met,
            reason = detect_crash_loop(guest, cancel) => {
                Err(GuestError::EngineRefuses { machine: guest.machine().to_owned(), reason })
            }
        }
    } else {
        until_met(guest, requirements, step, context).await
    }
}

/// Returns the reason as soon as the engine crashes repeatedly.
async fn detect_crash_loop(guest: &Guest, cancel: &CancellationToken) -> String {
    let watch = Command::script("watching the engine start", REFUSES)
        .arg("")
        .as_root()
        .deadline(CRASH_CHECK_TIMEOUT);
    loop {
        pause(cancel, scaled(CRASH_CHECK_DELAY)).await;
        if cancel.is_cancelled() {
            // The wait reports this error itself.
            std::future::pending::<()>().await;
        }
        let reason =
            guest.run(&watch, cancel).await.map(|output| output.text()).unwrap_or_default();
        // This is temporary on a busy host.
        if !reason.is_empty() && !reason.contains("deadline exceeded") {
            return reason;
        }
    }
}

async fn until_met(
    guest: &Guest,
    requirements: &[Requirement],
    step: &Span,
    context: Context<'_>,
) -> Result<(), GuestError> {
    let Context { timeout: deadline, cancel, .. } = context;
    let begin = Instant::now();
    let mut pending: Vec<(&Requirement, String)> =
        requirements.iter().map(|requirement| (requirement, String::new())).collect();
    let mut shown = String::new();
    let mut next_tunnel = TUNNEL_DELAY;
    loop {
        let tries_tunnel =
            guest.login.reads_configuration() || begin.elapsed() >= next_tunnel.min(deadline);
        if tries_tunnel {
            next_tunnel = begin.elapsed() * 2;
        }
        let mut unmet = Vec::new();
        for (requirement, _) in pending {
            let looked = cancel
                .run_until_cancelled(Box::pin(requirement.check_reconnecting(
                    guest,
                    tries_tunnel,
                    cancel,
                )))
                .await;
            let cancelled = || Guest::cancelled(guest.access(), "waiting until ready");
            let reason = looked.ok_or_else(cancelled)??;
            unmet.extend(reason.map(|reason| (requirement, reason)));
        }
        pending = unmet;
        let Some((requirement, reason)) = pending.first() else { return Ok(()) };
        let text = format!("{}: {}", requirement.description, reason.lines().next().unwrap_or(""));
        if text != shown {
            step.progress(&text);
            shown = text;
        }
        if begin.elapsed() >= deadline {
            break;
        }
        let interval = (begin.elapsed() / 8).clamp(MIN_POLL_INTERVAL, scaled(MAX_POLL_INTERVAL));
        pause(cancel, interval.min(deadline.saturating_sub(begin.elapsed()))).await;
    }
    let waited = begin.elapsed();
    let mut unmet = Vec::new();
    for (requirement, mut reason) in pending {
        if let Some(evidence) = &requirement.evidence {
            // The log is optional: without it, the reason is still reported.
            let said = guest.run_any(evidence, cancel).await.map(|output| output.text());
            if let Some(text) = said.ok().filter(|text| !text.is_empty()) {
                reason.push('\n');
                reason.push_str(&text);
            }
        }
        let mut hint = requirement.hint.clone();
        if matches!(requirement.check, Check::Engine) {
            let ask =
                Command::script("diagnosing: the engine", ENGINE_FIX).arg(GUEST_ENGINE_SOCKET);
            let fix =
                guest.run(&ask.deadline(CHECK_TIMEOUT), cancel).await.map(|output| output.text());
            hint = fix.ok().filter(|fix| !fix.is_empty()).unwrap_or(hint);
        }
        unmet.push(Unmet { description: requirement.description.clone(), reason, hint });
    }
    Err(GuestError::NotReady { machine: guest.machine().to_owned(), waited, unmet })
}

/// An error without the log, because an event's reason is one line.
fn one_line(error: &GuestError) -> String {
    let text = error.to_string();
    text.lines().take(2).map(str::trim).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use skep_process::Program;

    use super::*;

    /// What is said of an engine that has had four processes, of which each but the last ended with a line.
    async fn said(log: &str) -> String {
        let root = tempfile::tempdir().unwrap();
        let (supervise, logs) = ("etc/sv/docker/supervise", "var/log/docker");
        for directory in [supervise, logs] {
            std::fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        std::fs::write(root.path().join(logs).join("current"), log).unwrap();
        // Each look reads another process: the file is a pipe.
        let fed = format!(
            r#"
            pipe=$1/{supervise}/pid
            mkfifo "$pipe"
            (trap '' PIPE; n=1; while :; do echo $n >"$pipe" || :; n=$((n + 1)); done) 2>/dev/null &
            trap "kill $!" EXIT
            {REFUSES}"#
        );
        let sh = Program::new("sh").args(["-euc", &fed, "sh"]).arg(root.path());
        sh.run(&CancellationToken::new()).await.unwrap().text()
    }

    #[tokio::test]
    async fn an_engine_that_ends_for_the_same_reason_each_time_refuses_its_settings() {
        let unknown = "unable to configure the Docker daemon with file /etc/docker/daemon.json: the \
                       following directives don't match any configuration option: cluster-store\n";
        let runtime = "time=x level=info msg=\"Starting up\"\nfailed to start daemon: specified default \
                       runtime 'nope' does not exist\n";
        let (unknown, runtime, mixed) = tokio::join!(
            async { said(&unknown.repeat(3)).await },
            async { said(&runtime.repeat(4)).await },
            async { said(&[unknown, runtime, unknown].concat()).await },
        );
        assert_eq!(
            unknown,
            "the following directives don't match any configuration option: cluster-store"
        );
        assert_eq!(runtime, "specified default runtime 'nope' does not exist");
        assert_eq!(mixed, "");
    }
}

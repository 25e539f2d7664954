//! Starts programs for the tasks.
//!
//! Unattended programs run through `skep-process`, with their output shown and counted.
//! Interactive ones (`sudo`, skep's live view) use this process's terminal through
//! [`Work::watched`], the only place outside `skep-process` that starts a program.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use skep_process::{Output, Program};
use tokio_util::sync::CancellationToken;

/// Time limit for a task, that of a hosted runner.
pub(crate) const TASK_TIMEOUT: Duration = Duration::from_secs(90 * 60);

/// The checkout, and the deadline of the task.
#[derive(Debug, Clone)]
pub(crate) struct Work {
    pub(crate) root: PathBuf,
    /// Fires at Ctrl-C.
    pub(crate) cancel: CancellationToken,
    until: Instant,
}

impl Work {
    /// The checkout that this program was built from, with a deadline of [`TASK_TIMEOUT`].
    pub(crate) fn new() -> Result<Self> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("xtask has no parent")?;
        Ok(Self {
            root: root.to_owned(),
            cancel: CancellationToken::new(),
            until: Instant::now() + TASK_TIMEOUT,
        })
    }

    /// The same task with another time limit.
    pub(crate) fn with_limit(&self, limit: Duration) -> Self {
        Self { until: Instant::now() + limit, ..self.clone() }
    }

    /// Cancels the task at the first Ctrl-C; a second one exits immediately.
    pub(crate) fn stop_on_interrupt(&self) {
        let cancel = self.cancel.clone();
        tokio::spawn(async move {
            while tokio::signal::ctrl_c().await.is_ok() {
                if cancel.is_cancelled() {
                    std::process::exit(130);
                }
                cancel.cancel();
            }
        });
    }

    /// The target directory of all builds.
    pub(crate) fn target(&self) -> PathBuf {
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| self.root.join("target"), PathBuf::from)
    }

    /// The time limit for a step: `own`, or the rest of the task's.
    pub(crate) fn deadline(&self, own: Duration) -> Duration {
        own.min(self.until.saturating_duration_since(Instant::now()))
    }

    /// The cargo that runs this program, in the checkout.
    pub(crate) fn cargo<'a>(&self, args: impl IntoIterator<Item = &'a str>) -> Program {
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        self.like_cargo(cargo).args(args)
    }

    /// Cargo or one of its external subcommands, in the checkout.
    pub(crate) fn like_cargo(&self, program: impl AsRef<OsStr>) -> Program {
        let program = without_package(Program::new(program.as_ref())).directory(&self.root);
        if on_terminal() {
            program.env("CARGO_TERM_COLOR", "always")
        } else {
            // rustfmt only supports the second.
            program.env("CARGO_TERM_COLOR", "never").env("TERM", "dumb")
        }
    }

    /// Runs a program without output, and accepts any exit status.
    pub(crate) async fn ask(&self, program: Program) -> Result<(ExitStatus, Output)> {
        let program = program.deadline(self.deadline(Duration::from_secs(30)));
        Ok(program.run_any(&self.cancel).await?)
    }

    /// Runs a program, prints its output, and passes each line to `line`.
    pub(crate) async fn shown(
        &self,
        program: Program,
        deadline: Duration,
        mut line: impl FnMut(&str),
    ) -> Result<()> {
        println!("   $ {}", short_command(&program.command_line()));
        let shown = |text: &str| {
            println!("   {text}");
            line(text);
        };
        self.told(program, deadline, shown).await
    }

    /// Runs a program, and passes each line of its output to `line`.
    pub(crate) async fn told(
        &self,
        program: Program,
        deadline: Duration,
        line: impl FnMut(&str),
    ) -> Result<()> {
        let command = short_command(&program.command_line());
        let program = program.deadline(self.deadline(deadline));
        // The output was shown, so the error does not repeat it.
        match program.run_with(&self.cancel, line).await {
            Ok(_) => Ok(()),
            Err(skep_process::ProcessError::Failed { status, .. }) => {
                bail!("`{command}` ended with {status}")
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Runs a program on this process's terminal and returns its status.
    ///
    /// Ctrl-C reaches the program itself. This process waits for it, because skep then saves a
    /// state that can be resumed.
    pub(crate) async fn watched<A: AsRef<OsStr>>(
        &self,
        program: impl AsRef<OsStr>,
        args: impl IntoIterator<Item = A>,
        deadline: Duration,
    ) -> Result<ExitStatus> {
        let name = program.as_ref().to_string_lossy().into_owned();
        let mut command = tokio::process::Command::new(program);
        command.args(args).current_dir(&self.root).kill_on_drop(true);
        if !std::io::IsTerminal::is_terminal(&std::io::stdin()) {
            command.stdin(Stdio::null());
        }
        let mut child = command.spawn().with_context(|| format!("cannot run `{name}`"))?;
        let deadline = self.deadline(deadline);
        let status = tokio::time::timeout(deadline, child.wait())
            .await
            .with_context(|| format!("`{name}` did not end within {} s", deadline.as_secs()))??;
        if self.cancel.is_cancelled() {
            bail!("interrupted");
        }
        Ok(status)
    }
}

/// Removes variables of the outer cargo: build scripts that read them would run again, and half of
/// the dependencies would be compiled again.
fn without_package(program: Program) -> Program {
    let names = std::env::vars_os().map(|(name, _)| name);
    let of_package = |name: &std::ffi::OsString| {
        let name = name.to_string_lossy();
        name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
    };
    names.filter(of_package).fold(program, Program::env_remove)
}

/// A command line without the program's directory.
pub(crate) fn short_command(command: &str) -> String {
    let program = command.split(' ').next().unwrap_or_default();
    let name = program.rsplit('/').next().unwrap_or_default();
    format!("{name}{}", &command[program.len()..])
}

/// Whether standard output is a terminal.
pub(crate) fn on_terminal() -> bool {
    std::io::IsTerminal::is_terminal(&std::io::stdout())
}

/// A duration for tables: `0.42 s`, `12.3 s`, `3 min 05 s`.
pub(crate) fn human(time: Duration) -> String {
    let seconds = time.as_secs_f64();
    if seconds < 10.0 {
        format!("{seconds:.2} s")
    } else if seconds < 60.0 {
        format!("{seconds:.1} s")
    } else {
        format!("{} min {:02} s", time.as_secs() / 60, time.as_secs() % 60)
    }
}

/// Finds a program in root's usual PATH.
pub(crate) fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let system = ["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from);
    std::env::split_paths(&path).chain(system).map(|folder| folder.join(name)).find(|file| {
        use std::os::unix::fs::PermissionsExt as _;
        file.metadata().is_ok_and(|data| data.is_file() && data.permissions().mode() & 0o111 != 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_well() {
        assert_eq!(human(Duration::from_millis(420)), "0.42 s");
        assert_eq!(human(Duration::from_millis(12_340)), "12.3 s");
        assert_eq!(human(Duration::from_secs(185)), "3 min 05 s");
    }

    #[test]
    fn programs_are_found_and_missing_ones_are_not() {
        assert!(find_program("sh").is_some());
        assert!(find_program("no-such-program").is_none());
    }

    #[tokio::test]
    async fn cargo_is_not_told_of_the_package_that_runs_it() {
        let work = Work::new().unwrap();
        let told = |text: String| text.contains("CARGO_PKG_NAME=");
        assert!(told(work.ask(Program::new("env")).await.unwrap().1.text()));
        assert!(!told(work.ask(without_package(Program::new("env"))).await.unwrap().1.text()));
    }

    #[tokio::test]
    async fn a_failing_program_is_named_with_its_status() {
        let work = Work::new().unwrap();
        let program = Program::new("sh").args(["-c", "echo seen; exit 3"]);
        let mut lines = Vec::new();
        let error = work
            .shown(program, Duration::from_secs(10), |line| lines.push(line.to_owned()))
            .await
            .unwrap_err();
        assert_eq!(lines, ["seen"]);
        assert_eq!(short_command("/usr/bin/sh -c 'a /b'"), "sh -c 'a /b'");
        assert!(error.to_string().contains("exit status: 3"), "{error}");
    }

    #[tokio::test]
    async fn a_hanging_program_is_stopped_at_the_deadline() {
        let work = Work::new().unwrap();
        let error = work
            .watched("sh", ["-c", "while :; do :; done"], Duration::from_millis(100))
            .await
            .unwrap_err();
        assert!(error.to_string().contains("did not end"), "{error}");
    }
}

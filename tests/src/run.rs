//! Runs programs, with a complete report for unexpected results.

use std::{
    ffi::OsStr,
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use assert_cmd::Command;

/// The time limit for a program. skep's longest own limit is ten minutes, so a test shows skep's reason instead of a
/// kill. `.config/nextest.toml` allows more than this for each test on machines.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(12 * 60);

/// The time limit for a shell that runs several commands.
pub const SCRIPT_TIMEOUT: Duration = COMMAND_TIMEOUT.saturating_mul(2);

/// Variables that would make tests depend on the user's session.
const FOREIGN: [&str; 16] = [
    "NO_COLOR",
    "CLICOLOR_FORCE",
    "COLUMNS",
    "SKEP_CLUSTER",
    "SKEP_TIMEOUT",
    "SKEP_LOG",
    "SKEP_LOG_FILE",
    "DOCKER_HOST",
    "DOCKER_CONTEXT",
    "DOCKER_TLS_VERIFY",
    "DOCKER_CERT_PATH",
    "DOCKER_MACHINE_NAME",
    "NO_PROXY",
    "no_proxy",
    "MACHINE_STORAGE_PATH",
    "MACHINE_DRIVER",
];

/// The `skep` binary: `SKEP_BIN`, or the one that Cargo has built with this test.
///
/// # Panics
/// If there is none.
pub fn skep() -> PathBuf {
    #[expect(
        clippy::disallowed_methods,
        reason = "a test program is configured by its environment"
    )]
    let named = std::env::var_os("SKEP_BIN").map(PathBuf::from);
    let path = named.unwrap_or_else(|| profile_directory().join("skep"));
    assert!(
        path.is_file(),
        "{} is not there: run `cargo test` without `--package`, or name the program with SKEP_BIN",
        path.display()
    );
    path
}

/// PATH of this process.
#[expect(clippy::disallowed_methods, reason = "a test program is configured by its environment")]
pub fn search_path() -> String {
    std::env::var("PATH").unwrap_or_default()
}

/// Whether an output has the message of a Rust program's panic.
pub(crate) fn has_panicked(output: &str) -> bool {
    output.lines().any(|line| line.starts_with("thread '") && line.contains(" panicked at "))
}

/// A program to run.
#[derive(Debug)]
pub struct Run {
    command: Command,
    words: Vec<String>,
}

impl Run {
    /// A program by name or path.
    pub fn program(program: impl AsRef<OsStr>) -> Self {
        Self::new(program.as_ref(), Command::new(program.as_ref()))
    }

    /// An example of the crate `skep`.
    pub fn example(name: &str) -> Self {
        Self::program(skep().with_file_name("examples").join(name))
    }

    fn new(program: &OsStr, mut command: Command) -> Self {
        command.timeout(COMMAND_TIMEOUT);
        for name in FOREIGN {
            command.env_remove(name);
        }
        command.env("SHELL", "/bin/bash");
        let name = PathBuf::from(program).file_name().unwrap_or(program).to_owned();
        Self { command, words: vec![name.to_string_lossy().into_owned()] }
    }

    /// Adds arguments.
    #[must_use]
    pub fn args<A: AsRef<OsStr>>(mut self, args: impl IntoIterator<Item = A>) -> Self {
        for arg in args {
            self.words.push(arg.as_ref().to_string_lossy().into_owned());
            self.command.arg(arg);
        }
        self
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Sets the working directory.
    #[must_use]
    pub fn directory(mut self, directory: &Path) -> Self {
        self.command.current_dir(directory);
        self
    }

    /// Sets the text for standard input, which is empty by default.
    #[must_use]
    pub fn stdin(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.command.write_stdin(bytes);
        self
    }

    /// Sets the time limit; the default is [`COMMAND_TIMEOUT`].
    #[must_use]
    pub fn within(mut self, deadline: Duration) -> Self {
        self.command.timeout(deadline);
        self
    }

    /// Runs the program, and accepts any status.
    ///
    /// # Panics
    /// If the program cannot be started, or panics.
    #[track_caller]
    pub fn ends(mut self) -> Ran {
        let output = match self.command.output() {
            Ok(output) => output,
            Err(error) => panic!("cannot run `{}`: {error}", self.words.join(" ")),
        };
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let ran = Ran {
            command: self.words.join(" "),
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        };
        assert!(!has_panicked(&ran.stderr), "a panic in {ran}");
        ran
    }

    /// Runs the program and requires status 0.
    ///
    /// # Panics
    /// For any other status, with the complete output.
    #[track_caller]
    pub fn succeeds(self) -> Ran {
        self.exits(0)
    }

    /// Runs the program and requires this status.
    ///
    /// # Panics
    /// For any other status, with the complete output.
    #[track_caller]
    pub fn exits(self, code: i32) -> Ran {
        let ran = self.ends();
        assert!(ran.code == Some(code), "status {code} was expected of {ran}");
        ran
    }
}

/// The result of a program.
#[derive(Debug, Clone)]
pub struct Ran {
    /// The command line, for messages.
    pub command: String,
    /// The exit status; `None` if a signal ended the program, as at its time limit.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Ran {
    /// Standard output without the last line break.
    pub fn text(&self) -> &str {
        self.stdout.trim_end()
    }

    /// Lines of standard output.
    pub fn lines(&self) -> Vec<&str> {
        self.stdout.lines().collect()
    }

    /// Requires `text` in standard error, ignoring line breaks.
    ///
    /// # Panics
    /// If `text` is missing.
    #[track_caller]
    pub fn says(self, text: &str) -> Self {
        let flat = self.stderr.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(flat.contains(text), "`{text}` was expected in the error output of {self}");
        self
    }

    /// Requires an empty standard output.
    ///
    /// # Panics
    /// If there is any output.
    #[track_caller]
    pub fn prints_nothing(self) -> Self {
        assert!(self.stdout.is_empty(), "no data was expected of {self}");
        self
    }
}

impl fmt::Display for Ran {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = self.code.map_or("a signal".to_owned(), |code| format!("status {code}"));
        write!(
            f,
            "`{}`, which ended with {status}\n-- stdout\n{}-- stderr\n{}",
            self.command, self.stdout, self.stderr
        )
    }
}

/// The directory in which Cargo puts the programs of this build, such as `target/debug`. A test is at a depth below it
/// that depends on the version of Cargo.
pub(crate) fn profile_directory() -> PathBuf {
    let own = std::env::current_exe().expect("a program has a path");
    let found = own.ancestors().find(|directory| directory.join(".cargo-lock").exists());
    found.expect("a test is below target/PROFILE").to_path_buf()
}

/// Cargo's target directory.
///
/// # Panics
/// If this program is not in such a directory.
pub fn target() -> PathBuf {
    profile_directory().parent().expect("a profile is in the target directory").to_path_buf()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "a panic in `sh")]
    fn no_status_excuses_a_panic() {
        let script = r#"echo "thread 'main' (7) panicked at src/lib.rs:1:1:" >&2; exit 101"#;
        Run::program("sh").args(["-c", script]).ends();
    }
}

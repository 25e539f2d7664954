//! Runs local programs. No other crate starts any.
//!
//! ```
//! use std::time::Duration;
//!
//! use skep_process::{ProcessError, Program};
//! use tokio_util::sync::CancellationToken;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), ProcessError> {
//! let cancel = CancellationToken::new();
//! let output = Program::new("echo").arg("hello").run(&cancel).await?;
//! assert_eq!(output.text(), "hello");
//!
//! let slow = Program::new("sleep").arg("60").deadline(Duration::from_millis(10));
//! assert!(matches!(slow.run(&cancel).await, Err(ProcessError::Deadline { .. })));
//! # Ok(())
//! # }
//! ```
//!
//! A [`Program`] has a deadline and a cancellation token. It runs in its own process group, which
//! is killed when either fires or the future is dropped. Errors contain the command line, the exit
//! status and the end of standard error. Interactive programs run in a [`Terminal`]. [`platform`] has what
//! differs between Linux and macOS.
//!
//! **Never here:** knowledge of particular programs, shells, secrets in arguments. Pass secrets in
//! the environment or on standard input, and register them for masking.
//!
//! **Start reading** at [`Program::run`].

pub mod platform;
#[doc(hidden)]
pub mod script;
mod terminal;

use std::{
    ffi::{OsStr, OsString},
    fs::File,
    io,
    path::PathBuf,
    process::{ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};

use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader},
    process::Child,
};
use tokio_util::sync::CancellationToken;
use tracing::field::{Empty, display};

pub use terminal::{Keys, Terminal};

/// Maximum length of the error output in an error, in bytes.
const TAIL: usize = 4096;

/// Maximum size of each output stream, in bytes. The longest known output, of a guest system's
/// build, has about 100 KB.
const LARGEST_OUTPUT: usize = 64 << 20;

/// Runs its arguments beside a watcher, which kills their process group at the end of standard input. Linux's
/// `PR_SET_PDEATHSIG` would need unsafe code or util-linux, and macOS has nothing like it.
const WATCH_PARENT: &str = r#"exec 3<&0 </dev/null
{ read -r _ <&3; kill -KILL 0; } >/dev/null 2>&1 &
exec "$@" 3<&-"#;

/// Runs its arguments with standard input moved to descriptor 3. Passing that descriptor directly would need unsafe code.
const KEEP_OPEN: &str = r#"exec "$@" 3<&0 </dev/null"#;

/// Why a program failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessError {
    /// The program is not on the PATH, or its path does not exist.
    #[error("program `{program}` not found on the PATH")]
    NotFound { program: String },
    /// The program could not be started, or a pipe to it failed.
    #[error("cannot run `{program}`")]
    Io {
        program: String,
        #[source]
        source: io::Error,
    },
    /// Exit status other than 0.
    #[error("`{command}` ended with {status}{}", indent_output(.stderr))]
    Failed {
        /// The command line, with masked secrets.
        command: String,
        status: ExitStatus,
        /// The end of its standard error, with masked secrets.
        stderr: String,
    },
    /// The program exceeded its deadline and was killed.
    #[error("`{command}` did not end within {} s and was killed{}", .deadline.as_secs_f32(), indent_output(.stderr))]
    Deadline { command: String, deadline: Duration, stderr: String },
    /// The operation was cancelled and the program killed.
    #[error("`{command}` was interrupted")]
    Cancelled { command: String },
}

fn indent_output(stderr: &str) -> String {
    let text = stderr.trim();
    if text.is_empty() { String::new() } else { format!(":\n  {}", text.replace('\n', "\n  ")) }
}

/// The output of a program with exit status 0.
#[derive(Debug, Clone)]
pub struct Output {
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
}

impl Output {
    /// Standard output as text, without the final line break.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).trim_end().to_owned()
    }
}

/// A local program and its settings.
#[derive(Debug, Clone)]
pub struct Program {
    program: OsString,
    args: Vec<OsString>,
    env: Vec<(OsString, Option<OsString>)>,
    directory: Option<PathBuf>,
    stdin: Option<Vec<u8>>,
    deadline: Duration,
    secrets: Vec<String>,
    wrapper: Option<Wrapper>,
    socket: Option<Arc<File>>,
}

/// A shell script that starts a program, and takes over its standard input.
#[derive(Debug, Clone)]
enum Wrapper {
    WatchParent,
    KeepOpen(Arc<File>),
}

impl Wrapper {
    fn script(&self) -> &'static str {
        match self {
            Self::WatchParent => WATCH_PARENT,
            Self::KeepOpen(_) => KEEP_OPEN,
        }
    }
}

impl Program {
    /// A program by name (searched on the PATH) or path, with a deadline of one minute.
    pub fn new(program: impl AsRef<OsStr>) -> Self {
        Self {
            program: program.as_ref().to_owned(),
            args: Vec::new(),
            env: Vec::new(),
            directory: None,
            stdin: None,
            deadline: Duration::from_secs(60),
            secrets: Vec::new(),
            wrapper: None,
            socket: None,
        }
    }

    /// Adds an argument.
    #[must_use]
    pub fn arg(mut self, arg: impl AsRef<OsStr>) -> Self {
        self.args.push(arg.as_ref().to_owned());
        self
    }

    /// Adds arguments.
    #[must_use]
    pub fn args<A: AsRef<OsStr>>(mut self, args: impl IntoIterator<Item = A>) -> Self {
        self.args.extend(args.into_iter().map(|arg| arg.as_ref().to_owned()));
        self
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(mut self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> Self {
        self.env.push((name.as_ref().to_owned(), Some(value.as_ref().to_owned())));
        self
    }

    /// Removes an inherited environment variable.
    #[must_use]
    pub fn env_remove(mut self, name: impl AsRef<OsStr>) -> Self {
        self.env.push((name.as_ref().to_owned(), None));
        self
    }

    /// Sets the working directory.
    #[must_use]
    pub fn directory(mut self, directory: impl Into<PathBuf>) -> Self {
        self.directory = Some(directory.into());
        self
    }

    /// Sets the text for standard input, which is empty by default.
    #[must_use]
    pub fn stdin(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.stdin = Some(bytes.into());
        self
    }

    /// Sets the deadline.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Kills the program and its children when this process ends, even by SIGKILL. The program gets no standard input,
    /// and fails with exit status 127 if it is missing.
    #[must_use]
    pub fn tie_to_parent(mut self) -> Self {
        self.wrapper = Some(Wrapper::WatchParent);
        self
    }

    /// Lets the program and its children inherit `file` as descriptor 3, so that a lock on the file lasts until all of
    /// them have exited. The program gets no standard input, and fails with exit status 127 if it is missing. This
    /// replaces [`Program::tie_to_parent`].
    #[doc(hidden)]
    #[must_use]
    pub fn keep_open(mut self, file: File) -> Self {
        self.wrapper = Some(Wrapper::KeepOpen(Arc::new(file)));
        self
    }

    /// Connects its standard input and output to a socket.
    #[doc(hidden)]
    #[must_use]
    pub fn connect_to(mut self, socket: std::os::fd::OwnedFd) -> Self {
        self.socket = Some(Arc::new(socket.into()));
        self
    }

    /// Masks a text in errors and logs.
    #[must_use]
    pub fn secret(mut self, secret: impl Into<String>) -> Self {
        self.secrets.push(secret.into());
        self
    }

    /// Runs the program and returns its output.
    ///
    /// # Errors
    /// See [`ProcessError`], also for an exit status other than 0.
    pub async fn run(self, cancel: &CancellationToken) -> Result<Output, ProcessError> {
        self.run_with(cancel, |_| {}).await
    }

    /// Runs the program, and calls `line` for each line of standard output and standard error.
    ///
    /// # Errors
    /// As [`Program::run`].
    pub async fn run_with(
        self,
        cancel: &CancellationToken,
        line: impl FnMut(&str),
    ) -> Result<Output, ProcessError> {
        let (status, output) = self.run_any_with(cancel, line).await?;
        if status.success() {
            return Ok(output);
        }
        Err(ProcessError::Failed {
            command: self.command_line(),
            status,
            stderr: self.tail(if output.stderr.is_empty() {
                &output.stdout
            } else {
                &output.stderr
            }),
        })
    }

    /// Runs the program, and returns its output with any exit status.
    ///
    /// # Errors
    /// As [`Program::run`], but accepts any exit status.
    pub async fn run_any(
        &self,
        cancel: &CancellationToken,
    ) -> Result<(ExitStatus, Output), ProcessError> {
        self.run_any_with(cancel, |_| {}).await
    }

    async fn run_any_with(
        &self,
        cancel: &CancellationToken,
        mut line: impl FnMut(&str),
    ) -> Result<(ExitStatus, Output), ProcessError> {
        let log = tracing::debug_span!("program", what = self.command_line(), result = Empty);
        let mut child = GroupGuard(self.spawn().inspect_err(|error| {
            log.record("result", display(error));
        })?);
        let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
        let ended = {
            // Boxed, because it would enlarge every future that runs a program.
            let work = Box::pin(self.drive(&mut child.0, &mut stdout, &mut stderr, &mut line));
            tokio::select! {
                () = cancel.cancelled() => None,
                ended = tokio::time::timeout(self.deadline, work) => Some(ended),
            }
        };
        // The output is not logged: that of a credential helper is a password.
        match &ended {
            Some(Ok(Ok(status))) => log.record("result", display(status)),
            Some(Ok(Err(error))) => log.record("result", display(error)),
            Some(Err(_)) => log.record("result", "timed out"),
            None => log.record("result", "canceled"),
        };
        match ended {
            Some(Ok(Ok(status))) => {
                child.0.disarm();

                Ok((status, Output { stdout, stderr }))
            }
            Some(Ok(Err(source))) => Err(self.io(source)),
            Some(Err(_)) => Err(ProcessError::Deadline {
                command: self.command_line(),
                deadline: self.deadline,
                stderr: self.tail(&stderr),
            }),
            None => Err(ProcessError::Cancelled { command: self.command_line() }),
        }
    }

    async fn drive(
        &self,
        child: &mut GuardedChild,
        stdout: &mut Vec<u8>,
        stderr: &mut Vec<u8>,
        line: &mut impl FnMut(&str),
    ) -> io::Result<ExitStatus> {
        // The watcher's pipe stays open until the program has ended.
        let _watched = child.child.stdin.take_if(|_| self.wrapper.is_some());
        let mut input = child.child.stdin.take();
        let (out, err) = (child.child.stdout.take(), child.child.stderr.take());
        let feed = async {
            if let (Some(pipe), Some(bytes)) = (input.as_mut(), &self.stdin) {
                match pipe.write_all(bytes).await {
                    // A program may exit without reading all input.
                    Err(error) if error.kind() != io::ErrorKind::BrokenPipe => return Err(error),
                    _ => {}
                }
            }
            drop(input);
            Ok(())
        };
        let (lines_to, mut lines) = tokio::sync::mpsc::unbounded_channel::<String>();
        let show = async {
            while let Some(text) = lines.recv().await {
                line(&text);
            }
            Ok(())
        };
        let read = async {
            tokio::try_join!(
                collect_output(out, stdout, lines_to.clone()),
                collect_output(err, stderr, lines_to.clone()),
            )?;
            drop(lines_to);
            Ok::<_, io::Error>(())
        };
        tokio::try_join!(feed, read, show)?;
        child.child.wait().await
    }

    fn spawn(&self) -> Result<GuardedChild, ProcessError> {
        let first = if self.wrapper.is_some() { OsStr::new("/bin/sh") } else { &self.program };
        #[expect(clippy::disallowed_methods, reason = "this crate is where programs are started")]
        let mut command = tokio::process::Command::new(first);
        if let Some(wrapper) = &self.wrapper {
            command.args(["-c", wrapper.script(), "sh"]).arg(&self.program);
        }
        command.args(&self.args);
        for (name, value) in &self.env {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        let stdin = match (&self.wrapper, &self.stdin) {
            (Some(Wrapper::KeepOpen(file)), _) => {
                file.try_clone().map_err(|source| self.io(source))?.into()
            }
            (Some(Wrapper::WatchParent), _) | (None, Some(_)) => Stdio::piped(),
            (None, None) => Stdio::null(),
        };
        command.stdin(stdin).stdout(Stdio::piped()).stderr(Stdio::piped());
        if let Some(socket) = &self.socket {
            let share = || socket.try_clone().map_err(|source| self.io(source));
            command.stdin(share()?).stdout(share()?);
        }
        // With its own process group, the program does not receive Ctrl-C from the terminal: skep
        // handles that. And its children can be killed with it.
        command.process_group(0).kill_on_drop(true);
        let child = command.spawn().map_err(|source| {
            if source.kind() == io::ErrorKind::NotFound {
                ProcessError::NotFound { program: self.name() }
            } else {
                self.io(source)
            }
        })?;
        Ok(GuardedChild { group: child.id(), child })
    }

    fn io(&self, source: io::Error) -> ProcessError {
        ProcessError::Io { program: self.name(), source }
    }

    fn name(&self) -> String {
        self.program.to_string_lossy().into_owned()
    }

    /// The command line for display: quoted where necessary, with masked secrets.
    pub fn command_line(&self) -> String {
        let words = std::iter::once(&self.program).chain(&self.args);
        let line =
            words.map(|word| quote_word(&word.to_string_lossy())).collect::<Vec<_>>().join(" ");
        self.mask(line)
    }

    fn tail(&self, bytes: &[u8]) -> String {
        let start = bytes.len().saturating_sub(TAIL);
        self.mask(String::from_utf8_lossy(&bytes[start..]).trim().to_owned())
    }

    fn mask(&self, text: String) -> String {
        let known = self.secrets.iter().filter(|secret| !secret.is_empty());
        known.fold(text, |text, secret| text.replace(secret.as_str(), "•••"))
    }
}

async fn collect_output(
    pipe: Option<impl AsyncRead + Unpin>,
    all: &mut Vec<u8>,
    lines: tokio::sync::mpsc::UnboundedSender<String>,
) -> io::Result<()> {
    let Some(pipe) = pipe else { return Ok(()) };
    let mut reader = BufReader::new(pipe);
    loop {
        let start = all.len();
        // Limits the memory for output without line breaks.
        let read = (&mut reader).take(64 * 1024).read_until(b'\n', all).await?;
        if read == 0 {
            return Ok(());
        }
        if all.len() > LARGEST_OUTPUT {
            let limit = LARGEST_OUTPUT as u64;
            return Err(skep_read::Refusal::TooLong { size: None, limit }.into());
        }
        let text = String::from_utf8_lossy(&all[start..]);
        // The receiver exists as long as this future.
        let _ = lines.send(text.trim_end().to_owned());
    }
}

fn quote_word(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./=:,@%+".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// A child process and its process group.
#[derive(Debug)]
struct GuardedChild {
    child: Child,
    group: Option<u32>,
}

impl GuardedChild {
    fn disarm(&mut self) {
        self.group = None;
    }
}

/// Kills the process group when dropped, unless the child was waited for.
#[derive(Debug)]
struct GroupGuard(GuardedChild);

impl Drop for GroupGuard {
    fn drop(&mut self) {
        if let Some(pid) = self.0.group.and_then(|id| rustix::process::Pid::from_raw(id as i32)) {
            // The program may have exited, and `drop` cannot return errors.
            let _ = rustix::process::kill_process_group(pid, rustix::process::Signal::KILL);
        }
    }
}

#[cfg(test)]
mod tests;

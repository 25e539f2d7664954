//! Runs commands in a machine.

use std::{
    io,
    pin::Pin,
    sync::Mutex,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, copy, copy_buf};
use tokio_util::sync::CancellationToken;
use tracing::field::{Empty, display};

use crate::{Command, Guest, GuestError, master, sessions::spawn_command};

/// Maximum output in an error, in bytes.
const TAIL: usize = 4096;

/// Input and output are passed on in pieces of this size, in bytes: that of a pipe.
const PIECE: usize = 64 * 1024;

/// Lines are split at this length, in bytes.
const LONGEST_LINE: usize = 64 * 1024;

/// Maximum size of each captured output, in bytes.
const LARGEST_OUTPUT: usize = 64 << 20;

/// Marks the beginning of a command's output. Earlier text comes from the login shell.
const BEGIN: &str = "skep: output";

/// A command's output and status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    /// Its exit status; 128 + the signal's number if a signal ended it.
    pub code: i32,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
}

impl Output {
    /// Its standard output as text, without the final newline.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).trim_end().to_owned()
    }
}

impl Guest {
    /// Runs a command and returns its output.
    ///
    /// # Errors
    /// [`GuestError::Failed`] for a status other than 0, [`GuestError::Deadline`],
    /// [`GuestError::Cancelled`], [`GuestError::Lost`], [`GuestError::Master`].
    pub async fn run(
        &self,
        command: &Command,
        cancel: &CancellationToken,
    ) -> Result<Output, GuestError> {
        self.run_with(command, cancel, |_| {}).await
    }

    /// Runs a command, and calls `line` for each line of both outputs as it arrives.
    ///
    /// # Errors
    /// As [`Guest::run`].
    pub async fn run_with(
        &self,
        command: &Command,
        cancel: &CancellationToken,
        line: impl FnMut(&str) + Send,
    ) -> Result<Output, GuestError> {
        let output = self.run_any_with(command, cancel, line).await?;
        if output.code == 0 {
            return Ok(output);
        }
        let said = if output.stderr.is_empty() { &output.stdout } else { &output.stderr };
        Err(self.failed(command, output.code, said))
    }

    /// Runs a command and returns its output and status.
    ///
    /// # Errors
    /// As [`Guest::run`], except that any status is a result.
    pub async fn run_any(
        &self,
        command: &Command,
        cancel: &CancellationToken,
    ) -> Result<Output, GuestError> {
        self.run_any_with(command, cancel, |_| {}).await
    }

    async fn run_any_with(
        &self,
        command: &Command,
        cancel: &CancellationToken,
        line: impl FnMut(&str) + Send,
    ) -> Result<Output, GuestError> {
        let line = Mutex::new(line);
        let (mut stdout, mut stderr) = (LineBuffer::new(&line), LineBuffer::new(&line));
        let mut input = command.input();
        let ended = self.stream(command, &mut input, &mut stdout, &mut stderr, cancel).await;
        let (stdout, stderr) = (stdout.finish(), stderr.finish());
        let code = ended.map_err(|stop| self.stopped(command, stop, &stderr))?;
        Ok(Output { code, stdout, stderr })
    }

    /// Runs a command that reads `input` and writes `output`, in constant memory. Shuts `output` down at the end.
    ///
    /// # Errors
    /// As [`Guest::run`].
    pub async fn run_piped(
        &self,
        command: &Command,
        mut input: impl AsyncRead + Unpin + Send,
        mut output: impl AsyncWrite + Unpin + Send,
        cancel: &CancellationToken,
    ) -> Result<(), GuestError> {
        let mut said = Vec::new();
        match self.stream(command, &mut input, &mut output, &mut said, cancel).await {
            Ok(0) => Ok(()),
            Ok(code) => Err(self.failed(command, code, &said)),
            Err(stop) => Err(self.stopped(command, stop, &said)),
        }
    }

    /// Runs a command with its three streams connected, and returns its status.
    pub(crate) async fn stream(
        &self,
        command: &Command,
        input: &mut (impl AsyncRead + Unpin + Send),
        stdout: &mut (impl AsyncWrite + Unpin + Send),
        stderr: &mut (impl AsyncWrite + Unpin + Send),
        cancel: &CancellationToken,
    ) -> Result<i32, Interruption> {
        // Arguments, input and output can contain the user's secrets, and are not logged.
        let log =
            tracing::debug_span!("ssh", on = self.machine(), what = command.what(), result = Empty);
        let ended = tokio::select! {
            () = cancel.cancelled() => Err(Interruption::Cancelled),
            ended = tokio::time::timeout(command.time(), self.drive(command, input, stdout, stderr)) => {
                ended.unwrap_or(Err(Interruption::Deadline))
            }
        };
        match &ended {
            Ok(code) => log.record("result", format_args!("exit status: {code}")),
            Err(Interruption::Lost) => log.record("result", "connection lost"),
            Err(Interruption::Cancelled) => log.record("result", "canceled"),
            Err(Interruption::Deadline) => log.record("result", "timed out"),
            Err(Interruption::Refused(error)) => log.record("result", display(error)),
            Err(Interruption::Pipe(error)) => log.record("result", display(error)),
        };
        ended
    }

    async fn drive(
        &self,
        command: &Command,
        input: &mut (impl AsyncRead + Unpin + Send),
        stdout: &mut (impl AsyncWrite + Unpin + Send),
        stderr: &mut (impl AsyncWrite + Unpin + Send),
    ) -> Result<i32, Interruption> {
        #[cfg(feature = "fake")]
        if let Some(machines) = crate::fake::installed_machines() {
            let mut piped = Vec::new();
            if machines.answers_before_input(command) {
                let ran = machines.run(&self.login, command).await;
                let (code, output) = ran.ok_or(Interruption::Lost)?;
                stdout.write_all(&output).await.map_err(Interruption::Pipe)?;
                return copy(input, &mut piped).await.map(|_| code).map_err(Interruption::Pipe);
            }
            copy(input, &mut piped).await.map_err(Interruption::Pipe)?;
            let command = &command.clone().stdin(piped);
            let (code, output) =
                machines.run(&self.login, command).await.ok_or(Interruption::Lost)?;
            stdout.write_all(&output).await.map_err(Interruption::Pipe)?;
            return Ok(code);
        }
        // The semaphore is never closed: waiting for a slot cannot fail.
        let _slot = self.slots.acquire().await;
        let line = format!("echo '{BEGIN}'; {}", command.line(&self.login.user));
        let mut child = match Box::pin(spawn_command(&self.login, &line)).await {
            Ok(child) => child,
            // A master that exits during a request causes various errors, so check whether it still
            // responds.
            Err(_) if self.session.check().await.is_err() => return Err(Interruption::Lost),
            Err(error) => return Err(Interruption::Refused(error)),
        };
        let (to, out, err) = (child.stdin().take(), child.stdout().take(), child.stderr().take());
        let feed = async {
            let Some(mut to) = to else { return Ok(()) };
            match copy_buf(&mut BufReader::with_capacity(PIECE, input), &mut to).await {
                // A command may end, or close its input, without reading all of it.
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
                _ => Ok(()),
            }
        };
        let read_out = async {
            if let Some(mut out) = out {
                let begun = pass_greeting(&mut out).await?;
                stdout.write_all(&begun).await?;
                copy_buf(&mut BufReader::with_capacity(PIECE, out), stdout).await?;
            }
            stdout.shutdown().await
        };
        let read_err = async {
            if let Some(mut err) = err {
                copy(&mut err, stderr).await?;
            }
            stderr.shutdown().await
        };
        tokio::try_join!(feed, read_out, read_err).map_err(Interruption::Pipe)?;
        let code = match child.wait().await {
            Ok(status) => status.code().ok_or(Interruption::Lost)?,
            Err(openssh::Error::Remote(_)) => 127,
            Err(_) => return Err(Interruption::Lost),
        };
        // `ssh` also exits with 255 for its own errors. Then the master no longer runs.
        if code == 255 && master::query_pid(&self.login.control).await.is_none() {
            return Err(Interruption::Lost);
        }
        Ok(code)
    }

    pub(crate) fn failed(&self, command: &Command, code: i32, said: &[u8]) -> GuestError {
        GuestError::Failed {
            machine: self.machine().to_owned(),
            what: command.what().to_owned(),
            code,
            stderr: output_tail(said),
        }
    }

    pub(crate) fn stopped(
        &self,
        command: &Command,
        stop: Interruption,
        stderr: &[u8],
    ) -> GuestError {
        let (machine, what) = (self.machine().to_owned(), command.what().to_owned());
        match stop {
            Interruption::Lost => GuestError::Lost { machine, what },
            Interruption::Cancelled => GuestError::Cancelled { machine, what },
            Interruption::Deadline => GuestError::Deadline {
                machine,
                what,
                deadline: command.time(),
                stderr: output_tail(stderr),
            },
            Interruption::Refused(source) => {
                GuestError::Master { machine, action: "run a command", source: source.into() }
            }
            Interruption::Pipe(source) => GuestError::Master {
                machine,
                action: "forward a command's input and output",
                source: openssh::Error::ChildIo(source).into(),
            },
        }
    }
}

/// Reads up to the line [`BEGIN`], and returns the output after it so far. Returns all output if a
/// shell exits without running the command.
async fn pass_greeting(out: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let begin = format!("{BEGIN}\n").into_bytes();
    let mut seen = Vec::new();
    while out.read_buf(&mut seen).await? > 0 {
        if let Some(at) = seen.windows(begin.len()).position(|part| part == begin) {
            return Ok(seen.split_off(at + begin.len()));
        }
        if seen.len() > LONGEST_LINE {
            seen.drain(..seen.len() - begin.len());
        }
    }
    Ok(seen)
}

/// Why a command was not completed.
#[derive(Debug)]
pub(crate) enum Interruption {
    Lost,
    Cancelled,
    Deadline,
    /// The master could not start it.
    Refused(openssh::Error),
    /// One of its streams failed on this host.
    Pipe(io::Error),
}

pub(crate) fn output_tail(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(TAIL)..]).trim().to_owned()
}

/// Buffers its input and emits complete lines.
struct LineBuffer<'a, F> {
    all: Vec<u8>,
    reported: usize,
    on_line: &'a Mutex<F>,
}

impl<'a, F: FnMut(&str)> LineBuffer<'a, F> {
    fn new(on_line: &'a Mutex<F>) -> Self {
        Self { all: Vec::new(), reported: 0, on_line }
    }

    fn take(&mut self, bytes: &[u8]) {
        self.all.extend_from_slice(bytes);
        while let Some(length) = self.next_line() {
            self.report(length);
        }
    }

    fn next_line(&self) -> Option<usize> {
        let rest = &self.all[self.reported..];
        let end = rest.iter().position(|&byte| byte == b'\n').map(|end| end + 1);
        end.or((rest.len() >= LONGEST_LINE).then_some(rest.len()))
    }

    fn report(&mut self, length: usize) {
        let line = &self.all[self.reported..self.reported + length];
        let mut on_line = self.on_line.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        on_line(String::from_utf8_lossy(line).trim_end());
        self.reported += length;
    }

    fn finish(mut self) -> Vec<u8> {
        if self.reported < self.all.len() {
            self.report(self.all.len() - self.reported);
        }
        self.all
    }
}

impl<F: FnMut(&str)> AsyncWrite for LineBuffer<'_, F> {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let lines = self.get_mut();
        if lines.all.len().saturating_add(bytes.len()) > LARGEST_OUTPUT {
            let limit = LARGEST_OUTPUT as u64;
            return Poll::Ready(Err(skep_read::Refusal::TooLong { size: None, limit }.into()));
        }
        lines.take(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[tokio::test]
    async fn a_greeting_is_not_what_a_command_prints() {
        let passed = async |first: &str, second: &str| {
            let mut stream = first.as_bytes().chain(second.as_bytes());
            let mut all = pass_greeting(&mut stream).await.unwrap();
            stream.read_to_end(&mut all).await.unwrap();
            String::from_utf8(all).unwrap()
        };
        assert_eq!(passed("skep: output\n", "").await, "");
        assert_eq!(passed("welcome\nskep: out", "put\nsudo\nmore").await, "sudo\nmore");
        assert_eq!(passed("no line's end: skep: output\n\0", "\x01").await, "\0\x01");
        let refused = "This account is currently not available.\n";
        assert_eq!(passed(refused, "").await, refused);
    }

    proptest! {
        /// However the output is cut on its way, the same lines are handed out and the same bytes
        /// kept.
        #[test]
        fn lines_do_not_depend_on_how_they_arrive(
            text in "[a-c\n]{0,40}",
            cuts in prop::collection::vec(1usize..6, 0..20),
        ) {
            let mut told = Vec::new();
            let tell = Mutex::new(|line: &str| told.push(line.to_owned()));
            let mut lines = LineBuffer::new(&tell);
            let mut rest = text.as_bytes();
            for cut in cuts {
                let (now, later) = rest.split_at(cut.min(rest.len()));
                lines.take(now);
                rest = later;
            }
            lines.take(rest);
            prop_assert_eq!(lines.finish(), text.as_bytes());
            let expected: Vec<_> = text.lines().collect();
            prop_assert_eq!(told, expected);
        }
    }
}

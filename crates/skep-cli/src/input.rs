//! User input: files named on the command line, standard input, and answers to prompts.
//!
//! Standard input may never end. So it is read in a separate thread that does not delay an
//! interrupt, and only up to a limit.

use std::{
    io::{self, IsTerminal as _, Write as _},
    path::Path,
};

use rustix::termios::{self, LocalModes, OptionalActions, Termios};
use secrecy::SecretString;
use skep_read::{Refusal, limit, refusal};
use tokio_util::sync::CancellationToken;

use crate::failure::{Exit, Failure};

/// The file name for standard input.
pub const STDIN: &str = "-";

/// The content of the file at `path`, or of standard input if that is `-`: at most `limit` bytes.
///
/// # Errors
/// A usage [`Failure`] that names the file; an interrupt.
pub async fn read(path: &Path, limit: u64, cancel: &CancellationToken) -> Result<Vec<u8>, Failure> {
    if path.as_os_str() == STDIN {
        let read = run_interruptible(cancel, move || skep_read::to_end(io::stdin().lock(), limit));
        return read.await?.map_err(|error| read_error(Path::new(STDIN), &error));
    }
    skep_read::bytes(path, limit).map_err(|error| {
        let failure = read_error(path, &error);
        match refusal(&error) {
            Some(Refusal::NotRegular { .. }) => {
                failure.with_fix(format!("use `{STDIN}` to read from standard input"))
            }
            _ => failure,
        }
    })
}

/// An input cannot be read.
pub fn read_error(path: &Path, error: &io::Error) -> Failure {
    let name = path.display().to_string();
    let name = if name == STDIN { "standard input" } else { &name };
    Failure::usage(format!("cannot read {name}: {error}"))
}

/// A line that a terminal asks for and does not show; empty at the end of the input.
pub(crate) async fn read_hidden(
    prompt: &str,
    cancel: &CancellationToken,
) -> Result<SecretString, Failure> {
    // Restores the terminal after an interrupt, because it is dropped when the wait ends.
    let _unseen = io::stdin().is_terminal().then(|| EchoGuard::begin(prompt));
    Ok(read_answer(cancel).await?.unwrap_or_default().into())
}

/// Disables the terminal's echo until dropped.
struct EchoGuard {
    before: Option<Termios>,
}

impl EchoGuard {
    fn begin(prompt: &str) -> Self {
        let mut stderr = io::stderr().lock();
        // Ignore errors: the prompt is optional.
        let _ = stderr.write_all(prompt.as_bytes()).and_then(|()| stderr.flush());
        let before = termios::tcgetattr(io::stdin()).ok();
        if let Some(before) = &before {
            let mut unseen = before.clone();
            unseen.local_modes.remove(LocalModes::ECHO);
            let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &unseen);
        }
        Self { before }
    }
}

impl Drop for EchoGuard {
    fn drop(&mut self) {
        if let Some(before) = &self.before {
            let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, before);
        }
        let _ = io::stderr().lock().write_all(b"\n");
    }
}

/// The user's answer; `None` at the end of the input.
///
/// # Errors
/// A [`Failure`] after an interrupt, or for an invalid answer.
pub async fn read_answer(cancel: &CancellationToken) -> Result<Option<String>, Failure> {
    let read = run_interruptible(cancel, || skep_read::line(io::stdin().lock(), limit::ANSWER));
    read.await?.map_err(|error| read_error(Path::new(STDIN), &error))
}

/// Runs blocking work in a thread, until it ends or the command is interrupted.
async fn run_interruptible<T: Send + 'static>(
    cancel: &CancellationToken,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    tokio::select! {
        biased;
        () = cancel.cancelled() => Err(Failure::new(Exit::Interrupted, "interrupted")),
        done = tokio::task::spawn_blocking(work) => done.map_err(|error| Failure::failed(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_never_ends_can_be_interrupted() {
        let cancel = CancellationToken::new();
        let (_open, closed) = std::sync::mpsc::channel::<()>();
        let reading = run_interruptible(&cancel, move || {
            closed.recv_timeout(std::time::Duration::from_secs(9))
        });
        cancel.cancel();
        assert_eq!(reading.await.unwrap_err().exit, Exit::Interrupted);
    }

    #[tokio::test]
    async fn missing_files_are_rejected_with_a_fix() {
        let failure = read(Path::new("/dev/zero"), 9, &CancellationToken::new()).await.unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.message.text.contains("/dev/zero: it is a device"), "{failure:?}");
        assert!(failure.fix.unwrap().words().unwrap().contains("`-`"));
    }
}

//! Runs interactive programs in a pseudo-terminal.

use std::{fmt, io, sync::Arc};

use pty_process::{Command, OwnedReadPty, OwnedWritePty, Size};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    process::Child,
    sync::Mutex,
};

use crate::{ProcessError, Program};

/// A program in a pseudo-terminal. Dropping this value kills the program.
pub struct Terminal {
    output: OwnedReadPty,
    keys: Keys,
    _child: Child,
}

/// The keyboard of a terminal.
#[derive(Clone)]
pub struct Keys(Arc<Mutex<OwnedWritePty>>);

impl Program {
    /// Starts the program in a terminal of this size, without a deadline.
    ///
    /// # Errors
    /// If the program does not exist, or no terminal is available.
    pub fn in_terminal(&self, rows: u16, columns: u16) -> Result<Terminal, ProcessError> {
        tracing::debug!("program {} starts in a terminal", self.command_line());
        let io = |error| match error {
            pty_process::Error::Io(source) if source.kind() == io::ErrorKind::NotFound => {
                ProcessError::NotFound { program: self.name() }
            }
            pty_process::Error::Io(source) => self.io(source),
            other => self.io(io::Error::other(other)),
        };
        let (pty, inside) = pty_process::open().map_err(io)?;
        pty.resize(Size::new(rows, columns)).map_err(io)?;
        let mut command = Command::new(&self.program).args(&self.args).kill_on_drop(true);
        for (name, value) in &self.env {
            command = match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        if let Some(directory) = &self.directory {
            command = command.current_dir(directory);
        }
        let child = command.spawn(inside).map_err(io)?;
        let (output, keys) = pty.into_split();
        Ok(Terminal { output, keys: Keys(Arc::new(Mutex::new(keys))), _child: child })
    }
}

impl Terminal {
    /// The next output, with control sequences; empty once the program has ended. Cancel-safe.
    pub async fn read(&mut self) -> Vec<u8> {
        let mut written = vec![0; 16 << 10];
        // Linux reports an error when the last program of a terminal ends.
        let count = self.output.read(&mut written).await.unwrap_or(0);
        written.truncate(count);
        written
    }

    /// A handle for input, which can be used while another task reads.
    pub fn keys(&self) -> Keys {
        self.keys.clone()
    }
}

impl Keys {
    /// Sends input.
    ///
    /// # Errors
    /// If the program has ended.
    pub async fn press(&self, bytes: &[u8]) -> io::Result<()> {
        self.0.lock().await.write_all(bytes).await
    }
}

impl fmt::Debug for Terminal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Terminal").finish_non_exhaustive()
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn all(terminal: &mut Terminal) -> String {
        let mut said = Vec::new();
        loop {
            let more = terminal.read().await;
            if more.is_empty() {
                return String::from_utf8(said).unwrap();
            }
            said.extend(more);
        }
    }

    #[tokio::test]
    async fn a_program_gets_a_terminal_with_size_and_input() {
        let program =
            Program::new("sh").args(["-c", "test -t 0 && stty size && read it && echo got $it"]);
        let mut terminal = program.in_terminal(7, 33).unwrap();
        terminal.keys().press(b"this\r").await.unwrap();
        let said = all(&mut terminal).await;
        assert!(said.contains("7 33\r\n") && said.contains("got this\r\n"), "{said}");
    }

    #[tokio::test]
    async fn missing_programs_are_named() {
        let error = Program::new("no-such-program").in_terminal(24, 80).unwrap_err();
        assert!(matches!(error, ProcessError::NotFound { .. }), "{error}");
    }
}

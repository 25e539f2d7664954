//! The machine's engine socket, forwarded to this host.
//!
//! The SSH master listens on [`Access::engine`] and forwards each connection to
//! [`GUEST_ENGINE_SOCKET`]. [`Guest::engine_socket`] restores a missing socket.

use std::{io, path::Path, time::Duration};

use openssh::{ForwardType, Socket};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use crate::{Access, Guest, GuestError, access::GUEST_ENGINE_SOCKET, master};

/// Timeout for an engine's ping.
const PING_TIMEOUT: Duration = Duration::from_secs(5);

impl Access {
    /// Whether a master listens on [`Access::engine`], without starting a process. Only a request
    /// tells whether the machine and its engine respond.
    pub async fn engine_socket_alive(&self) -> bool {
        master::is_listening(&self.engine).await
    }
}

impl Guest {
    /// Ensures that [`Access::engine`] is forwarded to the machine's engine socket, mode 0600, and
    /// replaces a stale file. The master creates the forward at its start; this repairs it later.
    ///
    /// # Errors
    /// As [`Guest::forward`].
    pub async fn engine_socket(&self, cancel: &CancellationToken) -> Result<&Path, GuestError> {
        let engine = &self.login.engine;
        self.forward(engine, Path::new(GUEST_ENGINE_SOCKET), cancel).await?;
        Ok(engine)
    }

    /// Forwards the local unix socket `here` (mode 0600, at most
    /// [`MAX_SOCKET_PATH`](crate::access::MAX_SOCKET_PATH) bytes) to the unix socket `there` on the
    /// machine while the SSH master runs. Replaces a stale file at `here`.
    ///
    /// # Errors
    /// [`GuestError::Master`] if the master cannot listen there, [`GuestError::Local`],
    /// [`GuestError::Cancelled`].
    pub async fn forward(
        &self,
        here: &Path,
        there: &Path,
        cancel: &CancellationToken,
    ) -> Result<(), GuestError> {
        #[cfg(feature = "fake")]
        if crate::fake::installed_machines().is_some() {
            return Ok(());
        }
        if master::is_listening(here).await {
            return Ok(());
        }
        let _lock =
            master::acquire_lock(&self.login, skep_context::scaled(PING_TIMEOUT), cancel).await?;
        if master::is_listening(here).await {
            return Ok(());
        }
        let from = || Socket::UnixSocket { path: here.into() };
        let to = || Socket::UnixSocket { path: there.into() };
        // A master whose socket file was deleted still has the forward, so cancel it first. Ignore
        // the error of a master without one.
        let _ = self.session.close_port_forward(ForwardType::Local, from(), to()).await;
        let forward = self.session.request_port_forward(ForwardType::Local, from(), to()).await;
        forward.map_err(|source| GuestError::Master {
            machine: self.machine().to_owned(),
            action: "forward a socket",
            source: source.into(),
        })
    }

    /// Pings the engine (`GET /_ping`).
    ///
    /// # Errors
    /// Why it does not respond, briefly.
    pub(crate) async fn ping_engine(&self) -> Result<(), PingError> {
        #[cfg(feature = "fake")]
        if let Some(machines) = crate::fake::installed_machines() {
            return if machines.has_engine(&self.login) { Ok(()) } else { Err(PingError::Absent) };
        }
        ping_socket(&self.login.engine).await
    }
}

/// Pings the engine behind a socket of this host.
pub(crate) async fn ping_socket(socket: &Path) -> Result<(), PingError> {
    match timeout(skep_context::scaled(PING_TIMEOUT), send_ping(socket)).await {
        Err(_) => Err(PingError::Silent),
        Ok(Err(error)) => Err(PingError::Socket(error)),
        Ok(Ok(answer)) => check_ping_response(&answer),
    }
}

/// Why an engine is unavailable, in a few words.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PingError {
    #[error("no response within {} s", skep_context::scaled(PING_TIMEOUT).as_secs())]
    Silent,
    #[error("the forwarded socket fails: {0}")]
    Socket(#[source] io::Error),
    #[error("nothing listens on {}", GUEST_ENGINE_SOCKET)]
    Absent,
    #[error("it responds with {0:?}")]
    Answer(String),
}

async fn send_ping(socket: &Path) -> io::Result<Vec<u8>> {
    let mut stream = UnixStream::connect(socket).await?;
    let mut answer = Vec::new();
    let exchange = async {
        stream.write_all(b"GET /_ping HTTP/1.0\r\nHost: docker\r\n\r\n").await?;
        stream.take(4096).read_to_end(&mut answer).await
    };
    match exchange.await.map_err(|error| error.kind()) {
        // The master closes the connection if the engine does not listen.
        Ok(_) | Err(io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe) => Ok(answer),
        Err(kind) => Err(kind.into()),
    }
}

fn check_ping_response(answer: &[u8]) -> Result<(), PingError> {
    let text = String::from_utf8_lossy(answer);
    let status = text.lines().next().unwrap_or_default().trim();
    if status.is_empty() {
        Err(PingError::Absent)
    } else if status.split(' ').nth(1) == Some("200") {
        Ok(())
    } else {
        Err(PingError::Answer(status.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_success_is_an_answer() {
        let understand =
            |answer: &[u8]| check_ping_response(answer).map_err(|error| error.to_string());
        assert_eq!(understand(b"HTTP/1.0 200 OK\r\nApi-Version: 1.45\r\n\r\nOK"), Ok(()));
        assert_eq!(understand(b""), Err("nothing listens on /run/docker.sock".into()));
        let error = understand(b"HTTP/1.1 500 Internal Server Error\r\n\r\n").unwrap_err();
        assert_eq!(error, "it responds with \"HTTP/1.1 500 Internal Server Error\"");
        assert!(understand(b"junk").is_err());
    }
}

//! Reaches the engine of a host for a user who is not in its group, without a change of the host.

use std::{ffi::OsString, io, path::Path, time::Duration};

use skep_process::Program;
use tempfile::TempPath;
use tokio::{
    net::{UnixListener, UnixStream},
    task::JoinSet,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{Command, Guest, GuestError, access::GUEST_ENGINE_SOCKET};

/// Longer than any command, such as one that follows logs.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// A socket of this host that leads to the engine through `sudo`, until it is dropped.
#[derive(Debug)]
pub struct SudoTunnel {
    socket: TempPath,
    _end: DropGuard,
}

impl SudoTunnel {
    /// Returns the path of the socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }
}

impl Guest {
    /// Returns a tunnel if the engine has a socket that this login may not use.
    ///
    /// # Errors
    /// As [`Guest::run`]; [`GuestError::Local`].
    #[doc(hidden)]
    pub async fn open_sudo_tunnel(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Option<SudoTunnel>, GuestError> {
        let check =
            Command::script("checking the engine's socket", r#"[ -S "$1" ] && [ ! -w "$1" ]"#);
        if self.run_any(&check.arg(GUEST_ENGINE_SOCKET), cancel).await?.code != 0 {
            return Ok(None);
        }
        let dial = Command::new("docker")
            .args([&format!("--host=unix://{GUEST_ENGINE_SOCKET}"), "system", "dial-stdio"])
            .exact_deadline(CONNECTION_TIMEOUT)
            .as_root();
        // Unlike a session of the master, `ssh` logs in again if the host's `MaxSessions` are in use.
        let argv =
            self.access.interactive(false, &[OsString::from(dial.line(&self.access.user))])?;
        let ssh = Program::new(&argv[0]).args(&argv[1..]).deadline(CONNECTION_TIMEOUT);

        let directory = self.access.control.parent().unwrap_or(&self.access.control);
        let bound = tempfile::Builder::new().make_in(directory, |path| UnixListener::bind(path));
        let (listener, socket) =
            bound.map_err(GuestError::local("create a socket in", directory))?.into_parts();
        let end = CancellationToken::new();
        tokio::spawn(end.clone().run_until_cancelled_owned(serve_connections(listener, ssh)));
        Ok(Some(SudoTunnel { socket, _end: end.drop_guard() }))
    }
}

async fn serve_connections(listener: UnixListener, ssh: Program) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        // The client sees a failure as the end of its connection.
        connections.spawn(serve_connection(stream, ssh.clone()));
        while connections.try_join_next().is_some() {}
    }
}

async fn serve_connection(stream: UnixStream, ssh: Program) -> io::Result<()> {
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    let ended = ssh.connect_to(stream.into()).run(&CancellationToken::new()).await;
    ended.map(drop).map_err(io::Error::other)
}

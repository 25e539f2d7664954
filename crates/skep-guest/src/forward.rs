//! Forwards a socket of another host with the user's own `ssh`: with its configuration, keys, agent
//! and known hosts, as `docker -H ssh://…` does. For machines, use [`Guest`](crate::Guest).

use std::{
    io,
    path::{Path, PathBuf},
};

use openssh::{ForwardType, KnownHosts, Session, SessionBuilder, Socket};
use skep_process::Program;
use tokio::net::UnixStream;
use tokio_util::sync::CancellationToken;

use crate::{
    EngineTunnel, GuestError, check_user,
    command::quote,
    engine::{PingError, ping_socket},
    login::UNATTENDED,
    tunnel::CONNECTION_TIMEOUT,
};

/// An SSH connection that forwards one socket, until it is dropped.
#[derive(Debug)]
pub struct Forward {
    /// Declared first, so that it is closed before its directory is deleted.
    session: Session,
    tunnel: Option<EngineTunnel>,
    directory: tempfile::TempDir,
    socket: PathBuf,
}

impl Forward {
    /// Logs in to `destination` (`[user@]host[:port]`) and forwards the unix socket `there`. Never
    /// prompts, and rejects unknown hosts.
    ///
    /// # Errors
    /// [`GuestError::BadUser`], [`GuestError::Master`] with ssh's message, [`GuestError::Local`],
    /// [`GuestError::Cancelled`].
    pub async fn open(
        destination: &str,
        there: &Path,
        cancel: &CancellationToken,
    ) -> Result<Self, GuestError> {
        let (user, host) = destination.rsplit_once('@').unwrap_or(("me", destination));
        // Neither may look like an option.
        check_user(user)?;
        check_user(host)?;
        // A short name, because socket paths have a limited length.
        let directory = tempfile::Builder::new().prefix("skep-ssh").tempdir_in("/tmp");
        let directory = directory.map_err(GuestError::local("create a directory in", "/tmp"))?;
        let socket = directory.path().join("engine.sock");
        let failed = |action| {
            move |source: openssh::Error| GuestError::Master {
                machine: destination.to_owned(),
                action,
                source: source.into(),
            }
        };
        let connect = async {
            let session = SessionBuilder::default()
                .known_hosts_check(KnownHosts::Strict)
                .control_directory(directory.path())
                .connect_mux(format!("ssh://{destination}"))
                .await
                .map_err(failed("be made"))?;
            let from = Socket::UnixSocket { path: socket.as_path().into() };
            let to = Socket::UnixSocket { path: there.into() };
            let forward = session.request_port_forward(ForwardType::Local, from, to).await;
            forward.map_err(failed("forward a socket"))?;
            Ok(session)
        };
        let session = cancel.run_until_cancelled(connect).await.unwrap_or_else(|| {
            Err(GuestError::Cancelled { machine: destination.into(), what: "logging in".into() })
        })?;
        Ok(Self { session, tunnel: None, directory, socket })
    }

    /// As [`Forward::open`], for the socket of an engine. If the sshd forwards no sockets, the host's docker CLI relays
    /// the connections.
    ///
    /// # Errors
    /// As [`Forward::open`].
    #[doc(hidden)]
    pub async fn open_engine(
        destination: &str,
        there: &Path,
        cancel: &CancellationToken,
    ) -> Result<Self, GuestError> {
        let mut forward = Self::open(destination, there, cancel).await?;
        let pinged = cancel.run_until_cancelled(ping_socket(&forward.socket)).await;
        if matches!(pinged, Some(Err(PingError::Absent))) {
            let engine = quote(&format!("--host=unix://{}", there.display()));
            let ssh = Program::new("ssh")
                .args(UNATTENDED)
                .args([
                    "-T",
                    "-oBatchMode=yes",
                    "-oControlMaster=no",
                    "-oClearAllForwardings=yes",
                    "-S",
                ])
                .arg(forward.session.control_socket())
                .args([
                    "--",
                    &format!("ssh://{destination}"),
                    "docker",
                    &engine,
                    "system",
                    "dial-stdio",
                ])
                .deadline(CONNECTION_TIMEOUT);
            let serve = move |stream| serve_connection(stream, ssh.clone());
            forward.tunnel = Some(EngineTunnel::listen(forward.directory.path(), serve)?);
        }
        Ok(forward)
    }

    /// The socket here.
    pub fn socket(&self) -> &Path {
        self.tunnel.as_ref().map_or(&self.socket, EngineTunnel::socket)
    }
}

async fn serve_connection(stream: UnixStream, ssh: Program) -> io::Result<()> {
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    let ended = ssh.connect_to(stream.into()).run(&CancellationToken::new()).await;
    ended.map(drop).map_err(io::Error::other)
}

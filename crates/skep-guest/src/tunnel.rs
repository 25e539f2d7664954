//! Reaches an engine through `docker system dial-stdio`, as `docker -H ssh://…` does. This serves hosts whose sshd
//! forwards no sockets, and users who are not in the engine's group.

use std::{path::Path, sync::Arc, time::Duration};

use tempfile::TempPath;
use tokio::{
    net::{UnixListener, UnixStream},
    sync::Semaphore,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{Command, Guest, GuestError, access::GUEST_ENGINE_SOCKET};

/// Longer than any command, such as one that follows logs.
pub(crate) const CONNECTION_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Connects its input and output to the socket `$1`.
const DIAL: &str = r#"
unset DOCKER_CONTEXT DOCKER_TLS DOCKER_TLS_VERIFY
[ -S "$1" ] || exit 1
if [ -w "$1" ]; then exec docker --host="unix://$1" system dial-stdio; fi
exec sudo -n docker --host="unix://$1" system dial-stdio
"#;

/// A socket of this host that leads to an engine through a command, until it is dropped.
#[derive(Debug)]
pub struct EngineTunnel {
    socket: TempPath,
    _end: DropGuard,
}

impl EngineTunnel {
    /// Returns the path of the socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Creates a socket in `directory`, and passes each connection to `serve`. A client sees a failure as the end of its
    /// connection.
    pub(crate) fn listen<F: Future<Output: Send> + Send + 'static>(
        directory: &Path,
        serve: impl Fn(UnixStream) -> F + Send + 'static,
    ) -> Result<Self, GuestError> {
        let bound = tempfile::Builder::new().make_in(directory, |path| UnixListener::bind(path));
        let (listener, socket) =
            bound.map_err(GuestError::local("create a socket in", directory))?.into_parts();
        let end = CancellationToken::new();
        tokio::spawn(end.clone().run_until_cancelled_owned(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // A stream of logs or events may outlive the tunnel, and ends with its client.
                tokio::spawn(serve(stream));
            }
        }));
        Ok(Self { socket, _end: end.drop_guard() })
    }
}

impl Guest {
    /// Returns a tunnel to the machine's engine. Each of its connections takes one of the host's sessions.
    ///
    /// # Errors
    /// [`GuestError::Local`].
    #[doc(hidden)]
    pub fn open_engine_tunnel(&self) -> Result<EngineTunnel, GuestError> {
        #[cfg(feature = "fake")]
        if crate::fake::installed_machines().is_some() {
            return Err(GuestError::local("listen on", &self.login.engine)(
                std::io::ErrorKind::Unsupported.into(),
            ));
        }
        // Connections can last for hours, so they do not take turns as commands do.
        let guest =
            Self { slots: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)), ..self.clone() };
        let directory = self.login.control.parent().unwrap_or(&self.login.control);
        EngineTunnel::listen(directory, move |stream| guest.clone().dial_engine(stream))
    }

    /// Returns a tunnel if the engine has a socket that this login may not use.
    ///
    /// # Errors
    /// As [`Guest::run`]; [`GuestError::Local`].
    #[doc(hidden)]
    #[deprecated(note = "use `open_engine_tunnel`")]
    pub async fn open_sudo_tunnel(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Option<EngineTunnel>, GuestError> {
        let check =
            Command::script("checking the engine's socket", r#"[ -S "$1" ] && [ ! -w "$1" ]"#);
        let is_denied = self.run_any(&check.arg(GUEST_ENGINE_SOCKET), cancel).await?.code == 0;
        is_denied.then(|| self.open_engine_tunnel()).transpose()
    }

    async fn dial_engine(self, stream: UnixStream) -> Result<(), GuestError> {
        let dial = Command::script("connecting to the engine", DIAL)
            .arg(GUEST_ENGINE_SOCKET)
            .exact_deadline(CONNECTION_TIMEOUT);
        let (input, output) = stream.into_split();
        self.run_piped(&dial, input, output, &CancellationToken::new()).await
    }
}

//! The engine that the user's docker CLI uses: on this host, in a virtual machine, or elsewhere.

use std::{
    collections::BTreeMap,
    error::Error,
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use skep_context::scaled;
use skep_engine::{
    Endpoint, EndpointError, Engine, EngineError,
    endpoint::DEFAULT_SOCKET,
    tcp::{ClientFiles, TcpEndpoint},
};
use skep_guest::{Forward, command::quote};
use skep_store::StoreError;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use crate::{
    container::Socket,
    record::{self, Record},
};

/// Timeout for the engine's first response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The file of a store with the engine of its newest cluster, if that runs elsewhere.
const RECORD: &str = "engine.json";

/// The engine that runs containers as machines, and has the user's images. Clones share a login over SSH.
#[derive(Clone)]
pub struct HostEngine {
    pub(crate) socket: Socket,
    certificates: Option<PathBuf>,
    pub(crate) proxies: BTreeMap<String, String>,
    login: Arc<OnceCell<Engine>>,
}

impl fmt::Debug for HostEngine {
    /// Without the proxies, whose URLs may contain passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostEngine").field("socket", &self.socket).finish_non_exhaustive()
    }
}

#[derive(Serialize, Deserialize)]
struct EngineRecord {
    host: String,
    certificates: Option<PathBuf>,
}

impl Record for EngineRecord {}

impl HostEngine {
    /// Returns the engine at a unix socket, or at the address in [`EndpointError::NotLocal`]. Sends no request.
    pub fn new(socket: Socket) -> Self {
        Self { socket, certificates: None, proxies: BTreeMap::new(), login: Arc::default() }
    }

    /// Sets the docker CLI's directory of certificates, for an engine at a TCP address.
    #[must_use]
    pub fn with_certificates(self, certificates: Option<PathBuf>) -> Self {
        Self { certificates, ..self }
    }

    /// Sets `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` for new machines.
    #[must_use]
    pub fn with_proxies(self, proxies: BTreeMap<String, String>) -> Self {
        Self { proxies, ..self }
    }

    /// Returns the address and the certificates of the engine of a store's newest cluster, if that engine runs
    /// elsewhere. For shells in which `DOCKER_HOST` names a machine instead.
    pub fn recall(store: &Path) -> Option<(String, Option<PathBuf>)> {
        let known: EngineRecord = record::read(&store.join(RECORD)).ok()??;
        Some((known.host, known.certificates))
    }

    /// Records this engine for [`HostEngine::recall`].
    pub(crate) fn remember(&self, store: &Path, is_remote: bool) -> Result<(), StoreError> {
        let (path, certificates) = (store.join(RECORD), self.certificates.clone());
        match self.endpoint().ok().filter(|_| is_remote) {
            Some(host) => {
                record::write(&path, &EngineRecord { host: host.to_string(), certificates })
            }
            None => skep_store::file::remove(&path),
        }
    }

    fn endpoint(&self) -> Result<Endpoint, EndpointError> {
        match self.socket.clone() {
            Ok(path) => Ok(Endpoint::Unix(path)),
            Err(EndpointError::NotLocal { endpoint }) => Ok(endpoint),
            Err(error) => Err(error),
        }
    }

    /// Connects to the engine.
    ///
    /// # Errors
    /// As [`Engine::connect`]; [`EngineError::Broken`] if the login over SSH fails.
    pub async fn connect(&self, cancel: &CancellationToken) -> Result<Engine, EngineError> {
        let timeout = scaled(CONNECT_TIMEOUT);
        match self.endpoint()? {
            Endpoint::Tcp(address) => {
                let endpoint = TcpEndpoint::of_docker(&address, self.certificates.as_deref())?;
                Box::pin(Engine::connect_tcp(endpoint, timeout, cancel)).await
            }
            Endpoint::Ssh(destination) => {
                let log_in = || Box::pin(log_in(&destination, timeout, cancel));
                self.login.get_or_try_init(log_in).await.cloned()
            }
            other => Engine::connect(other.local_socket()?, timeout, cancel).await,
        }
    }

    /// Returns a command line that runs the docker CLI with this engine. Over SSH, that is the CLI of the engine's host.
    pub(crate) fn docker_command(&self, arguments: &[&str]) -> Result<Vec<String>, EndpointError> {
        let docker = |options: Vec<String>| {
            // These may select a machine's engine.
            let program = ["env", "-u", "DOCKER_TLS_VERIFY", "-u", "DOCKER_CONTEXT", "docker"];
            let arguments = arguments.iter().map(|word| (*word).to_owned());
            program.map(String::from).into_iter().chain(options).chain(arguments)
        };
        if let Endpoint::Ssh(destination) = &self.endpoint()? {
            let (host, socket) = split_socket(destination);
            let remote = docker(vec![format!("--host=unix://{socket}")]).map(|word| quote(&word));
            let ssh = ["ssh", "-T", "-oBatchMode=yes", "--", &format!("ssh://{host}")];
            return Ok(ssh.map(String::from).into_iter().chain(remote).collect());
        }
        Ok(docker(self.docker_options()?).collect())
    }

    /// Returns the options with which this host's docker CLI reaches the engine.
    ///
    /// # Errors
    /// [`EndpointError`] for an invalid address.
    pub fn docker_options(&self) -> Result<Vec<String>, EndpointError> {
        let endpoint = self.endpoint()?;
        let mut options = vec![format!("--host={endpoint}")];
        if let (Endpoint::Tcp(_), Some(directory)) = (&endpoint, &self.certificates) {
            let ClientFiles { authority, certificate, key } = ClientFiles::of_docker(directory);
            let files = [("cacert", authority), ("cert", certificate), ("key", key)];
            options.push("--tlsverify".into());
            options.extend(files.map(|(name, file)| format!("--tls{name}={}", file.display())));
        }
        Ok(options)
    }
}

/// Splits `user@host:port/path` into the host and the path of its engine's socket.
fn split_socket(destination: &str) -> (&str, &str) {
    destination.find('/').map_or((destination, DEFAULT_SOCKET), |at| destination.split_at(at))
}

/// Returns an error with all of its causes, of which the last has the message of `ssh`.
fn join_causes(error: &dyn Error) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

async fn log_in(
    destination: &str,
    timeout: Duration,
    cancel: &CancellationToken,
) -> Result<Engine, EngineError> {
    let (host, socket) = split_socket(destination);
    let forward = Forward::open_engine(host, socket.as_ref(), cancel).await;
    let forward = forward.map_err(|error| EngineError::Broken {
        socket: format!("ssh://{destination}").into(),
        request: "log in".into(),
        source: io::Error::other(join_causes(&error)),
    })?;
    Ok(Engine::connect(forward.socket(), timeout, cancel).await?.keeping(forward))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn engine(address: &str) -> HostEngine {
        let endpoint = Endpoint::resolve(Some(address)).unwrap();
        HostEngine::new(endpoint.local_socket().map(PathBuf::from))
    }

    #[test]
    fn the_docker_cli_is_given_the_same_engine() {
        let line = |engine: HostEngine| engine.docker_command(&["ps"]).unwrap().join(" ");
        assert!(line(engine("unix:///a.sock")).ends_with(" docker --host=unix:///a.sock ps"));
        let tls = line(engine("tcp://dind:2376").with_certificates(Some("/c".into())));
        assert!(tls.contains("--host=tcp://dind:2376 --tlsverify --tlscacert=/c/ca.pem"), "{tls}");
        let ssh = line(engine("ssh://ann@build:2222/my dir/d.sock"));
        assert!(ssh.starts_with("ssh -T -oBatchMode=yes -- ssh://ann@build:2222 env "), "{ssh}");
        assert!(ssh.ends_with(" '--host=unix:///my dir/d.sock' ps"), "{ssh}");
    }

    #[test]
    fn a_store_recalls_only_an_engine_elsewhere() {
        let store = tempfile::tempdir().unwrap();
        engine("ssh://build").remember(store.path(), true).unwrap();
        assert_eq!(HostEngine::recall(store.path()), Some(("ssh://build".into(), None)));
        engine("unix:///a.sock").remember(store.path(), false).unwrap();
        assert_eq!(HostEngine::recall(store.path()), None);
    }
}

//! Connects to an engine, as `docker --host` and `docker --context` do.

use std::time::Duration;

use skep_context::scaled;
use skep_engine::{Endpoint, EndpointError, Engine, EngineError};
use tokio_util::sync::CancellationToken;

/// Time limit for the first response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why [`connect`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    #[error(transparent)]
    Address(#[from] EndpointError),
    /// The address needs a feature of this crate.
    #[error("the address needs the feature `{feature}` of the crate skep")]
    Feature { feature: &'static str },
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// Probably an engine with TLS at a TCP address, without certificates for it.
    #[error(transparent)]
    WithoutCertificates(EngineError),
    /// `ssh` must log in without a prompt.
    #[cfg(feature = "ssh")]
    #[error("cannot log in to {host}")]
    Ssh { host: String, source: skep_guest::GuestError },
}

/// Connects to an engine: `unix:///run/docker.sock`, `tcp://build:2376`, `ssh://me@build`, or the name of a docker
/// context. An empty text is the engine of this host. Other addresses than `unix://` need the features `tcp` and `ssh`.
///
/// TLS certificates and contexts are those of the docker CLI. An SSH connection uses the user's own configuration and
/// keys, and stays open as long as the engine.
///
/// # Errors
/// [`ConnectError`].
pub async fn connect(address: &str) -> Result<Engine, ConnectError> {
    let cancel = CancellationToken::new();
    #[cfg(feature = "tcp")]
    let context = crate::docker_config()
        .and_then(|directory| skep_engine::docker_context::endpoint(&directory, address));
    #[cfg(feature = "tcp")]
    let (address, certificates) = match &context {
        Some(context) => (context.host.as_str(), context.certificates.clone()),
        None => (address, crate::docker_certificates()),
    };
    match &Endpoint::resolve(Some(address))? {
        #[cfg(feature = "tcp")]
        Endpoint::Tcp(place) => over_tcp(place, certificates.as_deref(), &cancel).await,
        #[cfg(feature = "ssh")]
        Endpoint::Ssh(destination) => over_ssh(destination, &cancel).await,
        #[cfg(not(feature = "tcp"))]
        Endpoint::Tcp(_) => Err(ConnectError::Feature { feature: "tcp" }),
        #[cfg(not(feature = "ssh"))]
        Endpoint::Ssh(_) => Err(ConnectError::Feature { feature: "ssh" }),
        other => {
            Ok(Engine::connect(other.local_socket()?, scaled(CONNECT_TIMEOUT), &cancel).await?)
        }
    }
}

#[cfg(feature = "tcp")]
async fn over_tcp(
    place: &str,
    certificates: Option<&std::path::Path>,
    cancel: &CancellationToken,
) -> Result<Engine, ConnectError> {
    let endpoint = skep_engine::tcp::TcpEndpoint::of_docker(place, certificates)?;
    Engine::connect_tcp(endpoint, scaled(CONNECT_TIMEOUT), cancel).await.map_err(
        |error| match error {
            EngineError::Broken { .. } | EngineError::NotAnEngine { .. }
                if certificates.is_none() =>
            {
                ConnectError::WithoutCertificates(error)
            }
            error => error.into(),
        },
    )
}

/// `user@host:port`, optionally with the path of the engine's socket on that host.
#[cfg(feature = "ssh")]
async fn over_ssh(destination: &str, cancel: &CancellationToken) -> Result<Engine, ConnectError> {
    let (host, socket) = match destination.find('/') {
        Some(at) => destination.split_at(at),
        None => (destination, skep_engine::endpoint::DEFAULT_SOCKET),
    };
    let forward = skep_guest::Forward::open_engine(host, socket.as_ref(), cancel).await;
    let forward = forward.map_err(|source| ConnectError::Ssh { host: host.to_owned(), source })?;
    let engine = Engine::connect(forward.socket(), scaled(CONNECT_TIMEOUT), cancel).await?;
    Ok(engine.keeping(forward))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_that_cannot_be_used_is_refused() {
        let error = connect("ftp://build").await.unwrap_err();
        assert!(matches!(error, ConnectError::Address(EndpointError::UnknownScheme { .. })));
        let error = connect("unix:///nowhere.sock").await.unwrap_err();
        assert!(matches!(error, ConnectError::Engine(EngineError::NoSocket { .. })), "{error}");
    }
}

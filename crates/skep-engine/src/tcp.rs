//! An engine at a TCP address, with TLS or without.
//!
//! Machines are queried through a unix socket, without a handshake per connection. TCP is used for the engine's
//! version in long machine lists, where an SSH session would be slower, and for engines that the user names by
//! address.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::{Request, body::Bytes, client::conn::http1, header::HOST};
use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig, RootCertStore,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;

use crate::{EndpointError, connection::Stream, error::EngineError};

const REQUEST: &str = "GET /version";

/// Maximum response size in bytes. Engines send about 1,000.
const MAX_ANSWER: usize = 256 * 1024;

/// The protocol of an engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Security {
    /// Mutual TLS with certificates of the store's CA.
    Tls,
    /// Nothing but HTTP.
    Plain,
    /// TLS, or plain HTTP as a fallback. The requests here are not secret.
    Either,
}

/// A client's PEM files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientFiles {
    /// The certificate of the CA that issued the engine's certificate.
    pub authority: PathBuf,
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// An engine's TCP address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TcpEndpoint {
    /// A host name, or an IP address without brackets.
    pub host: String,
    pub port: u16,
    /// Trusted CAs and the client certificate.
    pub certificates: ClientFiles,
    pub security: Security,
}

impl ClientFiles {
    /// With the docker CLI's file names.
    pub fn of_docker(directory: &Path) -> Self {
        let file = |name| directory.join(name);
        Self { authority: file("ca.pem"), certificate: file("cert.pem"), key: file("key.pem") }
    }
}

impl TcpEndpoint {
    /// Parses `HOST[:PORT]`. With a directory of docker's certificates it uses TLS, and docker's
    /// default port for TLS.
    ///
    /// # Errors
    /// [`EndpointError::Incomplete`] for an invalid address.
    pub fn of_docker(address: &str, certificates: Option<&Path>) -> Result<Self, EndpointError> {
        let authority = address.parse::<hyper::http::uri::Authority>().map_err(|_| {
            EndpointError::Incomplete { text: format!("tcp://{address}"), needed: "HOST:PORT" }
        })?;
        let (port, security) = match certificates {
            Some(_) => (2376, Security::Tls),
            None => (2375, Security::Plain),
        };
        Ok(Self {
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(port),
            certificates: ClientFiles::of_docker(certificates.unwrap_or(Path::new(""))),
            security,
        })
    }

    /// As errors name it; their field is a path, for every other engine is at one.
    pub(crate) fn name(&self) -> PathBuf {
        match self.host.contains(':') {
            true => format!("tcp://[{}]:{}", self.host, self.port).into(),
            false => format!("tcp://{}:{}", self.host, self.port).into(),
        }
    }

    fn broken(&self, source: io::Error) -> EngineError {
        match source.kind() {
            io::ErrorKind::ConnectionRefused => EngineError::Refused { socket: self.name() },
            _ => EngineError::Broken { socket: self.name(), request: REQUEST.into(), source },
        }
    }

    /// Reads the certificates, if they are required.
    pub(crate) fn check(&self) -> Result<(), EngineError> {
        if self.security != Security::Tls {
            return Ok(());
        }
        let certificates = |source| EngineError::Certificates { socket: self.name(), source };
        self.config().map(drop).map_err(certificates)
    }

    /// A connection on which HTTP can be spoken.
    pub(crate) async fn open(&self) -> io::Result<Stream> {
        let connect = || TcpStream::connect((self.host.as_str(), self.port));
        let stream = connect().await?;
        let config = match self.security {
            Security::Plain => None,
            Security::Tls => Some(self.config()?),
            // A store that has no certificates yet has given none to this engine.
            Security::Either => self.config().ok(),
        };
        let Some(config) = config else { return Ok(Stream::new(stream)) };
        let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
        match TlsConnector::from(Arc::new(config)).connect(name, stream).await {
            Ok(stream) => Ok(Stream::new(stream)),
            Err(error) if self.security == Security::Either && speaks_no_tls(&error) => {
                Ok(Stream::new(connect().await?))
            }
            Err(error) => Err(error),
        }
    }

    /// Trusted CAs and the client certificate.
    fn config(&self) -> io::Result<ClientConfig> {
        let ClientFiles { authority, certificate, key } = &self.certificates;
        let other = |error: &dyn std::fmt::Display, file: &Path| {
            io::Error::other(format!("{}: {error}", file.display()))
        };
        let mut roots = RootCertStore::empty();
        for root in read_certificates(authority)? {
            roots.add(root).map_err(|error| other(&error, authority))?;
        }
        let own = read_certificates(certificate)?;
        let bytes = read_file(key)?;
        let key = PrivateKeyDer::from_pem_slice(&bytes).map_err(|error| other(&error, key))?;
        #[expect(deprecated, reason = "ring compiles in seconds, and without cmake")]
        let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        let builder = builder.with_root_certificates(roots);
        builder.with_client_auth_cert(own, key).map_err(|error| other(&error, certificate))
    }
}

/// A missing file must not look like a missing engine: the error names the file.
fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = skep_read::bytes(path, skep_read::limit::CERTIFICATES);
    let bytes = bytes.map(skep_read::plain);
    bytes.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

fn read_certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let bytes = read_file(path)?;
    let certificates = CertificateDer::pem_slice_iter(&bytes).collect::<Result<_, _>>();
    certificates.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

/// The version of the engine at `endpoint`, such as `24.0.7`; empty if unknown.
///
/// # Errors
/// [`EngineError::Refused`], [`EngineError::Broken`] (also for a certificate that another CA
/// signed), [`EngineError::NotAnEngine`], [`EngineError::Deadline`], [`EngineError::Cancelled`].
pub async fn release(
    endpoint: &TcpEndpoint,
    deadline: Duration,
    cancel: &CancellationToken,
) -> Result<String, EngineError> {
    let late = || EngineError::Deadline {
        socket: endpoint.name(),
        request: REQUEST.into(),
        deadline,
        reason: "it sent no response".into(),
    };
    tokio::select! {
        biased;
        () = cancel.cancelled() => Err(EngineError::Cancelled { request: REQUEST.into() }),
        asked = tokio::time::timeout(deadline, fetch_release(endpoint)) => asked.unwrap_or_else(|_| Err(late())),
    }
}

async fn fetch_release(endpoint: &TcpEndpoint) -> Result<String, EngineError> {
    let stream = endpoint.open().await.map_err(|error| endpoint.broken(error))?;
    request_release(endpoint, stream).await
}

/// Whether a handshake failed because the server does not speak TLS.
fn speaks_no_tls(error: &io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    matches!(inner, Some(rustls::Error::InvalidMessage(_)))
        || matches!(
            error.kind(),
            io::ErrorKind::UnexpectedEof
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::BrokenPipe
        )
}

async fn request_release(endpoint: &TcpEndpoint, stream: Stream) -> Result<String, EngineError> {
    let broken = |error: hyper::Error| endpoint.broken(io::Error::other(error));
    let not_an_engine = |found: String| EngineError::NotAnEngine { socket: endpoint.name(), found };
    let (mut sender, connection) =
        http1::handshake::<_, Empty<Bytes>>(TokioIo::new(stream)).await.map_err(broken)?;
    let request = Request::get("/version").header(HOST, "engine").body(Empty::new());
    let request = request.map_err(|error| endpoint.broken(io::Error::other(error)))?;
    let answered = async {
        let response =
            sender.send_request(request).await.map_err(|error| match error.is_parse() {
                true => not_an_engine("its response is not HTTP".into()),
                false => broken(error),
            })?;
        let status = response.status();
        if !status.is_success() {
            return Err(not_an_engine(format!("it responded with {status}")));
        }
        let body = Limited::new(response.into_body(), MAX_ANSWER).collect().await;
        let body = body.map_err(|error| endpoint.broken(io::Error::other(error)))?;
        Ok(body.to_bytes())
    };
    // The connection runs while waiting for its response, and ends with it.
    let body = tokio::select! {
        answered = answered => answered?,
        Err(error) = connection => return Err(broken(error)),
    };
    #[derive(serde::Deserialize)]
    struct Version {
        #[serde(rename = "Version", default)]
        version: String,
    }
    let version: Version = serde_json::from_slice(&body)
        .map_err(|_| not_an_engine("its response is not an engine version".into()))?;
    Ok(version.version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Engine;

    #[test]
    fn the_port_is_dockers_unless_there_is_one() {
        let read = |address: &str, certificates: Option<&str>| {
            let endpoint = TcpEndpoint::of_docker(address, certificates.map(Path::new)).unwrap();
            (endpoint.name().display().to_string(), endpoint.security)
        };
        assert_eq!(read("build", None), ("tcp://build:2375".into(), Security::Plain));
        assert_eq!(read("build", Some("/certs")), ("tcp://build:2376".into(), Security::Tls));
        assert_eq!(read("[::1]:7", None), ("tcp://[::1]:7".into(), Security::Plain));
        assert!(TcpEndpoint::of_docker("a b", None).is_err());
    }

    #[tokio::test]
    async fn missing_certificates_are_a_permanent_error() {
        let directory = tempfile::tempdir().unwrap();
        let endpoint = TcpEndpoint::of_docker("127.0.0.1:1", Some(directory.path())).unwrap();
        let cancel = CancellationToken::new();
        let connected = Engine::connect_tcp(endpoint, Duration::from_secs(5), &cancel).await;
        let error = connected.err().unwrap();
        assert!(!error.may_pass());
        let file = std::error::Error::source(&error).unwrap().to_string();
        assert!(file.contains("ca.pem"), "{file}");
    }
}

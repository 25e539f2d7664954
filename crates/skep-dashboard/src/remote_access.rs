//! Access from other hosts: a TLS certificate and a password.

use std::{fmt, future::pending, io, net::SocketAddr, sync::Arc, time::Duration};

use axum::serve::Listener;
use rustls::{
    ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use secrecy::{ExposeSecret as _, SecretString};
use serde::{Deserialize, Serialize};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::guard::Secret;

/// Time limit for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Certificate and password of a dashboard for other hosts. Its JSON contains the private key and
/// must be kept secret; it contains only a digest of the password.
#[derive(Clone, Serialize, Deserialize)]
pub struct RemoteAccess {
    /// The server certificate, PEM.
    certificate: String,
    /// The certificate's private key, PEM.
    key: String,
    /// The password's SHA-256, in hexadecimal digits. A fast hash is enough: the password is
    /// random, with 192 bits.
    password: String,
}

impl fmt::Debug for RemoteAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteAccess").finish_non_exhaustive()
    }
}

impl RemoteAccess {
    /// Generates a password. Returns it separately, because the value only contains its digest.
    ///
    /// # Errors
    /// If the system provides no random bytes.
    pub fn new(certificate: String, key: &SecretString) -> io::Result<(Self, SecretString)> {
        let password = Secret::new()?;
        let (key, digest) = (key.expose_secret().to_owned(), password.digest());
        Ok((Self { certificate, key, password: digest }, password.into_text()))
    }

    /// The JSON that [`RemoteAccess::from_json`] reads.
    ///
    /// # Errors
    /// Never in practice: every value is valid JSON.
    pub fn to_json(&self) -> io::Result<SecretString> {
        Ok(serde_json::to_string(self)?.into())
    }

    /// Reads the output of [`RemoteAccess::to_json`].
    ///
    /// # Errors
    /// If the text has another format. The error contains no part of it.
    pub fn from_json(text: &str) -> io::Result<Self> {
        serde_json::from_str(text).map_err(|error| {
            let text = format!("invalid at line {}, column {}", error.line(), error.column());
            io::Error::new(io::ErrorKind::InvalidData, text)
        })
    }

    /// The password's digest.
    pub(crate) fn password(&self) -> &str {
        &self.password
    }

    /// Wraps a listener in TLS.
    ///
    /// # Errors
    /// If the certificate or its key is invalid.
    pub(crate) fn encrypt(&self, listener: TcpListener) -> io::Result<TlsListener> {
        let invalid = |_| io::Error::new(io::ErrorKind::InvalidData, "invalid certificate or key");
        let chain = CertificateDer::pem_slice_iter(self.certificate.as_bytes());
        let chain = chain.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).map_err(invalid)?;
        #[expect(deprecated, reason = "ring compiles in seconds, and without cmake")]
        let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()));
        let config = config.with_safe_default_protocol_versions().map_err(io::Error::other)?;
        let config = config.with_no_client_auth().with_single_cert(chain, key);
        TlsListener::new(listener, config.map_err(io::Error::other)?)
    }
}

/// A TLS listener. Handshakes run concurrently, so a slow client delays no other.
pub(crate) struct TlsListener {
    ready: mpsc::Receiver<(TlsStream<TcpStream>, SocketAddr)>,
    address: SocketAddr,
}

impl TlsListener {
    fn new(mut listener: TcpListener, config: ServerConfig) -> io::Result<Self> {
        let (acceptor, address) = (TlsAcceptor::from(Arc::new(config)), listener.local_addr()?);
        let (send, ready) = mpsc::channel(1);
        tokio::spawn(async move {
            loop {
                let (stream, from) = tokio::select! {
                    () = send.closed() => return,
                    accepted = Listener::accept(&mut listener) => accepted,
                };
                let (handshake, send) = (acceptor.accept(stream), send.clone());
                tokio::spawn(async move {
                    if let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, handshake).await {
                        // The receiver is gone after shutdown.
                        let _ = send.send((stream, from)).await;
                    }
                });
            }
        });
        Ok(Self { ready, address })
    }
}

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.ready.recv().await {
            Some(connection) => connection,
            None => pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        Ok(self.address)
    }
}

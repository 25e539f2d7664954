//! The client's side of HTTPS.

use std::{io, sync::Arc};

use rustls::{
    ClientConfig, RootCertStore,
    client::Resumption,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

#[derive(Debug, Clone)]
pub(super) struct Tls {
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
}

impl Tls {
    /// Returns `None` for an invalid name.
    pub(super) fn new(host: &str, roots: &[u8]) -> Option<Self> {
        let name = ServerName::try_from(host.to_owned()).ok()?;
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        store.add_parsable_certificates(CertificateDer::pem_slice_iter(roots).flatten());
        #[expect(deprecated, reason = "ring compiles in seconds, and without cmake")]
        let provider = rustls::crypto::ring::default_provider();
        let builder = ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions();
        let mut config = builder.ok()?.with_root_certificates(store).with_no_client_auth();
        // Each request stands for a new client.
        config.resumption = Resumption::disabled();
        Some(Self { config: config.into(), name })
    }

    pub(super) async fn connect(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        TlsConnector::from(self.config.clone()).connect(self.name.clone(), stream).await
    }
}

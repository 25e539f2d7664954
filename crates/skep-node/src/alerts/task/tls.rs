//! TLS without C code, with the cryptography of Graviola.

use std::{path::Path, sync::Arc};

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
        WantsVerifier,
        client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject as _},
    },
};

use crate::alerts::{NODE_SETTINGS, finding::Served};

/// The CAs of a node below its `/etc`: on Debian, Ubuntu and Alpine, and on Fedora and RHEL.
const BUNDLES: [&str; 2] =
    ["ssl/certs/ca-certificates.crt", "pki/ca-trust/extracted/pem/tls-ca-bundle.pem"];

const MAX_BUNDLE: u64 = 4 << 20;

/// Graviola panics without these instructions. Source: its README, "Limitations".
pub(super) fn check_processor() -> Result<()> {
    #[cfg(target_arch = "x86_64")]
    let is_supported = {
        use std::arch::is_x86_feature_detected as has;
        has!("aes")
            && has!("pclmulqdq")
            && has!("bmi1")
            && has!("bmi2")
            && has!("adx")
            && has!("avx2")
    };
    #[cfg(target_arch = "aarch64")]
    let is_supported = {
        use std::arch::is_aarch64_feature_detected as has;
        has!("aes") && has!("pmull") && has!("sha2")
    };
    ensure!(
        is_supported,
        "the node's processor lacks instructions for TLS; on a virtual server, choose the processor type `host`"
    );
    Ok(())
}

/// Connects to a server whose certificate is from a CA that the node trusts.
pub(super) async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
    connection: S,
    host: &str,
) -> Result<TlsStream<S>> {
    let mut bundles = BUNDLES
        .iter()
        .flat_map(|path| skep_read::bytes(Path::new(NODE_SETTINGS).join(path), MAX_BUNDLE));
    let bundle = bundles
        .next()
        .context("the node has no CA certificates; install the package ca-certificates")?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&bundle).flatten());
    let config = begin_config()?.with_root_certificates(roots).with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config))
        .connect(host.to_owned().try_into()?, connection)
        .await?)
}

/// Returns the certificate that a server presents for a name, valid or not; `None` if the server has none.
pub(super) async fn read_certificate(
    connection: impl AsyncRead + AsyncWrite + Unpin,
    host: &str,
) -> Result<Option<Served>> {
    let config = begin_config()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyCertificate))
        .with_no_client_auth();
    let connected =
        TlsConnector::from(Arc::new(config)).connect(host.to_owned().try_into()?, connection).await;
    let stream = match connected {
        Err(error)
            if matches!(
                error.get_ref().and_then(|inner| inner.downcast_ref()),
                Some(Error::AlertReceived(_))
            ) =>
        {
            return Ok(None);
        }
        connected => connected?,
    };
    let leaf = stream
        .get_ref()
        .1
        .peer_certificates()
        .and_then(<[_]>::first)
        .context("it has sent no certificate")?;
    let (_, parsed) = x509_parser::parse_x509_certificate(leaf)?;
    let mut issuers = parsed.issuer().iter_common_name().flat_map(|name| name.as_str());
    Ok(Some(Served {
        until: Timestamp::from_second(parsed.validity().not_after.timestamp())?,
        is_local: issuers.any(|name| name.starts_with("Caddy Local Authority")),
    }))
}

fn begin_config() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>> {
    check_processor()?;
    Ok(ClientConfig::builder_with_provider(rustls_graviola::default_provider().into())
        .with_safe_default_protocol_versions()?)
}

/// Accepts each certificate. Its connections carry no data.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        rustls_graviola::default_provider().signature_verification_algorithms.supported_schemes()
    }
}

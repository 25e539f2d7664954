//! Reads certificates, and checks whether they need a renewal.

use std::{
    net::IpAddr,
    time::{Duration, SystemTime},
};

use rcgen::{KeyPair, PublicKeyData};
use x509_parser::{
    error::X509Error,
    nom,
    prelude::{ASN1Time, FromDer, GeneralName, X509Certificate, parse_x509_pem},
};

/// Certificates are renewed if they expire within this time.
pub const RENEWAL_WINDOW: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Why a text cannot be read as a certificate or a key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Unreadable {
    #[error("it is not a PEM text")]
    NoPem,
    #[error("it holds a {0}, not a certificate")]
    Label(String),
    #[error("it is not an X.509 certificate ({0})")]
    NoCertificate(#[source] nom::Err<X509Error>),
    #[error(transparent)]
    Extension(X509Error),
    #[error("it is not a CA certificate")]
    NoAuthority,
    #[error(transparent)]
    Issuer(rcgen::Error),
    #[error("it is not a PKCS #8 private key in PEM")]
    NoKey,
}

/// The parts of a certificate that skep uses.
pub(crate) struct CertificateFacts {
    pub(crate) der: Vec<u8>,
    pub(crate) is_authority: bool,
    /// The subject's public key, in the format of its algorithm.
    pub(crate) public_key: Vec<u8>,
    pub(crate) not_before: SystemTime,
    pub(crate) not_after: SystemTime,
    host_names: Vec<String>,
    addresses: Vec<IpAddr>,
}

impl CertificateFacts {
    /// Parses the first certificate of a PEM text.
    pub(crate) fn read(pem: &str) -> Result<Self, Unreadable> {
        let (_, block) = parse_x509_pem(pem.as_bytes()).map_err(|_| Unreadable::NoPem)?;
        if block.label != "CERTIFICATE" {
            return Err(Unreadable::Label(block.label.to_lowercase()));
        }
        let x509 = parse_der(&block.contents)?;
        let mut host_names = Vec::new();
        let mut addresses = Vec::new();
        let alternative = x509.subject_alternative_name().map_err(Unreadable::Extension)?;
        for name in alternative.iter().flat_map(|extension| &extension.value.general_names) {
            match name {
                GeneralName::DNSName(name) => host_names.push(name.to_ascii_lowercase()),
                GeneralName::IPAddress(bytes) => addresses.extend(parse_address(bytes)),
                _ => {}
            }
        }
        Ok(Self {
            is_authority: x509.is_ca(),
            public_key: x509.public_key().subject_public_key.data.to_vec(),
            not_before: to_system_time(x509.validity().not_before),
            not_after: to_system_time(x509.validity().not_after),
            host_names,
            addresses,
            der: block.contents,
        })
    }

    /// Whether `authority`'s key signed this certificate.
    pub(crate) fn is_signed_by(&self, authority: &CertificateFacts) -> bool {
        let (Ok(leaf), Ok(issuer)) = (parse_der(&self.der), parse_der(&authority.der)) else {
            return false;
        };
        leaf.issuer() == issuer.subject()
            && leaf.verify_signature(Some(issuer.public_key())).is_ok()
    }

    /// Whether it is invalid at `now`, or expires soon.
    pub(crate) fn is_due(&self, now: SystemTime) -> bool {
        now < self.not_before || now + RENEWAL_WINDOW > self.not_after
    }

    fn covers(&self, name: &str) -> bool {
        match name.parse::<IpAddr>() {
            Ok(address) => self.addresses.contains(&address),
            Err(_) => self.host_names.contains(&name.to_ascii_lowercase()),
        }
    }
}

/// Whether the certificate should be replaced: it expires within [`RENEWAL_WINDOW`], is not valid
/// yet, is unreadable, or does not contain each of `names` (host names and IP addresses; none for a
/// client).
pub fn needs_renewal<N: AsRef<str>>(certificate_pem: &str, names: &[N], now: SystemTime) -> bool {
    match CertificateFacts::read(certificate_pem) {
        Ok(read) => read.is_due(now) || !names.iter().all(|name| read.covers(name.as_ref())),
        Err(_) => true,
    }
}

/// The host names and IP addresses in a certificate; empty for invalid ones.
pub fn server_names(certificate_pem: &str) -> Vec<String> {
    let Ok(read) = CertificateFacts::read(certificate_pem) else { return Vec::new() };
    let addresses = read.addresses.iter().map(ToString::to_string);
    read.host_names.into_iter().chain(addresses).collect()
}

/// The end of the first certificate's validity; `None` for invalid ones.
pub fn valid_until(certificate_pem: &str) -> Option<SystemTime> {
    Some(CertificateFacts::read(certificate_pem).ok()?.not_after)
}

/// The first organization and common name of a certificate's subject. In node certificates, these
/// are the IDs of the swarm and the node.
pub fn organization_and_common_name(certificate_pem: &str) -> Option<(String, String)> {
    let (_, block) = parse_x509_pem(certificate_pem.as_bytes()).ok()?;
    let x509 = parse_der(&block.contents).ok()?;
    let organization = x509.subject().iter_organization().next()?.as_str().ok()?.to_owned();
    let name = x509.subject().iter_common_name().next()?.as_str().ok()?.to_owned();
    Some((organization, name))
}

/// The public key of a key pair, in the format of [`CertificateFacts::public_key`].
pub(crate) fn public_key(key: &KeyPair) -> Vec<u8> {
    key.der_bytes().to_vec()
}

/// Identifies a key by the first 16 hexadecimal digits of its SHA-256.
pub(crate) fn key_fingerprint(key: &KeyPair) -> String {
    let digest = rcgen::CertificateParams::default().key_identifier(key);
    digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

fn parse_der(der: &[u8]) -> Result<X509Certificate<'_>, Unreadable> {
    let parsed = X509Certificate::from_der(der);
    parsed.map(|(_, certificate)| certificate).map_err(Unreadable::NoCertificate)
}

fn to_system_time(time: ASN1Time) -> SystemTime {
    let seconds = u64::try_from(time.timestamp()).unwrap_or_default();
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
}

fn parse_address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

/// Earlier name of [`RENEWAL_WINDOW`].
#[doc(hidden)]
#[deprecated(note = "use `RENEWAL_WINDOW`")]
pub const RENEWED_BEFORE: Duration = RENEWAL_WINDOW;

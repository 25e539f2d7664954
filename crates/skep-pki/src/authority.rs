//! Creates a certificate authority, and issues certificates.

use std::{
    fmt,
    net::IpAddr,
    time::{Duration, SystemTime},
};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType, SerialNumber,
};
use secrecy::{ExposeSecret, SecretString};

use crate::{
    PkiError,
    inspect::{CertificateFacts, Unreadable, public_key},
};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Certificates are valid from this long before their creation: the clock of a virtual machine is
/// hours off if its hardware clock uses local time, or after a snapshot was restored.
pub const BACKDATING_MARGIN: Duration = DAY;

/// Validity of an authority.
pub const AUTHORITY_LIFETIME: Duration = Duration::from_secs(10 * 365 * DAY.as_secs());

/// Validity of issued certificates, which end with their authority at the latest.
pub const LEAF_LIFETIME: Duration = Duration::from_secs(3 * 365 * DAY.as_secs());

/// A certificate with its private key.
#[derive(Debug, Clone)]
pub struct Issued {
    pub certificate_pem: String,
    /// The private key, PKCS #8 PEM.
    pub key_pem: SecretString,
    pub not_after: SystemTime,
}

/// A certificate authority with its private key.
pub struct Authority {
    certificate_pem: String,
    key_pem: SecretString,
    issuer: Issuer<'static, KeyPair>,
    not_after: SystemTime,
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").field("not_after", &self.not_after).finish_non_exhaustive()
    }
}

impl Authority {
    /// Creates an authority with the common name `name`, of up to 64 characters.
    ///
    /// # Errors
    /// [`PkiError::BadName`] for a name that is empty or too long, [`PkiError::Make`].
    pub fn generate(name: &str, now: SystemTime) -> Result<Self, PkiError> {
        Self::certify(name, generate_key()?, now)
    }

    /// Creates a certificate for an existing key. Certificates of the same name and key are
    /// interchangeable for clients that trust one of them.
    pub(crate) fn certify(name: &str, key: KeyPair, now: SystemTime) -> Result<Self, PkiError> {
        if name.is_empty() || name.chars().count() > 64 {
            return Err(PkiError::BadName { name: name.into() });
        }
        let mut params = certificate_params(name, now, now + AUTHORITY_LIFETIME)?;
        // Forbid subordinate authorities.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate_pem =
            params.self_signed(&key).map_err(PkiError::make("CA certificate"))?.pem();
        let key_pem = SecretString::from(key.serialize_pem());
        Ok(Self {
            certificate_pem,
            key_pem,
            issuer: Issuer::new(params, key),
            not_after: now + AUTHORITY_LIFETIME,
        })
    }

    /// Loads an authority from its certificate and key, both PEM.
    ///
    /// # Errors
    /// [`PkiError::Unreadable`] if either is invalid, or if the certificate is not an authority's;
    /// [`PkiError::KeyMismatch`].
    pub fn from_pem(certificate: &str, key: &SecretString) -> Result<Self, PkiError> {
        let what = "CA certificate";
        let unreadable = |reason| PkiError::Unreadable { what, reason };
        let read = CertificateFacts::read(certificate).map_err(unreadable)?;
        if !read.is_authority {
            return Err(unreadable(Unreadable::NoAuthority));
        }
        let key_pair = parse_key(key)?;
        if read.public_key != public_key(&key_pair) {
            return Err(PkiError::KeyMismatch);
        }
        let issuer = Issuer::from_ca_cert_der(&read.der.into(), key_pair)
            .map_err(|error| unreadable(Unreadable::Issuer(error)))?;
        Ok(Self {
            certificate_pem: certificate.to_owned(),
            key_pem: key.clone(),
            issuer,
            not_after: read.not_after,
        })
    }

    /// The authority's certificate, PEM, which the other side must trust.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// The authority's private key, PKCS #8 PEM.
    pub fn key_pem(&self) -> &SecretString {
        &self.key_pem
    }

    /// When the authority and all issued certificates expire.
    pub fn not_after(&self) -> SystemTime {
        self.not_after
    }

    /// Issues a server certificate for `names`, each a host name or an IP address.
    ///
    /// # Errors
    /// [`PkiError::BadName`], also if `names` is empty; [`PkiError::Make`].
    pub fn issue_server<N: AsRef<str>>(
        &self,
        names: &[N],
        now: SystemTime,
    ) -> Result<Issued, PkiError> {
        if names.is_empty() {
            return Err(PkiError::BadName { name: String::new() });
        }
        let names = names.iter().map(|name| parse_san(name.as_ref())).collect::<Result<_, _>>()?;
        self.issue("skep engine", names, ExtendedKeyUsagePurpose::ServerAuth, now)
    }

    /// Issues a client certificate.
    ///
    /// # Errors
    /// [`PkiError::Make`].
    pub fn issue_client(&self, now: SystemTime) -> Result<Issued, PkiError> {
        self.issue("skep client", Vec::new(), ExtendedKeyUsagePurpose::ClientAuth, now)
    }

    fn issue(
        &self,
        name: &str,
        alternative_names: Vec<SanType>,
        usage: ExtendedKeyUsagePurpose,
        now: SystemTime,
    ) -> Result<Issued, PkiError> {
        let not_after = (now + LEAF_LIFETIME).min(self.not_after);
        let mut params = certificate_params(name, now, not_after)?;
        params.subject_alt_names = alternative_names;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![usage];
        params.use_authority_key_identifier_extension = true;
        let key = generate_key()?;
        let certificate =
            params.signed_by(&key, &self.issuer).map_err(PkiError::make("certificate"))?;
        Ok(Issued {
            certificate_pem: certificate.pem(),
            key_pem: SecretString::from(key.serialize_pem()),
            not_after,
        })
    }
}

pub(crate) fn generate_key() -> Result<KeyPair, PkiError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(PkiError::make("private key"))
}

/// Parses a private key. Errors contain no part of it.
pub(crate) fn parse_key(key: &SecretString) -> Result<KeyPair, PkiError> {
    KeyPair::from_pem(key.expose_secret())
        .map_err(|_| PkiError::Unreadable { what: "CA key", reason: Unreadable::NoKey })
}

fn certificate_params(
    name: &str,
    now: SystemTime,
    not_after: SystemTime,
) -> Result<CertificateParams, PkiError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "skep");
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = (now - BACKDATING_MARGIN).into();
    params.not_after = not_after.into();
    params.serial_number = Some(serial_number()?);
    Ok(params)
}

/// 127 random bits, positive and never zero (RFC 5280, 4.1.2.2, allows at most 20 octets; the
/// CA/Browser Forum requires at least 64 random bits).
fn serial_number() -> Result<SerialNumber, PkiError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(PkiError::make("serial number of a certificate"))?;
    bytes[0] = bytes[0] & 0x7f | 0x40;
    Ok(SerialNumber::from_slice(&bytes))
}

fn parse_san(name: &str) -> Result<SanType, PkiError> {
    if let Ok(address) = name.parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }
    let bad = || PkiError::BadName { name: name.into() };
    if !is_dns_name(name) {
        return Err(bad());
    }
    name.to_owned().try_into().map(SanType::DnsName).map_err(|_| bad())
}

/// Whether a certificate can be issued for `name`: an IP address, a host name, or a wildcard such
/// as `*.example.org`.
pub fn is_server_name(name: &str) -> bool {
    name.parse::<IpAddr>().is_ok() || is_dns_name(name)
}

/// A host name, or a wildcard with at least two labels after the asterisk (RFC 6125, 6.4.3).
fn is_dns_name(name: &str) -> bool {
    match name.strip_prefix("*.") {
        Some(above) => above.contains('.') && is_host_name(above),
        None => is_host_name(name),
    }
}

/// Whether `name` is a host name (RFC 1123): labels of letters, digits and inner hyphens.
fn is_host_name(name: &str) -> bool {
    let label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    name.len() <= 253 && name.split('.').all(label)
}

/// Earlier name of [`BACKDATING_MARGIN`].
#[doc(hidden)]
#[deprecated(note = "use `BACKDATING_MARGIN`")]
pub const BACKDATED: Duration = BACKDATING_MARGIN;

#[cfg(test)]
mod tests {
    use super::*;

    fn now() -> SystemTime {
        SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(1_800_000_000)
    }

    #[test]
    fn an_authority_can_be_loaded_from_its_pem() {
        let made = Authority::generate("skep test", now()).unwrap();
        let read = Authority::from_pem(made.certificate_pem(), made.key_pem()).unwrap();
        assert_eq!(read.not_after(), made.not_after());
        assert_eq!(read.certificate_pem(), made.certificate_pem());
    }

    #[test]
    fn debug_output_has_no_keys() {
        let authority = Authority::generate("skep test", now()).unwrap();
        let issued = authority.issue_client(now()).unwrap();
        for (key, text) in [
            (authority.key_pem(), format!("{authority:?}")),
            (&issued.key_pem, format!("{issued:?}")),
        ] {
            let secret = key.expose_secret().lines().nth(1).unwrap();
            assert!(!text.contains(secret) && !text.contains("PRIVATE"), "{text}");
        }
    }

    #[test]
    fn invalid_parts_are_named() {
        let one = Authority::generate("one", now()).unwrap();
        let other = Authority::generate("other", now()).unwrap();
        let error = |certificate: &str, key: &SecretString| {
            Authority::from_pem(certificate, key).unwrap_err().to_string()
        };
        assert_eq!(
            error(one.certificate_pem(), other.key_pem()),
            "the CA key does not match the CA certificate"
        );
        let client = one.issue_client(now()).unwrap();
        assert_eq!(
            error(&client.certificate_pem, &client.key_pem),
            "invalid CA certificate: it is not a CA certificate"
        );
        assert!(error("", one.key_pem()).contains("invalid CA certificate"));
        let half: SecretString =
            one.key_pem().expose_secret().chars().take(100).collect::<String>().into();
        assert!(error(one.certificate_pem(), &half).contains("CA key"));
    }

    #[test]
    fn invalid_names_are_rejected() {
        let authority = Authority::generate("skep test", now()).unwrap();
        for name in ["", "a b", "müller.example", "-a", "a-", "a..b", "a/b", &"a".repeat(64)] {
            let error = authority.issue_server(&[name], now()).unwrap_err();
            assert!(matches!(error, PkiError::BadName { .. }), "{name}: {error}");
        }
        assert!(authority.issue_server::<&str>(&[], now()).is_err());
        authority.issue_server(&["manager1", "a.example", "10.0.0.1", "fd00::1"], now()).unwrap();
        assert!(Authority::generate("", now()).is_err());
        assert!(Authority::generate(&"a".repeat(65), now()).is_err());
    }

    #[test]
    fn certificates_expire_with_their_authority() {
        let authority = Authority::generate("skep test", now()).unwrap();
        let late = authority.not_after() - DAY;
        assert_eq!(authority.issue_client(late).unwrap().not_after, authority.not_after());
        assert_eq!(authority.issue_client(now()).unwrap().not_after, now() + LEAF_LIFETIME);
    }
}

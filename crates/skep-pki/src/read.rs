//! Reads CA certificates from files, and validates them.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use skep_model::listed::with_reasons;

use crate::{CaCertificate, CertificateError, FileLocation, MAX_FILE, pem, printable};

/// Valid CA certificates for machines, without duplicates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CaCertificates {
    pub certificates: Vec<CaCertificate>,
    pub notes: Vec<Note>,
}

/// The intended use of certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Trusted for all connections. Each must be a valid CA certificate.
    System,
    /// Trusted for one registry. Each must be valid, and can be the registry's own certificate.
    Registry,
    /// Reads certificates to remove, without checking their validity.
    Naming,
}

/// A note about accepted or omitted certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    /// A duplicate certificate, which is used once.
    Twice {
        subject: String,
        /// The place of the first one.
        first: FileLocation,
        /// The place of the duplicate.
        again: FileLocation,
    },
    /// An expired or not yet valid certificate in a file with valid ones. It is omitted.
    LeftOut(CertificateError),
    /// A server's own certificate, for its registry.
    Server { subject: String, place: FileLocation },
    /// An intermediate CA. Most programs trust it only together with its root.
    Intermediate { subject: String, place: FileLocation },
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Note::Twice { subject, first, again } => {
                write!(f, "{again}: \"{subject}\" is a duplicate of the one in {first}")
            }
            Note::LeftOut(error) => write!(f, "{error}; skipped"),
            Note::Server { subject, place } => write!(
                f,
                "{place}: \"{subject}\" is not a CA: the registry is trusted only while it uses \
                 this certificate"
            ),
            Note::Intermediate { subject, place } => write!(
                f,
                "{place}: \"{subject}\" is not a root; many programs need its root certificate too"
            ),
        }
    }
}

/// Errors in files with certificates.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("cannot read {}", .path.display())]
    File {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Invalid certificates, with all errors.
    #[error(fmt = format_refusal)]
    Refused(Vec<CertificateError>),
}

fn format_refusal(errors: &[CertificateError], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    with_reasons(f, "invalid CA certificates", errors)
}

impl CaCertificates {
    /// As [`CaCertificates::read`], but reads the files. Reading stops at a size limit.
    pub fn read_files<P: AsRef<Path>>(
        paths: &[P],
        purpose: Purpose,
        now: SystemTime,
    ) -> Result<Self, ReadError> {
        let mut contents = Vec::new();
        for path in paths.iter().map(AsRef::as_ref) {
            let unread = |source| ReadError::File { path: path.to_owned(), source };
            let bytes = skep_read::bytes(path, MAX_FILE).map_err(unread)?;
            contents.push((path.display().to_string(), bytes));
        }
        let files = contents.iter().map(|(name, bytes)| (name.as_str(), bytes.as_slice()));
        Self::read(files, purpose, now).map_err(ReadError::Refused)
    }

    /// Reads certificates from files, given by name and content, for `purpose`, as of `now`.
    ///
    /// A file is DER, or PEM with one or more certificates between any other text and blocks. The
    /// format is detected from the content, not the name. A duplicate certificate is not an error:
    /// it is used once, and a [`Note`] names both places. If a file contains valid certificates,
    /// expired and not yet valid ones are omitted with a note, because bundles of roots often have
    /// some.
    ///
    /// # Errors
    /// All errors, in the order of the files. Do not use any of the certificates then. A file with
    /// a private key, or larger than [`MAX_FILE`], is not parsed further.
    pub fn read<'a>(
        files: impl IntoIterator<Item = (&'a str, &'a [u8])>,
        purpose: Purpose,
        now: SystemTime,
    ) -> Result<Self, Vec<CertificateError>> {
        let mut errors = Vec::new();
        let mut read = Self::default();
        let mut taken: Vec<(CaCertificate, FileLocation)> = Vec::new();
        for (name, content) in files {
            let content = skep_read::plain(content.to_vec());
            let pieces = match split_certificates(name, &content) {
                Ok(pieces) => pieces,
                Err(error) => {
                    errors.push(error);
                    continue;
                }
            };
            let mut any = false;
            let mut untimely = Vec::new();
            for (piece, place) in pieces {
                match validate_certificate(piece, &place, purpose, now) {
                    Ok(certificate) => {
                        any = true;
                        read.add_unique(certificate, place, &mut taken);
                    }
                    Err(
                        error @ (CertificateError::Expired { .. }
                        | CertificateError::NotYetValid { .. }),
                    ) => untimely.push(error),
                    Err(error) => errors.push(error),
                }
            }
            if any {
                read.notes.extend(untimely.into_iter().map(Note::LeftOut));
            } else {
                errors.extend(untimely);
            }
        }
        if !errors.is_empty() {
            return Err(errors);
        }
        read.certificates = taken.into_iter().map(|(certificate, _)| certificate).collect();
        Ok(read)
    }

    fn add_unique(
        &mut self,
        certificate: CaCertificate,
        place: FileLocation,
        taken: &mut Vec<(CaCertificate, FileLocation)>,
    ) {
        let subject = certificate.subject().to_owned();
        if let Some((_, first)) = taken.iter().find(|(other, _)| *other == certificate) {
            self.notes.push(Note::Twice { subject, first: first.clone(), again: place });
            return;
        }
        if certificate.not_a_ca().is_some() {
            self.notes.push(Note::Server { subject, place: place.clone() });
        } else if !certificate.is_root() {
            self.notes.push(Note::Intermediate { subject, place: place.clone() });
        }
        taken.push((certificate, place));
    }
}

/// Adds a certificate if it is valid for the purpose.
fn validate_certificate(
    piece: Result<Vec<u8>, CertificateError>,
    place: &FileLocation,
    purpose: Purpose,
    now: SystemTime,
) -> Result<CaCertificate, CertificateError> {
    let der = piece?;
    if pem::is_private_key(&der) {
        return Err(CertificateError::PrivateKey(place.clone()));
    }
    let certificate = CaCertificate::from_der(der, place.clone())?;
    if purpose == Purpose::System {
        certificate.is_a_ca(place)?;
    }
    if purpose != Purpose::Naming {
        certificate.valid_at(now, place)?;
    }
    Ok(certificate)
}

/// A certificate in DER format or its parse error, with its place.
type LocatedDer = (Result<Vec<u8>, CertificateError>, FileLocation);

fn split_certificates(name: &str, content: &[u8]) -> Result<Vec<LocatedDer>, CertificateError> {
    let place = |line| FileLocation { file: name.to_owned(), line };
    let file = name.to_owned();
    if content.len() as u64 > MAX_FILE {
        return Err(CertificateError::TooLarge { file });
    }
    if content.trim_ascii().is_empty() {
        return Err(CertificateError::Empty { file });
    }
    // Check this first, so that no other error can contain a part of the key.
    if let Some(line) = pem::private_key(content) {
        return Err(CertificateError::PrivateKey(place(Some(line))));
    }
    if pem::is_private_key(content) {
        return Err(CertificateError::PrivateKey(place(None)));
    }
    let mut blocks = pem::blocks(content);
    if blocks.is_empty() && content[0] == 0x30 {
        // Accept a final newline after a certificate. Other data indicates damage.
        let first = pem::first_element(content);
        let is_whole = content[first.len()..].trim_ascii().is_empty();
        let der = if is_whole { first } else { content };
        return Ok(vec![(Ok(der.to_owned()), place(None))]);
    }
    if blocks.iter().any(pem::Block::is_certificate) {
        // Revocation lists, parameters and similar may be among certificates, and have no effect on trust.
        blocks.retain(pem::Block::is_certificate);
    }
    if blocks.is_empty() {
        let reason = "it is neither PEM (`-----BEGIN CERTIFICATE-----`) nor DER";
        return Err(CertificateError::NotACertificate {
            place: place(None),
            reason: reason.into(),
        });
    }
    let piece = |block: pem::Block| {
        let place = place(Some(block.line));
        let content = match block.label.as_str() {
            _ if !block.is_certificate() => {
                Err(format!("it is a PEM block of \"{}\"", printable(&block.label)))
            }
            "TRUSTED CERTIFICATE" => block.content.map(|der| pem::first_element(&der).to_owned()),
            _ => block.content,
        };
        let refused = |reason| CertificateError::NotACertificate { place: place.clone(), reason };
        (content.map_err(refused), place)
    };
    Ok(blocks.into_iter().map(piece).collect())
}

//! Why a certificate is rejected.

use std::fmt;

use crate::printable;

/// Maximum file size in bytes. The roots of a whole system have about 250 kB.
pub const MAX_FILE: u64 = 1_000_000;

/// A file and, in a PEM file, a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileLocation {
    /// The file's name as given.
    pub file: String,
    /// The line at which the certificate begins, from 1.
    pub line: Option<usize>,
}

impl fmt::Display for FileLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&self.file))?;
        self.line.map_or(Ok(()), |line| write!(f, ", line {line}"))
    }
}

/// Why a certificate is rejected. Subjects and names are sanitized for display, and private keys
/// never appear.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// The file is larger than any collection of roots.
    #[error(
        "{}: it exceeds {MAX_FILE} bytes, the limit for certificates: is it the right file?",
        printable(.file)
    )]
    TooLarge { file: String },
    #[error("{}: it is empty", printable(.file))]
    Empty { file: String },
    #[error(
        "{0}: it contains a private key, which must not be copied to machines: use a file with the \
         certificate only"
    )]
    PrivateKey(FileLocation),
    #[error("{place}: invalid certificate: {reason}")]
    NotACertificate {
        place: FileLocation,
        /// What the data is instead, or the parse error.
        reason: String,
    },
    #[error(
        "{place}: \"{subject}\" is not a CA: {reason}; use the certificate of the CA that issued it"
    )]
    NotACa { place: FileLocation, subject: String, reason: &'static str },
    /// An expired certificate.
    #[error("{place}: \"{subject}\" expired on {since}")]
    Expired {
        place: FileLocation,
        subject: String,
        /// The end of its validity, in UTC.
        since: String,
    },
    /// A certificate that is not valid yet.
    #[error("{place}: \"{subject}\" is not valid before {from}; is this host's clock right?")]
    NotYetValid {
        place: FileLocation,
        subject: String,
        /// The start of its validity, in UTC.
        from: String,
    },
}

/// Earlier name of [`FileLocation`].
#[doc(hidden)]
#[deprecated(note = "use `FileLocation`")]
pub type Place = FileLocation;

//! Errors of importing images.

use std::{
    error::Error as _,
    io,
    path::{Path, PathBuf},
};

use skep_model::{Advice, Advise};
use skep_store::StoreError;

use crate::archive::ArchiveError;

/// Why an image could not be imported, listed or removed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    #[error("cannot read {}", .path.display())]
    File {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The copy cannot be written.
    #[error("cannot write {}", .path.display())]
    Write {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(
        "not enough space for the image: it needs {} MB more in {}, where {} MB are free; free \
         some space",
        to_megabytes(.needed), .directory.display(), .free / 1_000_000
    )]
    NoSpace { directory: PathBuf, needed: u64, free: u64 },
    /// The file is not an image.
    #[error(
        "{origin} is not a disc image: it has no ISO 9660 volume (`CD001` at byte 32769); check that this is the image itself and not a page about it"
    )]
    NotAnImage { origin: String },
    /// The image is truncated.
    #[error("{origin} is truncated: it has {found} of {size} bytes; download it again")]
    CutShort { origin: String, found: u64, size: u64 },
    /// The file is much longer than the image.
    #[error(
        "{origin} is longer than its image: it should have {size} bytes, but has {found} or more; \
         download the original, or truncate it"
    )]
    TooLong {
        origin: String,
        /// The minimum size found, in bytes.
        found: u64,
        size: u64,
    },
    /// The digest differs from the expected one.
    #[error("{origin} has the sha256 {found}, but {expected} was expected; nothing was kept")]
    Digest { origin: String, expected: String, found: String },
    #[error("cannot reach {url}: check the address, and the proxy if there is one")]
    Unreachable {
        url: String,
        #[source]
        source: reqwest::Error,
    },
    /// The server's certificate is invalid.
    #[error(
        "the certificate of {url} is not trusted ({reason}): if the network's proxy shows its own, add its CA to this host's certificates (`update-ca-certificates`), or import the image as a file"
    )]
    Certificate { url: String, reason: String },
    /// This host has no CA certificates.
    #[error(
        "this host has no CA certificates to check {url} with: install them with `apt-get install ca-certificates`"
    )]
    NoRoots { url: String },
    #[error("cannot download {url}: the server responded with {status}; check the address")]
    Status {
        url: String,
        /// `404 Not Found`.
        status: String,
    },
    /// The server wants credentials, or rejects them.
    #[error(
        "cannot download {url}: the server responded with 401 Unauthorized; check its login and password in ~/.netrc"
    )]
    Unauthorized { url: String },
    /// A redirect was not followed.
    #[error("cannot download {url}: the server redirects {reason}; check the address")]
    Redirect { url: String, reason: &'static str },
    /// The download was interrupted.
    #[error(
        "the download of {url} was interrupted after {}: run the command again, {}",
        format_progress(.done, .total),
        if *.resumable { "it resumes there" } else { "it starts over" }
    )]
    BrokenOff {
        url: String,
        done: u64,
        /// The total size in bytes, if known.
        total: Option<u64>,
        /// Whether the next import can resume.
        resumable: bool,
        #[source]
        source: reqwest::Error,
    },
    #[error("invalid proxy `{proxy}`")]
    Proxy {
        /// The proxy, without its password.
        proxy: String,
        #[source]
        source: reqwest::Error,
    },
    #[error("cannot prepare the download of {url}")]
    Client {
        url: String,
        #[source]
        source: reqwest::Error,
    },
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The archive of a guest system cannot be used.
    #[error(transparent)]
    Archive(ArchiveError),
    /// No imported image matches.
    #[error("imported image `{0}` not found by name or digest")]
    NotFound(String),
    #[error("`{0}` is ambiguous: use more of the digest")]
    Ambiguous(String),
    #[error("interrupted while importing the image; the next import resumes")]
    Cancelled,
}

impl Advise for ImportError {
    fn advice(&self) -> Option<Advice> {
        match self {
            Self::NotFound(_) => Some(Advice::ListImages),
            Self::Archive(error) => error.advice(),
            _ => None,
        }
    }
}

impl From<ArchiveError> for ImportError {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::Cancelled => Self::Cancelled,
            error => Self::Archive(error),
        }
    }
}

impl ImportError {
    /// Whether another import of the same bytes would fail as well.
    pub(super) fn is_permanent(&self) -> bool {
        let is_temporary = match self {
            Self::Archive(error) => matches!(
                error,
                ArchiveError::NoSpace { .. } | ArchiveError::Io { .. } | ArchiveError::Os(_)
            ),
            error => matches!(error, Self::Cancelled),
        };
        !is_temporary
    }

    pub(super) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { path, source }
    }

    /// Converts the error of writing `needed` bytes.
    pub(super) fn writing(path: &Path, needed: u64) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::NoSpace {
                directory: path.parent().map_or_else(PathBuf::new, Path::to_owned),
                needed,
                free: 0,
            },
            _ => Self::Write { path, source },
        }
    }

    pub(super) fn request(url: &str, source: reqwest::Error) -> Self {
        let source = source.without_url();
        match certificate_error(&source) {
            Some(reason) => Self::Certificate { url: url.to_owned(), reason },
            None => Self::Unreachable { url: url.to_owned(), source },
        }
    }
}

/// The problem with a certificate, if this is the cause.
fn certificate_error(error: &reqwest::Error) -> Option<String> {
    let mut next = error.source();
    while let Some(cause) = next {
        if let Some(rustls::Error::InvalidCertificate(reason)) = cause.downcast_ref() {
            return Some(certificate_text(reason));
        }
        // An I/O error does not expose its inner error as the source.
        next = match cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => cause.source(),
        };
    }
    None
}

fn certificate_text(error: &rustls::CertificateError) -> String {
    use rustls::CertificateError::{
        Expired, ExpiredContext, NotValidForName, NotValidForNameContext, UnknownIssuer,
    };
    match error {
        UnknownIssuer => "its issuer is unknown to this host".to_owned(),
        Expired | ExpiredContext { .. } => "it has expired".to_owned(),
        NotValidForName | NotValidForNameContext { .. } => {
            "it belongs to another server".to_owned()
        }
        other => other.to_string(),
    }
}

fn to_megabytes(bytes: &u64) -> u64 {
    bytes.div_ceil(1_000_000)
}

fn format_progress(done: &u64, total: &Option<u64>) -> String {
    match total {
        Some(total) => format!("{done} of {total} bytes"),
        None => format!("{done} bytes"),
    }
}

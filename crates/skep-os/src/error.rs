//! Errors of building and reading guest systems.

use std::{io, path::PathBuf};

use skep_model::{Advice, Advise, Check};
use skep_process::ProcessError;
use skep_store::StoreError;

use crate::SourceError;

/// Why a guest system could not be built, found or removed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OsError {
    /// The host's configuration contains no source of packages.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// A prerequisite is missing; nothing was changed.
    #[error("the guest system cannot be built: {}: {}", .0.what, .0.found)]
    Preflight(Check),
    /// The mirror does not respond, or does not have this release.
    #[error(
        "cannot get packages from {mirror}: {reason}; check this address in apt's configuration \
         with `apt-get update`"
    )]
    Mirror { mirror: String, reason: String },
    /// The mirror's signature is invalid.
    #[error(
        "the signature of {mirror} is invalid ({reason}): update the keyring with `apt-get install \
         {package}`"
    )]
    Signature { mirror: String, reason: String, package: &'static str },
    #[error("the archive has no package `{package}` for {release}: is it a complete mirror?")]
    NoPackage { package: String, release: String },
    #[error("Docker {version} is unavailable: {reason}")]
    NoEngine { version: skep_model::EngineVersion, reason: String },
    #[error("no space left while building the guest system: free some space in {} and in {}", .cache.display(), .scratch.display())]
    NoSpace { cache: PathBuf, scratch: PathBuf },
    /// The host denies the build a necessary permission.
    #[error(
        "the host does not permit the build ({reason}): run it as root, or allow unprivileged user namespaces"
    )]
    NotPermitted { reason: String },
    /// Virtual machines of this architecture are not supported.
    #[error("virtual machines of {release} are not supported on the architecture `{architecture}`")]
    NoKernel {
        release: String,
        /// Debian's name of the architecture.
        architecture: String,
    },
    /// This host cannot build a guest system either.
    #[error("the prebuilt guest system is unavailable")]
    Prebuilt(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("{} is damaged: {reason}", .path.display())]
    Damaged {
        path: PathBuf,
        reason: String,
        /// The beginning of its digest.
        digest: String,
    },
    /// A program for packing a guest or creating a disk failed or is missing.
    #[error(
        "a program of the package `{package}` failed: is it installed? `apt-get install {package}`"
    )]
    Program {
        package: &'static str,
        #[source]
        source: ProcessError,
    },
    #[error("the template could not be created")]
    Template(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The build failed for another reason.
    #[error("the guest system could not be built")]
    Build(#[source] ProcessError),
    #[error("cannot {action} {}", .path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// A build's directory still contains a mount, and is not removed to protect the mounted files.
    #[error("{} was kept, because something is mounted at {}: `umount {}`", .path.display(), .mount.display(), .mount.display())]
    Mounted {
        path: PathBuf,
        /// The mount point.
        mount: PathBuf,
    },
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("no guest system's digest starts with `{0}`")]
    NotFound(String),
    #[error("several guest systems' digests start with `{0}`: use more characters")]
    Ambiguous(String),
    #[error("interrupted while building the guest system; the next build starts over")]
    Cancelled,
}

impl Advise for OsError {
    fn advice(&self) -> Option<Advice> {
        match self {
            Self::Preflight(check) => check.reason().advice(),
            Self::Damaged { digest, .. } => Some(Advice::RemoveImage(digest.clone())),
            Self::Prebuilt(_) => Some(skep_model::Hint::ImportGuestSystem.into()),
            Self::NotFound(_) => Some(Advice::ListImages),
            _ => None,
        }
    }
}

impl OsError {
    /// Whether nothing was changed before this error.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Self::Source(_) | Self::Preflight(_) | Self::NoEngine { .. })
    }

    pub(crate) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }
}

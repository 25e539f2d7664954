//! A guest system as one file, to bring it to other hosts without a build.
//!
//! ```text
//! skep-guest-vm-x86_64.tar.zst     a tar in one zstd frame
//!   manifest.json                  first; see `Manifest`
//!   kernel, initramfs,             the files that it lists, in its order, as they are in the cache
//!   base.squashfs                  (of a container image: rootfs.tar; of an ISO: skep.iso)
//! ```
//!
//! The same guest system gives the same bytes: no entry has a time, an owner or a name of the host.
//!
//! **Start reading** at [`Builder::export`](crate::Builder::export); [`crate::Import::take`] reads such
//! a file.

mod error;
mod export;
mod install;
mod unpack;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(crate) use self::install::install_archive;
pub use self::{error::ArchiveError, export::Exported};
pub use crate::kind::Kind;
use crate::{Builder, Release, Source, cache::is_digest, definition::REVISION, source, vm::FILES};

/// The newest format this program knows.
pub(crate) const SCHEMA: u64 = 1;

/// The name of the first entry.
pub(crate) const MANIFEST: &str = "manifest.json";

/// The first bytes of a zstd frame (RFC 8878, 3.1.1).
pub(crate) const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

impl Kind {
    /// Its files in the cache. The last one may be large, the others are read into memory.
    pub(crate) fn files(self) -> &'static [&'static str] {
        match self {
            Self::Container => &["rootfs.tar"],
            Self::Vm => &FILES,
            Self::Iso => &[crate::iso::ISO],
        }
    }

    /// The name of a release's archive for an architecture (as `uname -m` prints it).
    pub fn file_name(self, architecture: &str) -> String {
        let kind = match self {
            Self::Container => "container",
            Self::Vm => "vm",
            Self::Iso => "iso",
        };
        format!("skep-guest-{kind}-{architecture}.tar.zst")
    }
}

impl Builder {
    pub(crate) fn digest_of(&self, kind: Kind) -> String {
        match kind {
            Kind::Container => self.digest().to_owned(),
            Kind::Vm => self.vm_digest(),
            Kind::Iso => self.iso_digest(),
        }
    }
}

/// `manifest.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The version of the format.
    pub(crate) schema: u64,
    pub(crate) kind: Kind,
    /// The digest of its definition, under which it lies in the cache.
    pub(crate) digest: String,
    /// The revision of its definition; 0 for the first archives, which have none.
    #[serde(default)]
    pub(crate) revision: u32,
    /// The release it was built from: `Debian trixie`.
    pub(crate) release: String,
    /// Its architecture, in Debian's words.
    pub(crate) architecture: String,
    /// The version of its engine's package.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) engine: Option<String>,
    /// The kernel's release, of a virtual machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kernel: Option<String>,
    pub(crate) files: Vec<File>,
    /// The installed packages with their versions.
    #[serde(default)]
    pub(crate) packages: BTreeMap<String, String>,
}

/// A file of the archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct File {
    pub(crate) name: String,
    /// Bytes.
    pub(crate) size: u64,
    pub(crate) sha256: String,
}

impl Manifest {
    /// The size of all files, in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.files.iter().fold(0, |sum, file| sum.saturating_add(file.size))
    }

    /// Whether an earlier release of skep has defined it.
    fn is_earlier(&self) -> bool {
        self.revision < REVISION && is_digest(&self.digest)
    }

    /// Whether this host's machines can use it, and this program or an earlier release has defined it.
    ///
    /// # Errors
    /// [`ArchiveError::Architecture`], [`ArchiveError::OtherVersion`].
    fn check(&self, origin: &str) -> Result<(), ArchiveError> {
        let host = source::host_architecture().unwrap_or_default();
        if self.architecture != host {
            let (origin, found) = (origin.to_owned(), self.architecture.clone());
            return Err(ArchiveError::Architecture { origin, found, host });
        }
        let is_defined = Release::parse(&self.release).is_some_and(|release| {
            let source = Source { release, architecture: host, mirrors: Vec::new() };
            let builder = Builder::new("", source);
            let engine = self.engine.as_deref().and_then(skep_model::EngineVersion::of_release);
            let chosen = engine.map(|engine| builder.redefine(engine));
            chosen
                .iter()
                .chain([&builder])
                .any(|builder| builder.digest_of(self.kind) == self.digest)
        });
        if !is_defined && !self.is_earlier() {
            return Err(ArchiveError::OtherVersion { origin: origin.to_owned() });
        }
        Ok(())
    }
}

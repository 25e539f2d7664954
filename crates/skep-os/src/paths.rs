//! Storage location of one definition's build.

use std::path::{Path, PathBuf};

/// Paths of one digest in a cache.
#[derive(Debug, Clone)]
pub(crate) struct BuildPaths {
    cache: PathBuf,
    digest: String,
}

impl BuildPaths {
    pub(crate) fn new(cache: &Path, digest: &str) -> Self {
        Self { cache: cache.to_owned(), digest: digest.to_owned() }
    }

    pub(crate) fn directory(&self) -> PathBuf {
        self.cache.join(&self.digest)
    }

    pub(crate) fn digest(&self) -> &str {
        &self.digest
    }

    pub(crate) fn rootfs(&self) -> PathBuf {
        self.directory().join("rootfs.tar")
    }

    pub(crate) fn record(&self) -> PathBuf {
        self.directory().join("image.json")
    }

    /// The record of the files for virtual machines.
    pub(crate) fn vm_record(&self) -> PathBuf {
        self.directory().join("vm.json")
    }

    pub(crate) fn iso_record(&self) -> PathBuf {
        self.directory().join("iso.json")
    }

    pub(crate) fn template_record(&self) -> PathBuf {
        self.directory().join("template.json")
    }

    /// An empty file that marks an imported guest system of an earlier release.
    pub(crate) fn import_mark(&self) -> PathBuf {
        self.directory().join("imported")
    }

    /// The file with the path of the build's temporary directory.
    pub(crate) fn scratch_note(&self) -> PathBuf {
        self.directory().join("scratch")
    }

    pub(crate) fn lock(&self) -> PathBuf {
        self.cache.join(format!("{}.lock", self.digest))
    }
}

//! The files that a virtual machine boots from, with their integrity checks.

use std::{
    collections::BTreeMap,
    io::{self, Read as _},
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use fs_err as fs;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use skep_store::StoreError;

use crate::{OsError, definition::to_hex, paths::BuildPaths};

/// The newest supported schema of `vm.json`.
const SCHEMA: u64 = 1;

/// The file names in the directory of the digest.
pub(crate) const KERNEL: &str = "kernel";
pub(crate) const INITRAMFS: &str = "initramfs";
pub(crate) const BASE: &str = "base.squashfs";
pub(crate) const FILES: [&str; 3] = [KERNEL, INITRAMFS, BASE];

/// The files for virtual machines. All machines share them and only read them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VmImage {
    /// The kernel, for QEMU's `-kernel`.
    pub kernel: PathBuf,
    /// The initramfs, for QEMU's `-initrd`.
    pub initramfs: PathBuf,
    /// The base disk: a squashfs, to be attached read-only with the serial number `skep-base`.
    pub base: PathBuf,
    /// The digest of the definition, 64 hex digits.
    pub digest: String,
    /// The size of all files, in bytes.
    pub size: u64,
    /// The distribution's release: `Debian trixie`.
    pub release: String,
    /// Debian's name of the architecture.
    pub architecture: String,
    /// The kernel's version: `6.12.107+deb13-cloud-amd64`.
    pub kernel_release: String,
    /// The version of the engine's package, if known.
    pub engine: Option<String>,
    pub built: SystemTime,
}

impl VmImage {
    /// Reads all files and compares them with the build. Takes about a second.
    ///
    /// # Errors
    /// [`OsError::Damaged`], naming the first file that differs; [`OsError::Io`].
    pub fn verify(&self) -> Result<(), OsError> {
        let directory = self.kernel.parent().unwrap_or(Path::new("."));
        let cache = directory.parent().unwrap_or(Path::new("."));
        let paths = BuildPaths::new(cache, &self.digest);
        let record = Record::read(&paths)?.ok_or_else(|| OsError::NotFound(self.digest.clone()))?;
        for (name, file) in &record.files {
            file.check_size(&paths, name)?;
            file.check_content(&paths, name)?;
        }
        Ok(())
    }
}

/// `vm.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    schema: u64,
    release: String,
    architecture: String,
    kernel: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    engine: Option<String>,
    files: BTreeMap<String, File>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct File {
    pub(crate) size: u64,
    pub(crate) sha256: String,
    /// The modification time in nanoseconds since 1970, as text, because it is too big for a JSON
    /// number.
    modified: String,
}

impl Record {
    /// Records the files of `paths` right after the build.
    ///
    /// # Errors
    /// [`OsError::Io`].
    pub(crate) fn of(
        paths: &BuildPaths,
        image: &crate::Image,
        kernel: String,
    ) -> Result<Self, OsError> {
        let file = |name: &str| Ok((name.to_owned(), File::of(paths, name)?));
        Ok(Self {
            schema: SCHEMA,
            release: image.release.clone(),
            architecture: image.architecture.clone(),
            kernel,
            engine: image.engine.clone(),
            files: FILES.into_iter().map(file).collect::<Result<_, OsError>>()?,
        })
    }

    /// Describes the files of `paths` as they were unpacked, which have these digests by name.
    ///
    /// # Errors
    /// [`OsError::Io`].
    pub(crate) fn of_unpacked(
        paths: &BuildPaths,
        release: String,
        architecture: String,
        kernel: String,
        engine: Option<String>,
        digests: BTreeMap<String, String>,
    ) -> Result<Self, OsError> {
        let file = |(name, sha256): (String, String)| {
            let (size, modified) = file_stamp(&paths.directory().join(&name))?;
            Ok((name, File { size, sha256, modified }))
        };
        let files = digests.into_iter().map(file).collect::<Result<_, OsError>>()?;
        Ok(Self { schema: SCHEMA, release, architecture, kernel, engine, files })
    }

    /// The record of `paths`; `None` if it is missing or unreadable.
    pub(crate) fn read(paths: &BuildPaths) -> Result<Option<Self>, OsError> {
        match skep_store::read_json(&paths.vm_record(), SCHEMA) {
            Ok(record) => Ok(record),
            Err(StoreError::Damaged { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn write(&self, paths: &BuildPaths) -> Result<(), OsError> {
        Ok(skep_store::write_json(&paths.vm_record(), self)?)
    }

    /// The image, without checking its files.
    pub(crate) fn image(&self, paths: &BuildPaths) -> VmImage {
        let directory = paths.directory();
        let newest = self.files.values().map(File::written).max();
        VmImage {
            kernel: directory.join(KERNEL),
            initramfs: directory.join(INITRAMFS),
            base: directory.join(BASE),
            digest: paths.digest().to_owned(),
            size: self.files.values().map(|file| file.size).sum(),
            release: self.release.clone(),
            architecture: self.architecture.clone(),
            kernel_release: self.kernel.clone(),
            engine: self.engine.clone(),
            built: newest.unwrap_or(UNIX_EPOCH),
        }
    }

    /// Compares the files with the record: their sizes and times, and the content if only the time
    /// differs (in a copied cache).
    ///
    /// # Errors
    /// [`OsError::Damaged`], [`OsError::Io`].
    pub(crate) fn check(&self, paths: &BuildPaths) -> Result<(), OsError> {
        for name in FILES {
            let file =
                self.files.get(name).ok_or_else(|| damaged_error(paths, name, "not recorded"))?;
            file.check(paths, name)?;
        }
        Ok(())
    }
}

impl File {
    /// Records a file of `paths`.
    pub(crate) fn of(paths: &BuildPaths, name: &str) -> Result<Self, OsError> {
        let path = paths.directory().join(name);
        let (size, modified) = file_stamp(&path)?;
        Ok(Self { size, sha256: hash_file(&path)?, modified })
    }

    pub(crate) fn written(&self) -> SystemTime {
        let nanoseconds = self.modified.parse().unwrap_or_default();
        UNIX_EPOCH + std::time::Duration::from_nanos(nanoseconds)
    }

    /// Compares the file with the build: its size and time, and the content if only the time differs (in a copied
    /// cache).
    pub(crate) fn check(&self, paths: &BuildPaths, name: &str) -> Result<(), OsError> {
        if self.check_size(paths, name)? != self.modified {
            self.check_content(paths, name)?;
        }
        Ok(())
    }

    /// Compares the size, and returns the modification time.
    fn check_size(&self, paths: &BuildPaths, name: &str) -> Result<String, OsError> {
        let path = paths.directory().join(name);
        match file_stamp(&path) {
            Ok((size, modified)) if size == self.size => Ok(modified),
            Ok((size, _)) => Err(damaged_error(
                paths,
                name,
                format!("it has {size} bytes instead of {}", self.size),
            )),
            Err(OsError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Err(damaged_error(paths, name, "it is missing"))
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) fn check_content(&self, paths: &BuildPaths, name: &str) -> Result<(), OsError> {
        if hash_file(&paths.directory().join(name))? == self.sha256 {
            return Ok(());
        }
        Err(damaged_error(paths, name, "its content has changed since the build"))
    }
}

fn damaged_error(paths: &BuildPaths, name: &str, reason: impl Into<String>) -> OsError {
    OsError::Damaged {
        path: paths.directory().join(name),
        reason: reason.into(),
        digest: paths.digest().get(..12).unwrap_or_default().to_owned(),
    }
}

/// A file's size in bytes, and its modification time in nanoseconds since 1970.
pub(crate) fn file_stamp(path: &Path) -> Result<(u64, String), OsError> {
    let metadata = fs::metadata(path).map_err(OsError::io("read", path))?;
    let modified = metadata.modified().map_err(OsError::io("read", path))?;
    let since = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok((metadata.len(), since.as_nanos().to_string()))
}

/// The sha256 of a file, in hex.
pub(crate) fn hash_file(path: &Path) -> Result<String, OsError> {
    let mut file = skep_read::open(path).map_err(OsError::io("read", path))?;
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer).map_err(OsError::io("read", path))? {
            0 => return Ok(to_hex(&hash.finalize())),
            length => hash.update(&buffer[..length]),
        }
    }
}

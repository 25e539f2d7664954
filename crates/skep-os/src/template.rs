//! Templates: booted machines with a running engine, saved with their memory. New virtual machines
//! start from them.
//!
//! A template has no identity: it booted from [`Seed::shared_tar`], without name, key or address.
//! Its creator decides on its dependencies and passes them as its key.
//!
//! A *swarm template* consists of several machines that were saved as nodes of one swarm. There is one per cluster
//! shape, so their number and age are limited.
//!
//! [`Seed::shared_tar`]: crate::Seed::shared_tar

mod build;
mod swarm;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use fs_err as fs;
use serde::{Deserialize, Serialize};
use skep_store::StoreError;

use crate::{OsError, VmImage, definition, paths::BuildPaths, vm::file_stamp};

/// The newest supported schema of `template.json`.
pub(crate) const SCHEMA: u64 = 1;

/// The file names in the directory of the digest.
const MEMORY: &str = "memory";
const STATE: &str = "state";
const DATA: &str = "data.img";

/// The dependencies of a template. Templates with another key are not used.
#[derive(Debug, Clone)]
pub struct TemplateKey {
    digest: String,
    /// The digest of the guest system.
    image: String,
    name: String,
    /// The disk space for saved memory, in bytes.
    memory: u64,
    is_swarm: bool,
}

impl TemplateKey {
    /// The key for machines with a guest system and `memory` bytes of memory that have everything
    /// in `parts` in common. `name` is the name in lists: `1024 MB, 1 processor`.
    pub fn new(image: &VmImage, memory: u64, name: String, parts: &[String]) -> Self {
        let all = ["template".to_owned(), image.digest.clone(), memory.to_string()];
        let digest = definition::digest_parts(all.iter().chain(parts));
        let name = format!("{}, {name}", image.release);
        Self { digest, image: image.digest.clone(), name, memory, is_swarm: false }
    }

    /// The digest, by which the template is listed and removed.
    pub fn digest(&self) -> &str {
        &self.digest
    }
}

/// A machine that was saved while its engine was running and idle. The paths of a swarm template are those
/// of its first machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Template {
    /// The digest of the key, 64 hex digits.
    pub digest: String,
    /// The digest of the guest system.
    pub image: String,
    /// Release, memory and processors: `Debian trixie, 1024 MB, 1 processor`.
    pub name: String,
    /// The memory, which machines map privately.
    pub memory: PathBuf,
    /// The state of its devices.
    pub state: PathBuf,
    /// The data disk, which machines copy.
    pub data: PathBuf,
    /// The files' disk usage, in bytes.
    pub size: u64,
    pub made: SystemTime,
}

/// `template.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    schema: u64,
    image: String,
    name: String,
    /// By their paths in the directory.
    files: BTreeMap<String, File>,
    #[serde(default)]
    pub(crate) swarm: bool,
}

/// A file's metadata when its template was created. The content is not compared, because that would
/// take longer than booting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct File {
    size: u64,
    /// The modification time in nanoseconds since 1970, as text, because it is too big for a JSON
    /// number.
    modified: String,
}

impl File {
    fn of(directory: &Path, name: &str) -> Result<(String, Self), OsError> {
        let (size, modified) = file_stamp(&directory.join(name))?;
        Ok((name.to_owned(), Self { size, modified }))
    }
}

impl BuildPaths {
    /// The template, if it exists and its files are unchanged.
    pub(crate) fn template(&self) -> Result<Option<Template>, OsError> {
        let record = match skep_store::read_json::<Record>(&self.template_record(), SCHEMA) {
            Ok(Some(record)) => record,
            Ok(None) | Err(StoreError::Damaged { .. }) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let directory = self.directory();
        let mut size = 0;
        for (name, file) in &record.files {
            let unchanged = File::of(&directory, name).is_ok_and(|(_, now)| now == *file);
            let Ok(metadata) = fs::metadata(directory.join(name)) else { return Ok(None) };
            if !unchanged {
                return Ok(None);
            }
            size += std::os::unix::fs::MetadataExt::blocks(&metadata) * 512;
        }
        let first =
            |name: &str| record.files.iter().find(|(path, _)| Path::new(path).ends_with(name));
        let path = |name| directory.join(first(name).map_or(name, |(path, _)| path));
        let made = first(STATE).and_then(|(_, file)| file.modified.parse().ok());
        Ok(Some(Template {
            digest: self.digest().to_owned(),
            image: record.image,
            name: record.name,
            memory: path(MEMORY),
            state: path(STATE),
            data: path(DATA),
            size,
            made: UNIX_EPOCH + std::time::Duration::from_nanos(made.unwrap_or_default()),
        }))
    }
}

impl Template {
    /// The template with a digest, if complete.
    ///
    /// # Errors
    /// [`OsError::Io`], [`OsError::Store`].
    pub fn find(cache: &Path, digest: &str) -> Result<Option<Self>, OsError> {
        BuildPaths::new(cache, digest).template()
    }

    /// The files of a new template in `directory`.
    pub fn files_in(directory: &Path) -> [PathBuf; 3] {
        [MEMORY, STATE, DATA].map(|name| directory.join(name))
    }
}

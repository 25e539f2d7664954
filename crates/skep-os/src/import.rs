//! Imports a third-party disc image, such as `boot2docker.iso`, or the archive of a guest system into the
//! cache.
//!
//! ```text
//! CACHE/imports/
//!   KEY.lock       held by the process that imports from a source; KEY is its sha256
//!   KEY.part       what has come from it so far
//!   KEY.notes      the server's validators, to resume and to recognize the file
//!   DIGEST.iso     a whole image, by its sha256
//!   DIGEST.json    what it is; written last, so that there is none without a whole image
//! ```
//!
//! A guest system is unpacked to its place among those that were built.
//!
//! **Start reading** at [`Import::take`].

mod download;
mod error;
mod request;
mod storage;
mod volume;

use std::{
    io::{Read as _, Write as _},
    path::{Path, PathBuf},
};

use fs_err as fs;
use sha2::{Digest as _, Sha256};
use skep_model::{Events, event::Span};
use tokio_util::sync::CancellationToken;

pub use crate::{netrc::Netrc, prebuilt::Network};

use self::{
    download::{Download, Fetched},
    storage::ImportStorage,
    volume::Content,
};
pub use self::{
    error::ImportError,
    request::{Digest, Name, Origin, RequestError},
    storage::{Imported, Item, list, remove},
};
use crate::{Entry, archive, definition::to_hex, lock::acquire_lock, meter::Meter, preflight};

/// Size of the read buffer, in bytes.
const CHUNK: usize = 1 << 20;

/// What was imported.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ImportOutcome {
    /// A disc image.
    Iso(Imported),
    /// A guest system, as if it had been built here.
    Guest(Entry),
}

impl ImportOutcome {
    /// The digest it is listed under: 64 hex digits.
    pub fn digest(&self) -> &str {
        match self {
            Self::Iso(image) => &image.digest,
            Self::Guest(entry) => entry.digest(),
        }
    }
}

/// An image to import into a cache.
#[derive(Debug, Clone)]
pub struct Import {
    cache: PathBuf,
    origin: Origin,
    digest: Option<Digest>,
    name: Option<Name>,
    network: Network,
    netrc: Netrc,
}

impl Import {
    /// Creates an import into `cache` (see [`skep_store::Layout::os`]) from a file or a URL.
    pub fn new(cache: impl Into<PathBuf>, origin: Origin) -> Self {
        Self {
            cache: cache.into(),
            origin,
            digest: None,
            name: None,
            network: Network::default(),
            netrc: Netrc::default(),
        }
    }

    /// Sets the expected digest. An existing image with it is not downloaded again.
    #[must_use]
    pub fn with_digest(mut self, digest: Option<Digest>) -> Self {
        self.digest = digest;
        self
    }

    /// Sets the image's name in lists, instead of its file's.
    #[must_use]
    pub fn with_name(mut self, name: Option<Name>) -> Self {
        self.name = name;
        self
    }

    /// Sets proxies and CAs for downloads.
    #[must_use]
    pub fn with_network(mut self, network: Network) -> Self {
        self.network = network;
        self
    }

    /// Sets the logins for servers that need one.
    #[must_use]
    pub fn with_netrc(mut self, netrc: Netrc) -> Self {
        self.netrc = netrc;
        self
    }

    /// Imports a disc image, as [`Import::take`] does.
    ///
    /// # Errors
    /// As there; [`ImportError::NotAnImage`] for the archive of a guest system.
    pub async fn run(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<Imported, ImportError> {
        match self.import(false, events, cancel).await? {
            ImportOutcome::Iso(imported) => Ok(imported),
            ImportOutcome::Guest(_) => Err(self.not_an_image()),
        }
    }

    /// Imports a disc image or the archive of a guest system, whichever it is by its content. An interrupted
    /// download is kept, and the next import resumes it if the server supports that.
    ///
    /// # Errors
    /// [`ImportError`]; nothing but such a download is kept then.
    pub async fn take(
        &self,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<ImportOutcome, ImportError> {
        self.import(true, events, cancel).await
    }

    async fn import(
        &self,
        guests: bool,
        events: &Events,
        cancel: &CancellationToken,
    ) -> Result<ImportOutcome, ImportError> {
        let storage = ImportStorage::new(&self.cache);
        if let Some(known) = self.find_cached(&storage)? {
            return Ok(ImportOutcome::Iso(known));
        }
        let span = events.step("", format!("importing {}", self.origin));
        if self.digest.is_none() && self.origin.is_unprotected() {
            let text = "the image cannot be verified: it comes over plain http without --sha256";
            events.warn("", text);
        }
        match Box::pin(self.fetch_into_cache(guests, &storage, &span, cancel)).await {
            Err(ImportError::Cancelled) => Err(ImportError::Cancelled),
            result => span.end_with(result),
        }
    }

    fn not_an_image(&self) -> ImportError {
        ImportError::NotAnImage { origin: self.origin.to_string() }
    }

    /// The existing image with the expected digest, if there is one.
    fn find_cached(&self, storage: &ImportStorage) -> Result<Option<Imported>, ImportError> {
        let Some(digest) = &self.digest else { return Ok(None) };
        let known = storage.imported(digest.as_str())?;
        known.map(|known| self.rename(storage, known)).transpose()
    }

    fn rename(
        &self,
        storage: &ImportStorage,
        mut known: Imported,
    ) -> Result<Imported, ImportError> {
        if let Some(name) = &self.name
            && name.as_str() != known.name
        {
            known.name = name.to_string();
            storage.write(&known)?;
        }
        Ok(known)
    }

    /// Brings it into the cache; a guest system only if `guests` are welcome.
    async fn fetch_into_cache(
        &self,
        guests: bool,
        storage: &ImportStorage,
        span: &Span,
        cancel: &CancellationToken,
    ) -> Result<ImportOutcome, ImportError> {
        let key = self.origin.key()?;
        let lock = acquire_lock(&storage.lock(&key), "the import", span, cancel).await?;
        let _lock = lock.ok_or(ImportError::Cancelled)?;
        if let Some(known) = self.find_cached(storage)? {
            return Ok(ImportOutcome::Iso(known));
        }
        let part = storage.partial_path(&key);
        match &self.origin {
            Origin::File(path) if volume::recognize(path, &self.origin)? == Content::Archive => {
                self.check(path, span, cancel).await?;
                return self.unpack(guests, path, span, cancel).await;
            }
            Origin::File(path) => {
                let copied = self.copy(path, &part, span, cancel).await;
                if copied.is_err() {
                    skep_store::file::remove(&part)?;
                }
                copied?;
            }
            Origin::Url(url) => {
                let download = Download::new(url, &self.network, &self.netrc, storage, &key);
                if let Fetched::Known(known) = download.run(span, cancel).await? {
                    self.check_digest(&known.digest)?;
                    return self.rename(storage, known).map(ImportOutcome::Iso);
                }
            }
        }
        let checked = self.check(&part, span, cancel).await;
        if let Err(error) = &checked
            && !matches!(error, ImportError::Cancelled)
        {
            // This error is permanent.
            storage.discard(&key)?;
        }
        let (digest, content) = checked?;
        if content == Content::Archive {
            let unpacked = self.unpack(guests, &part, span, cancel).await;
            if unpacked.as_ref().err().is_none_or(ImportError::is_permanent) {
                storage.discard(&key)?;
            }
            return unpacked;
        }
        // Keep an existing name.
        let before = storage.imported(&digest)?.map(|known| known.name);
        let given = self.name.as_ref().map(ToString::to_string);
        let name = given.or(before).unwrap_or_else(|| self.origin.file_name());
        let imported = storage.put(&part, &digest, &name, &self.origin.to_string())?;
        storage.note_digest(&key, &digest)?;
        Ok(ImportOutcome::Iso(imported))
    }

    /// Unpacks the archive at `path`.
    async fn unpack(
        &self,
        guests: bool,
        path: &Path,
        span: &Span,
        cancel: &CancellationToken,
    ) -> Result<ImportOutcome, ImportError> {
        if !guests {
            return Err(self.not_an_image());
        }
        let origin = self.origin.to_string();
        let installed = archive::install_archive(&self.cache, path, &origin, span, cancel).await;
        Ok(installed.map(ImportOutcome::Guest)?)
    }

    async fn copy(
        &self,
        from: &Path,
        to: &Path,
        span: &Span,
        cancel: &CancellationToken,
    ) -> Result<(), ImportError> {
        // Check the size before copying, because the file may be huge.
        volume::check(from, &self.origin)?;
        let size = fs::metadata(from).map_err(ImportError::file(from))?.len();
        check_free_space(to, size)?;
        let mut source = skep_read::open(from).map_err(ImportError::file(from))?.take(size);
        let mut target = fs::File::create(to).map_err(ImportError::writing(to, size))?;
        let (mut buffer, mut meter) = (vec![0; CHUNK], Meter::new(span, "copying", 0, Some(size)));
        loop {
            if cancel.is_cancelled() {
                return Err(ImportError::Cancelled);
            }
            let read = source.read(&mut buffer).map_err(ImportError::file(from))?;
            if read == 0 {
                return Ok(());
            }
            target.write_all(&buffer[..read]).map_err(ImportError::writing(to, size))?;
            meter.add(read);
            tokio::task::yield_now().await;
        }
    }

    /// Checks that the download is a complete image, or an archive, with the expected digest; returns the digest.
    async fn check(
        &self,
        part: &Path,
        span: &Span,
        cancel: &CancellationToken,
    ) -> Result<(String, Content), ImportError> {
        let content = volume::check(part, &self.origin)?;
        let mut file = skep_read::open(part).map_err(ImportError::file(part))?;
        let size = file.metadata().map_err(ImportError::file(part))?.len();
        let mut meter = Meter::new(span, "checking", 0, Some(size));
        let (mut hash, mut buffer) = (Sha256::new(), vec![0; CHUNK]);
        loop {
            if cancel.is_cancelled() {
                return Err(ImportError::Cancelled);
            }
            let read = file.read(&mut buffer).map_err(ImportError::file(part))?;
            if read == 0 {
                break;
            }
            hash.update(&buffer[..read]);
            meter.add(read);
            tokio::task::yield_now().await;
        }
        // Sync the file to disk before recording it as complete.
        file.sync_all().map_err(ImportError::writing(part, size))?;
        let digest = to_hex(&hash.finalize());
        self.check_digest(&digest)?;
        Ok((digest, content))
    }

    fn check_digest(&self, found: &str) -> Result<(), ImportError> {
        match &self.digest {
            Some(expected) if expected.as_str() != found => Err(ImportError::Digest {
                origin: self.origin.to_string(),
                expected: expected.to_string(),
                found: found.to_owned(),
            }),
            _ => Ok(()),
        }
    }
}

/// Checks that a file's disk has `needed` bytes of free space.
fn check_free_space(file: &Path, needed: u64) -> Result<(), ImportError> {
    let directory = file.parent().unwrap_or(Path::new("."));
    // If it is unknown, a later write fails.
    match preflight::free_bytes(directory) {
        Some(free) if free < needed => {
            Err(ImportError::NoSpace { directory: directory.into(), needed, free })
        }
        _ => Ok(()),
    }
}

/// Earlier name of [`ImportOutcome`].
#[doc(hidden)]
#[deprecated(note = "use `ImportOutcome`")]
pub use self::ImportOutcome as Taken;

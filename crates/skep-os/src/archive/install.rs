//! Puts a guest system from an archive into the cache.

use std::path::Path;

use skep_model::event::Span;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    ArchiveError, Kind, Manifest,
    unpack::{ArchiveFile, Decoder},
};
use crate::{
    Entry, IsoImage, OsError,
    image::Record,
    lock::{BUILD, acquire_lock},
    meter::Meter,
    paths::BuildPaths,
    preflight, vm,
};

/// Unpacks the archive at `path`, which users know as `origin`. An image only exists once its record is written, after
/// all files were compared with the manifest.
///
/// # Errors
/// [`ArchiveError`]; nothing of the archive is kept then.
pub(crate) async fn install_archive(
    cache: &Path,
    path: &Path,
    origin: &str,
    span: &Span,
    cancel: &CancellationToken,
) -> Result<Entry, ArchiveError> {
    let (manifest, rest) = ArchiveFile { path, origin }.manifest()?;
    manifest.check(origin)?;
    let paths = BuildPaths::new(cache, &manifest.digest);
    let _lock =
        acquire_lock(&paths.lock(), BUILD, span, cancel).await?.ok_or(ArchiveError::Cancelled)?;
    // Machines may be using an existing image, so it stays unchanged, but a damaged archive is reported anyway.
    let existing = cached_entry(&paths, manifest.kind)?;
    let directory = paths.directory();
    if existing.is_none() {
        paths.clear()?;
        skep_store::file::create_private_dir(&directory)?;
        let (needed, free) = (manifest.size(), preflight::free_bytes(&directory));
        if let Some(free) = free.filter(|free| *free < needed) {
            paths.clear()?;
            return Err(ArchiveError::NoSpace { directory: cache.to_owned(), needed, free });
        }
    }
    let to = existing.is_none().then_some(&*directory);
    let unpacked =
        unpack_in_background(ArchiveFile { path, origin }, rest, &manifest, to, span, cancel).await;
    let is_new = existing.is_none();
    let installed = unpacked.and_then(|()| {
        if manifest.is_earlier() {
            skep_store::write_private(&paths.import_mark(), b"")?;
        }
        Ok(existing.map_or_else(|| write_record(&paths, &manifest), Ok)?)
    });
    if installed.is_err() && is_new {
        paths.clear()?;
    }
    installed
}

/// Unpacks on a separate thread, because that takes seconds.
async fn unpack_in_background(
    packed: ArchiveFile<'_>,
    rest: Decoder,
    manifest: &Manifest,
    to: Option<&Path>,
    span: &Span,
    cancel: &CancellationToken,
) -> Result<(), ArchiveError> {
    let (path, origin) = (packed.path.to_owned(), packed.origin.to_owned());
    let (listed, to, cancelled) = (manifest.clone(), to.map(Path::to_owned), cancel.clone());
    let (report, mut reports) = mpsc::unbounded_channel();
    let work = tokio::task::spawn_blocking(move || {
        let packed = ArchiveFile { path: &path, origin: &origin };
        packed.unpack(rest, &listed, to.as_deref(), |bytes| {
            // The receiver reads the reports until the result is available.
            let _ = report.send(bytes);
            !cancelled.is_cancelled()
        })
    });
    let mut meter = Meter::new(span, "unpacking", 0, Some(manifest.size()));
    while let Some(bytes) = reports.recv().await {
        meter.add(bytes);
    }
    // The task ends early only with the runtime.
    work.await.unwrap_or(Err(ArchiveError::Cancelled))
}

fn cached_entry(paths: &BuildPaths, kind: Kind) -> Result<Option<Entry>, OsError> {
    match kind {
        Kind::Container => Ok(paths.image()?.map(Entry::Whole)),
        Kind::Vm => match paths.vm_image() {
            Err(OsError::Damaged { .. }) => Ok(None),
            other => Ok(other?.map(Entry::Vm)),
        },
        Kind::Iso => match IsoImage::read(paths) {
            Err(OsError::Damaged { .. }) => Ok(None),
            other => Ok(other?.map(Entry::Iso)),
        },
    }
}

/// Writes the record of an unpacked guest system.
fn write_record(paths: &BuildPaths, manifest: &Manifest) -> Result<Entry, OsError> {
    let Manifest { release, architecture, engine, kernel, files, .. } = manifest.clone();
    match manifest.kind {
        Kind::Container => {
            paths.complete(&Record::new(manifest.size(), release, architecture, engine))?;
        }
        Kind::Vm => {
            let kernel = kernel.unwrap_or_default();
            let digests = files.into_iter().map(|file| (file.name, file.sha256)).collect();
            vm::Record::of_unpacked(paths, release, architecture, kernel, engine, digests)?
                .write(paths)?;
        }
        Kind::Iso => IsoImage::write_record(
            paths,
            release,
            architecture,
            kernel.unwrap_or_default(),
            engine,
        )?,
    }
    cached_entry(paths, manifest.kind)?.ok_or_else(|| {
        let gone = std::io::Error::other("it disappeared right after it was unpacked");
        OsError::io("read", paths.directory())(gone)
    })
}

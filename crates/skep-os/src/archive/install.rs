//! Puts a guest system from an archive into the cache.

use std::path::Path;

use skep_model::event::Span;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    ArchiveError, Kind, Manifest,
    unpack::{Decoder, Packed},
};
use crate::{
    Entry, IsoImage, OsError,
    cache::Record,
    lock::{BUILD, lock},
    meter::Meter,
    place::Place,
    preflight, vm,
};

/// Unpacks the archive at `path`, which users know as `origin`. An image only exists once its record is written, after
/// all files were compared with the manifest.
///
/// # Errors
/// [`ArchiveError`]; nothing of the archive is kept then.
pub(crate) async fn install(
    cache: &Path,
    path: &Path,
    origin: &str,
    span: &Span,
    cancel: &CancellationToken,
) -> Result<Entry, ArchiveError> {
    let (manifest, rest) = Packed { path, origin }.manifest()?;
    manifest.check(origin)?;
    let place = Place::new(cache, &manifest.digest);
    let _lock = lock(&place.lock(), BUILD, span, cancel).await?.ok_or(ArchiveError::Cancelled)?;
    // Machines may be using an existing image, so it stays unchanged, but a damaged archive is reported anyway.
    let existing = entry(&place, manifest.kind)?;
    let directory = place.directory();
    if existing.is_none() {
        place.clear()?;
        skep_store::file::create_private_dir(&directory)?;
        let (needed, free) = (manifest.size(), preflight::free(&directory));
        if let Some(free) = free.filter(|free| *free < needed) {
            place.clear()?;
            return Err(ArchiveError::NoSpace { directory: cache.to_owned(), needed, free });
        }
    }
    let to = existing.is_none().then_some(&*directory);
    let unpacked = unpack(Packed { path, origin }, rest, &manifest, to, span, cancel).await;
    let is_new = existing.is_none();
    let installed = unpacked.and_then(|()| {
        if manifest.is_earlier() {
            skep_store::write_private(&place.import_mark(), b"")?;
        }
        Ok(existing.map_or_else(|| complete(&place, &manifest), Ok)?)
    });
    if installed.is_err() && is_new {
        place.clear()?;
    }
    installed
}

/// Unpacks on a separate thread, because that takes seconds.
async fn unpack(
    packed: Packed<'_>,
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
        let packed = Packed { path: &path, origin: &origin };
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

fn entry(place: &Place, kind: Kind) -> Result<Option<Entry>, OsError> {
    match kind {
        Kind::Container => Ok(place.image()?.map(Entry::Whole)),
        Kind::Vm => match place.vm_image() {
            Err(OsError::Damaged { .. }) => Ok(None),
            other => Ok(other?.map(Entry::Vm)),
        },
        Kind::Iso => match IsoImage::read(place) {
            Err(OsError::Damaged { .. }) => Ok(None),
            other => Ok(other?.map(Entry::Iso)),
        },
    }
}

/// Writes the record of an unpacked guest system.
fn complete(place: &Place, manifest: &Manifest) -> Result<Entry, OsError> {
    let Manifest { release, architecture, engine, kernel, files, .. } = manifest.clone();
    match manifest.kind {
        Kind::Container => {
            place.complete(&Record::new(manifest.size(), release, architecture, engine))?;
        }
        Kind::Vm => {
            let kernel = kernel.unwrap_or_default();
            let digests = files.into_iter().map(|file| (file.name, file.sha256)).collect();
            vm::Record::of_unpacked(place, release, architecture, kernel, engine, digests)?
                .write(place)?;
        }
        Kind::Iso => IsoImage::write_record(
            place,
            release,
            architecture,
            kernel.unwrap_or_default(),
            engine,
        )?,
    }
    entry(place, manifest.kind)?.ok_or_else(|| {
        let gone = std::io::Error::other("it disappeared right after it was unpacked");
        OsError::io("read", place.directory())(gone)
    })
}

//! Sends one archive to existing hosts, which may be behind a slow uplink.
//!
//! ```text
//!                    ┌─► compress ─┐                ┌─► web1
//! source ─► filter ──┤             ├─► spool file ──┤
//!                    └─► compress ─┘                └─► web2
//! ```
//!
//! The compression runs ahead of the uploads, so their remaining time is soon known. Each host reads the file at its own pace.

use std::{
    io,
    num::NonZero,
    path::Path,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread::available_parallelism,
    time::Duration,
};

use futures_util::{
    StreamExt as _, TryStreamExt as _,
    future::join_all,
    stream::{self, FuturesOrdered},
};
use skep_access::{ClusterError, connect::hosts::Uplink, error::image::ImageError};
use skep_context::scaled;
use skep_engine::image::{Bytes, Pieces};
use skep_guest::busy::{BusyMark, STALL_TIMEOUT};
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    task::spawn_blocking,
    time::{Instant, interval},
};
use tokio_util::sync::CancellationToken;

use super::{
    meter::Meter,
    reading::Reading,
    recipient::{Load, NodeArchive, Recipient, load_stream, to_source_error},
    source::ImageSource,
    spool::{Extent, Spool},
};

/// The size of the parts that are compressed separately, in bytes. Smaller parts compress worse.
const PART_SIZE: usize = 1 << 20;

/// The size of the pieces in which the progress is counted, in bytes.
const PIECE_SIZE: usize = 32 << 10;

/// More threads would only help a link that is faster than 1 Gbit/s.
const MAX_THREADS: usize = 8;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// The compressed bytes of one recipient.
#[derive(Default)]
struct Counters {
    queued: AtomicU64,
    sent: AtomicU64,
    /// Canceled once all parts are queued.
    all_queued: CancellationToken,
    all_sent: CancellationToken,
}

/// The queue of one recipient.
struct Queue {
    parts: UnboundedSender<Extent>,
    counters: Arc<Counters>,
}

/// Sends the archive of `source`, or else an `excerpt` of it, and returns the result of each recipient. The compressed
/// layers are kept in `directory` meanwhile.
pub(super) async fn upload_to_hosts(
    source: &ImageSource,
    excerpt: Option<Reading<'_>>,
    recipients: &[Recipient<'_>],
    directory: &Path,
    cancel: &CancellationToken,
) -> Vec<Load> {
    let unwritable = |source| ImageError::Unwritable { directory: directory.into(), source };
    let spool = match Spool::create(directory) {
        Ok(spool) => Arc::new(spool),
        Err(error) => return fail_all(recipients, unwritable(error)),
    };
    let mut queues = Vec::new();
    let mut uploads = Vec::new();
    for recipient in recipients {
        let (parts, queued) = unbounded_channel();
        let counters = Arc::new(Counters::default());
        let pieces = read_queue(queued, spool.clone(), counters.clone());
        let preparation = source.describe_export();
        uploads.push(upload_to_host(recipient, pieces, counters.clone(), preparation, cancel));
        queues.push(Queue { parts, counters });
    }
    let mut archives = Vec::from_iter(recipients.iter().map(NodeArchive::new));
    let compress = async {
        let reading = Reading::begin_unless(excerpt, source, cancel).await?;
        let parts = Parts { source, reading: Some(reading), archives: &mut archives };
        fill_queues(parts, &spool, &queues, unwritable, cancel).await
    };
    let mut uploads = pin!(join_all(uploads));
    // A failure drops the requests, so no engine takes a part of the archive for the whole.
    let results = tokio::select! {
        biased;
        compressed = compress => match compressed {
            Ok(()) => {
                queues.into_iter().for_each(|queue| queue.counters.all_queued.cancel());
                uploads.await
            }
            Err(error) => return fail_all(recipients, error),
        },
        results = &mut uploads => results,
    };
    let loads = results.into_iter().zip(archives);
    loads.map(|(result, archive)| archive.into_load(result)).collect()
}

fn fail_all(recipients: &[Recipient<'_>], error: ImageError) -> Vec<Load> {
    let error = Arc::new(error);
    let fail = |one| NodeArchive::new(one).into_load(Err(to_source_error(&error)));
    recipients.iter().map(fail).collect()
}

/// Cuts the archives of all recipients into parts.
struct Parts<'p, 'r, 'n> {
    source: &'p ImageSource,
    /// `None` after the end.
    reading: Option<Reading<'r>>,
    archives: &'p mut [NodeArchive<'n>],
}

impl Parts<'_, '_, '_> {
    /// Returns the next part of each archive.
    async fn next(&mut self) -> Result<Option<Vec<Vec<Bytes>>>, ImageError> {
        let Some(reading) = &mut self.reading else { return Ok(None) };
        let mut parts = vec![Vec::new(); self.archives.len()];
        let is_full = |part: &Vec<Bytes>| part.iter().map(Bytes::len).sum::<usize>() >= PART_SIZE;
        while !parts.iter().any(is_full) {
            let piece = reading.next().await?;
            for (part, archive) in parts.iter_mut().zip(&mut *self.archives) {
                part.extend(match &piece {
                    Some(piece) => archive.pass(piece.clone()),
                    None => archive.end(self.source).map_err(ImageError::Index)?,
                });
            }
            if piece.is_none() {
                self.reading = None;
                break;
            }
        }
        Ok(Some(parts))
    }
}

/// Compresses the parts on several threads, and queues them in their order.
async fn fill_queues(
    mut parts: Parts<'_, '_, '_>,
    spool: &Arc<Spool>,
    queues: &[Queue],
    unwritable: impl Fn(io::Error) -> ImageError,
    cancel: &CancellationToken,
) -> Result<(), ImageError> {
    let threads = available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS);
    let mut running = FuturesOrdered::new();
    while !cancel.is_cancelled() {
        while running.len() < threads
            && let Some(next) = parts.next().await?
        {
            let spool = spool.clone();
            running.push_back(spawn_blocking(move || spool.add_parts(&next)));
        }
        let Some(extents) = running.next().await else { return Ok(()) };
        for (queue, extent) in queues.iter().zip(extents?.map_err(&unwritable)?) {
            let Some(extent) = extent else { continue };
            queue.counters.queued.fetch_add(extent.length as u64, Ordering::Relaxed);
            // The response of an engine that has stopped reading has the reason.
            let _ = queue.parts.send(extent);
        }
    }
    Err(ImageError::Cancelled)
}

/// Returns the compressed archive of one recipient. It only ends after the last part, and never with a dropped queue.
fn read_queue(
    queued: UnboundedReceiver<Extent>,
    spool: Arc<Spool>,
    counters: Arc<Counters>,
) -> Pieces {
    let members = stream::try_unfold(queued, {
        let counters = counters.clone();
        move |mut queued| {
            let spool = spool.clone();
            let counters = counters.clone();
            async move {
                match queued.recv().await {
                    Some(extent) => {
                        let member = spawn_blocking(move || spool.read_part(extent)).await??;
                        Ok(Some((split_member(&member), queued)))
                    }
                    None if counters.all_queued.is_cancelled() => {
                        counters.all_sent.cancel();
                        Ok(None)
                    }
                    None => Err(io::Error::other("the archive is incomplete")),
                }
            }
        }
    });
    Box::pin(members.try_flatten().inspect_ok(move |piece| {
        counters.sent.fetch_add(piece.len() as u64, Ordering::Relaxed);
    }))
}

fn split_member(member: &Bytes) -> Pieces {
    let pieces = member.chunks(PIECE_SIZE).map(|piece| Ok(member.slice_ref(piece)));
    Box::pin(stream::iter(Vec::from_iter(pieces)))
}

/// Loads an archive into the engine of one host, and shows the progress. `preparation` is shown until the first part.
async fn upload_to_host(
    recipient: &Recipient<'_>,
    pieces: Pieces,
    counters: Arc<Counters>,
    preparation: &str,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let engine = &recipient.node.engine;
    let _mark = engine.find_resource::<Uplink>().map(|uplink| BusyMark::set(&uplink.access));
    let loaded = tokio::select! {
        loaded = load_stream(engine, pieces, &counters.all_sent, cancel) => loaded,
        stalled = follow_progress(recipient, &counters, preparation) => Err(stalled.into()),
    };
    loaded.map_err(|error| if error.is_cancelled() { ClusterError::Cancelled } else { error })
}

/// Shows the progress. It only returns if the host accepts no data for too long.
async fn follow_progress(
    recipient: &Recipient<'_>,
    counters: &Counters,
    preparation: &str,
) -> ImageError {
    let within = scaled(STALL_TIMEOUT);
    let mut meter = Meter::default();
    let mut ticks = interval(PROGRESS_INTERVAL);
    let mut before = 0;
    let mut moved = Instant::now();
    while !counters.all_sent.is_cancelled() {
        let now = Instant::now();
        let sent = counters.sent.load(Ordering::Relaxed);
        let queued = counters.queued.load(Ordering::Relaxed);
        if std::mem::replace(&mut before, sent) != sent || sent == queued {
            moved = now;
        } else if now - moved > within {
            return ImageError::Stalled { within };
        }
        match counters.all_queued.is_cancelled() {
            true => {
                recipient.step.progress_of(meter.describe(now, sent, Some(queued)), sent, queued);
            }
            false if queued == 0 => recipient.step.progress(preparation),
            false => recipient.step.progress(meter.describe(now, sent, None)),
        }
        ticks.tick().await;
    }
    // A log only shows some of the reports, so a single one could go unseen.
    loop {
        recipient.step.progress("unpacking");
        ticks.tick().await;
    }
}

#[cfg(test)]
mod tests;

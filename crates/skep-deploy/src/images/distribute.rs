//! Sends one archive, which is read once, to several engines in parallel.

use std::{
    collections::HashSet,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{future::join_all, stream};
use skep_access::{ClusterError, error::image::ImageError};
use skep_context::scaled;
use skep_engine::{
    Engine,
    image::{Bytes, ImageStore},
};
use skep_model::Span;
use tokio::{
    sync::mpsc::{Receiver, Sender, channel},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    Node,
    oci_index::{IndexedImage, write_index},
    reading::Reading,
    source::ImageSource,
    tar_filter::TarFilter,
};

/// The maximum number of queued pieces for one engine.
const AHEAD: usize = 8;

/// The time limit for an engine to accept a piece.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The time limit for an engine after the last piece.
const FINISH_TIMEOUT: Duration = Duration::from_secs(600);

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// A node that gets an archive.
pub(super) struct Recipient<'a> {
    pub(super) node: &'a Node,
    /// Shows the progress.
    pub(super) step: &'a Span,
    /// The files that it does not get.
    pub(super) without: HashSet<String>,
}

/// What an engine has done with an archive.
pub(super) struct Load {
    pub(super) result: Result<(), ClusterError>,
    /// The images that containerd's store has received, which have no names yet.
    pub(super) images: Vec<IndexedImage>,
}

/// Sends the archive of `source`, or else an `excerpt` of it, and returns the result of each recipient.
pub(super) async fn send_to_engines(
    source: &ImageSource,
    excerpt: Option<Reading<'_>>,
    recipients: &[Recipient<'_>],
    cancel: &CancellationToken,
) -> Vec<Load> {
    if recipients.is_empty() {
        return Vec::new();
    }
    let all_sent = CancellationToken::new();
    let mut lanes = Vec::new();
    let mut loads = Vec::new();
    for Recipient { node, step, without } in recipients {
        let (pieces, taken) = channel(AHEAD);
        let abandoned = cancel.child_token();
        loads.push(load_stream(&node.engine, taken, abandoned.clone(), &all_sent));
        let filter = TarFilter::new(without.clone());
        lanes.push(Lane {
            node,
            step,
            filter: if node.store == ImageStore::Containerd {
                filter.without_end()
            } else {
                filter
            },
            images: Vec::new(),
            pieces: Some(pieces),
            stalled: false,
            abandoned,
        });
    }
    let feeding = async {
        let fed = feed_lanes(source, excerpt, &mut lanes, cancel).await;
        if let Err(error) = &fed {
            // The error tells engines that the archive is incomplete.
            let broken = || Err(io::Error::other(error.to_string()));
            let open = lanes.iter().filter_map(|lane| lane.pieces.as_ref());
            join_all(open.map(|pieces| timeout(scaled(STALL_TIMEOUT), pieces.send(broken()))))
                .await;
        }
        lanes.iter_mut().for_each(|lane| lane.pieces = None);
        // From now on, no accepted piece shows that an engine still works, so its time is limited.
        all_sent.cancel();
        fed
    };
    let (fed, loaded) = tokio::join!(feeding, join_all(loads));
    let fed = fed.map_err(Arc::new);
    let ended = lanes.into_iter().zip(loaded).map(|(lane, loaded)| {
        let result = match (&fed, loaded) {
            (Err(error), _) => Err(to_source_error(error)),
            (Ok(()), Err(_)) if lane.stalled => {
                Err(ImageError::Stalled { within: scaled(STALL_TIMEOUT) }.into())
            }
            (Ok(()), loaded) => loaded,
        };
        Load { result, images: lane.images }
    });
    ended.collect()
}

/// Returns the error of one recipient after a failure of the source.
pub(super) fn to_source_error(error: &Arc<ImageError>) -> ClusterError {
    match error.is_cancelled() {
        true => ClusterError::Cancelled,
        false => ImageError::Source(error.clone()).into(),
    }
}

struct Lane<'a> {
    node: &'a Node,
    step: &'a Span,
    filter: TarFilter,
    images: Vec<IndexedImage>,
    /// `None` once nothing more is sent.
    pieces: Option<Sender<io::Result<Bytes>>>,
    stalled: bool,
    abandoned: CancellationToken,
}

impl Lane<'_> {
    /// Sends the parts of a piece that the engine needs.
    async fn pass(&mut self, piece: Bytes) {
        for part in self.filter.pass(piece) {
            self.send(Ok(part)).await;
        }
    }

    /// Sends the end of the archive.
    async fn end(&mut self, source: &ImageSource) {
        if let Some(rest) = self.filter.end() {
            self.send(Ok(rest)).await;
        }
        if self.node.store == ImageStore::Containerd {
            let index = write_index(source, self.filter.listing(), &self.node.images);
            let tail = index.map(|(tail, images)| {
                self.images = images;
                tail.into()
            });
            self.send(tail).await;
        }
        self.step.progress("unpacking");
    }

    /// Sends a piece. Nothing more is sent to an engine that has ended early, or that accepts no data.
    async fn send(&mut self, piece: io::Result<Bytes>) {
        let Some(pieces) = &self.pieces else { return };
        match timeout(scaled(STALL_TIMEOUT), pieces.send(piece)).await {
            Ok(Ok(())) => {}
            // The engine's response has the reason.
            Ok(Err(_)) => self.pieces = None,
            Err(_) => {
                self.stalled = true;
                self.abandoned.cancel();
                self.pieces = None;
            }
        }
    }
}

/// Loads an archive into an engine while its pieces arrive.
async fn load_stream(
    engine: &Engine,
    taken: Receiver<io::Result<Bytes>>,
    abandoned: CancellationToken,
    all_sent: &CancellationToken,
) -> Result<(), ClusterError> {
    let pieces = stream::unfold(taken, async |mut taken| Some((taken.recv().await?, taken)));
    let too_long = async {
        all_sent.cancelled().await;
        tokio::time::sleep(scaled(FINISH_TIMEOUT)).await;
    };
    tokio::select! {
        loaded = engine.load_images(Box::pin(pieces), &abandoned) => Ok(loaded?),
        () = too_long => Err(ImageError::Endless { within: scaled(FINISH_TIMEOUT) }.into()),
    }
}

/// Reads the source, and sends each piece to all engines before reading the next one.
async fn feed_lanes(
    source: &ImageSource,
    excerpt: Option<Reading<'_>>,
    lanes: &mut [Lane<'_>],
    cancel: &CancellationToken,
) -> Result<(), ImageError> {
    let mut reading = match excerpt {
        Some(excerpt) => excerpt,
        None => Reading::begin(source, cancel).await?,
    };
    let total = source.size();
    let mut sent = 0;
    let mut shown = Instant::now();
    while let Some(piece) = reading.next().await? {
        sent += piece.len() as u64;
        // The slowest engine sets the pace. Otherwise the rest of the archive would wait in memory.
        join_all(lanes.iter_mut().map(|lane| lane.pass(piece.clone()))).await;
        if cancel.is_cancelled() {
            return Err(ImageError::Cancelled);
        }
        if lanes.iter().all(|lane| lane.pieces.is_none()) {
            return Ok(());
        }
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            let megabytes = format!("{} MB", sent / 1_000_000);
            for lane in lanes.iter().filter(|lane| lane.pieces.is_some()) {
                lane.step.progress_of(megabytes.clone(), sent.min(total), total);
            }
        }
    }
    join_all(lanes.iter_mut().map(|lane| lane.end(source))).await;
    Ok(())
}

#[cfg(test)]
mod tests;

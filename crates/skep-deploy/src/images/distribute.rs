//! Sends one archive, which is read once, to several engines of local machines in parallel.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{future::join_all, stream};
use skep_access::error::image::ImageError;
use skep_context::scaled;
use skep_engine::image::Bytes;
use skep_model::Span;
use tokio::{
    sync::mpsc::{Sender, channel},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    reading::Reading,
    recipient::{Load, NodeArchive, Recipient, load_stream, to_source_error},
    source::ImageSource,
};

/// The maximum number of queued pieces for one engine.
const AHEAD: usize = 8;

/// The time limit for an engine to accept a piece.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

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
    for recipient in recipients {
        let (pieces, taken) = channel(AHEAD);
        let taken = stream::unfold(taken, async |mut taken| Some((taken.recv().await?, taken)));
        let abandoned = cancel.child_token();
        lanes.push(Lane {
            step: recipient.step,
            archive: NodeArchive::new(recipient),
            pieces: Some(pieces),
            stalled: false,
            abandoned: abandoned.clone(),
        });
        let all_sent = &all_sent;
        loads.push(async move {
            load_stream(&recipient.node.engine, Box::pin(taken), all_sent, &abandoned).await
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
        lane.archive.into_load(result)
    });
    ended.collect()
}

struct Lane<'a> {
    step: &'a Span,
    archive: NodeArchive<'a>,
    /// `None` once nothing more is sent.
    pieces: Option<Sender<io::Result<Bytes>>>,
    stalled: bool,
    abandoned: CancellationToken,
}

impl Lane<'_> {
    /// Sends the parts of a piece that the engine needs.
    async fn pass(&mut self, piece: Bytes) {
        for part in self.archive.pass(piece) {
            self.send(Ok(part)).await;
        }
    }

    /// Sends the end of the archive.
    async fn end(&mut self, source: &ImageSource) {
        match self.archive.end(source) {
            Ok(parts) => {
                for part in parts {
                    self.send(Ok(part)).await;
                }
            }
            Err(error) => self.send(Err(error)).await,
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

/// Reads the source, and sends each piece to all engines before reading the next one.
async fn feed_lanes(
    source: &ImageSource,
    excerpt: Option<Reading<'_>>,
    lanes: &mut [Lane<'_>],
    cancel: &CancellationToken,
) -> Result<(), ImageError> {
    let mut reading = Reading::begin_unless(excerpt, source, cancel).await?;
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

//! Sends one archive, which is read once, to several engines in parallel.

use std::{
    collections::HashSet,
    fmt::Display,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{future::join_all, stream};
use skep_access::{ClusterError, error::image::ImageError};
use skep_context::{Context, scaled};
use skep_engine::{Engine, EngineStream, image::Bytes};
use skep_model::Span;
use tokio::{
    fs::File,
    io::{AsyncReadExt as _, AsyncSeekExt as _, Take},
    sync::mpsc::{Receiver, Sender, channel},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{source::ImageSource, tar_filter::TarFilter};

/// The size of the pieces that are read from a file.
const PIECE: usize = 256 << 10;

/// The maximum number of queued pieces for one engine.
const AHEAD: usize = 8;

/// The time limit for an engine to accept a piece.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The time limit for an engine after the last piece.
const FINISH_TIMEOUT: Duration = Duration::from_secs(600);

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Sends the content of `source` to engines, except the files in `without`. Returns the result of each engine.
pub(super) async fn send_to_engines(
    source: &ImageSource,
    without: HashSet<String>,
    machines: &[(impl Display + Sync, Engine)],
    context: Context<'_>,
) -> Vec<Result<(), ClusterError>> {
    let Context { events, cancel, .. } = context;
    if machines.is_empty() {
        return Vec::new();
    }
    let all_sent = CancellationToken::new();
    let mut lanes = Vec::new();
    let mut loads = Vec::new();
    for (machine, engine) in machines {
        let (pieces, taken) = channel(AHEAD);
        let step = events.step(machine, format!("loading {}", source.label()));
        let abandoned = cancel.child_token();
        loads.push(load_stream(engine, taken, abandoned.clone(), &all_sent));
        lanes.push(Lane { pieces: Some(pieces), stalled: false, abandoned, step });
    }
    let feeding = async {
        let fed = feed_lanes(source, TarFilter::new(without), &mut lanes, cancel).await;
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
            (Err(error), _) if error.is_cancelled() => Err(ClusterError::Cancelled),
            (Err(error), _) => Err(ImageError::Source(error.clone()).into()),
            (Ok(()), Err(_)) if lane.stalled => {
                Err(ImageError::Stalled { within: scaled(STALL_TIMEOUT) }.into())
            }
            (Ok(()), loaded) => loaded,
        };
        lane.step.end_with(result)
    });
    ended.collect()
}

struct Lane {
    /// `None` once nothing more is sent.
    pieces: Option<Sender<io::Result<Bytes>>>,
    stalled: bool,
    abandoned: CancellationToken,
    step: Span,
}

impl Lane {
    /// Sends a piece. Nothing more is sent to an engine that has ended early, or that accepts no data.
    async fn send(&mut self, piece: Bytes) {
        let Some(pieces) = &self.pieces else { return };
        match timeout(scaled(STALL_TIMEOUT), pieces.send(Ok(piece))).await {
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
    mut sieve: TarFilter,
    lanes: &mut [Lane],
    cancel: &CancellationToken,
) -> Result<(), ImageError> {
    let mut reading = Reading::begin(source, cancel).await?;
    let total = source.size();
    let mut sent = 0;
    let mut shown = Instant::now();
    while let Some(piece) = reading.next().await? {
        sent += piece.len() as u64;
        // The slowest engine sets the pace. Otherwise the rest of the archive would wait in memory.
        for piece in sieve.pass(piece) {
            join_all(lanes.iter_mut().map(|lane| lane.send(piece.clone()))).await;
        }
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
    if let Some(rest) = sieve.end() {
        join_all(lanes.iter_mut().map(|lane| lane.send(rest.clone()))).await;
    }
    for lane in lanes.iter() {
        lane.step.progress("unpacking");
    }
    Ok(())
}

enum Reading<'a> {
    Host(EngineStream),
    File { path: &'a std::path::Path, file: Take<File>, tail: &'a [u8] },
}

impl<'a> Reading<'a> {
    async fn begin(
        source: &'a ImageSource,
        cancel: &CancellationToken,
    ) -> Result<Self, ImageError> {
        match source {
            ImageSource::Host(host) => {
                Ok(Self::Host(host.engine.save_image(&host.name, cancel).await?))
            }
            ImageSource::File(archive) => {
                let unread = |source| read_error(&archive.path, source);
                // The clone shares its position with the file, so there is only one reader at a time.
                let mut file = File::from_std(archive.file.try_clone().map_err(unread)?);
                file.rewind().await.map_err(unread)?;
                let file = file.take(archive.length);
                Ok(Self::File { path: &archive.path, file, tail: &archive.tail })
            }
        }
    }

    async fn next(&mut self) -> Result<Option<Bytes>, ImageError> {
        match self {
            Self::Host(stream) => Ok(stream.next().await?),
            Self::File { path, file, tail } => {
                let mut piece = Vec::with_capacity(PIECE);
                let mut part = file.take(PIECE as u64);
                part.read_to_end(&mut piece).await.map_err(|source| read_error(path, source))?;
                // A file that was cut between two entries would be loaded as a complete archive.
                if piece.is_empty() && file.limit() > 0 {
                    return Err(ImageError::Shortened { path: (*path).to_owned() });
                }
                if piece.is_empty() {
                    piece.extend(std::mem::take(tail));
                }
                Ok(Some(Bytes::from(piece)).filter(|piece| !piece.is_empty()))
            }
        }
    }
}

fn read_error(path: &std::path::Path, source: io::Error) -> ImageError {
    ImageError::Unreadable { path: path.to_owned(), source }
}

#[cfg(test)]
mod tests;

//! Reads the archive of a source in pieces.

use std::{collections::HashSet, io, path::Path, vec};

use skep_access::error::image::ImageError;
use skep_engine::{
    ApiVersion, EngineStream,
    image::{Bytes, ImageStore},
};
use tokio::{
    fs::File,
    io::{AsyncReadExt as _, AsyncSeekExt as _, Take},
};
use tokio_util::sync::CancellationToken;

use super::{ImageSource, download::Export, layers::Layer, tar_filter::TarFilter};

/// The size of the pieces that are read from a file.
const PIECE: usize = 256 << 10;

/// The maximum size of the files of an export that stay in memory, in bytes.
const KEPT: u64 = 128 << 20;

/// From this version on (Engine 25), the classic store names the layers of an export by their digests.
const DIGEST_PATHS_API: ApiVersion = ApiVersion { major: 1, minor: 44 };

/// Where the layers are in the archive of a source.
#[derive(Default)]
pub(super) struct LayerPaths {
    layers: Vec<Layer>,
    /// The archive without its large files, and their paths, if it had to be read.
    excerpt: Option<(Vec<Bytes>, HashSet<String>)>,
}

impl LayerPaths {
    /// containerd's store names layers by the digests of their compressed form, which only the end of its export has.
    /// So that is read in advance. Its small files are kept, because after a small change nothing else is needed.
    ///
    /// The export of an older engine is also read in advance if its top layer is among those that a node is `spared`,
    /// because the path of that layer cannot be computed.
    pub(super) async fn find(
        source: &ImageSource,
        spared: &[HashSet<String>],
        cancel: &CancellationToken,
    ) -> Result<Self, ImageError> {
        let is_compressed = match source {
            ImageSource::Host(host) => {
                host.engine.info_with_store(cancel).await?.1 == ImageStore::Containerd
            }
            ImageSource::File(_) => false,
        };
        if !is_compressed && !has_unknown_path(source, spared) {
            return Ok(Self { layers: source.layers(), excerpt: None });
        }
        let mut reading = Reading::begin(source, cancel).await?;
        let mut filter =
            TarFilter::new(HashSet::new()).with_limit(if is_compressed { KEPT } else { 0 });
        let mut kept = Vec::new();
        while let Some(piece) = reading.next().await? {
            kept.extend(filter.pass(piece));
        }
        kept.extend(filter.end());
        let listing = filter.into_listing();
        let paths = listing.parse_manifests().into_iter().take(1).flat_map(|one| one.layers);
        let ids = source.images().into_iter().flatten();
        let layers = ids.zip(paths).map(|(id, path)| Layer { id: id.into(), path }).collect();
        // The index for an older export needs the sizes of all layers, which an excerpt lacks.
        Ok(Self { layers, excerpt: is_compressed.then_some((kept, listing.omitted)) })
    }

    /// Returns the paths of the layers with these IDs.
    pub(super) fn select(&self, ids: &HashSet<String>) -> HashSet<String> {
        let layers = self.layers.iter().filter(|layer| ids.contains(&layer.id));
        layers.map(|layer| layer.path.clone()).collect()
    }

    /// Returns the archive from memory, if that has all files that are needed.
    pub(super) fn into_excerpt(self, is_needed: impl Fn(&str) -> bool) -> Option<Reading<'static>> {
        let (kept, omitted) = self.excerpt?;
        (!omitted.iter().any(|path| is_needed(path))).then(|| Reading::Memory(kept.into_iter()))
    }
}

fn has_unknown_path(source: &ImageSource, spared: &[HashSet<String>]) -> bool {
    let ImageSource::Host(host) = source else { return false };
    let top = source.images().concat().pop();
    host.engine.api_version() < DIGEST_PATHS_API
        && top.is_some_and(|top| spared.iter().any(|layers| layers.contains(top)))
}

pub(super) enum Reading<'a> {
    Host(EngineStream),
    Download(Box<Export>),
    Memory(vec::IntoIter<Bytes>),
    File { path: &'a Path, file: Take<File>, tail: &'a [u8] },
}

impl<'a> Reading<'a> {
    /// Returns the `excerpt` if there is one, and otherwise begins to read the source.
    pub(super) async fn begin_unless(
        excerpt: Option<Self>,
        source: &'a ImageSource,
        cancel: &CancellationToken,
    ) -> Result<Self, ImageError> {
        match excerpt {
            Some(excerpt) => Ok(excerpt),
            None => Self::begin(source, cancel).await,
        }
    }

    async fn begin(
        source: &'a ImageSource,
        cancel: &CancellationToken,
    ) -> Result<Self, ImageError> {
        match source {
            ImageSource::Host(host) => match host.download(cancel).await? {
                Some(download) => {
                    Ok(Self::Download(download.open().map_err(download_error)?.into()))
                }
                None => Ok(Self::Host(host.engine.save_image(&host.name, cancel).await?)),
            },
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

    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, ImageError> {
        match self {
            Self::Host(stream) => Ok(stream.next().await?),
            Self::Download(export) => export.next().await.map_err(download_error),
            Self::Memory(pieces) => Ok(pieces.next()),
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

fn download_error(source: io::Error) -> ImageError {
    ImageError::Download(source.into())
}

fn read_error(path: &Path, source: io::Error) -> ImageError {
    ImageError::Unreadable { path: path.to_owned(), source }
}

//! A node that gets an archive of images, and the parts of that archive which it needs.

use std::{collections::HashSet, io, sync::Arc, time::Duration};

use skep_access::{ClusterError, error::image::ImageError};
use skep_context::scaled;
use skep_engine::{
    Engine,
    image::{Bytes, ImageStore, Pieces},
};
use skep_model::Span;
use tokio_util::sync::CancellationToken;

use super::{
    Node,
    oci_index::{IndexedImage, write_index},
    source::ImageSource,
    tar_filter::TarFilter,
};

/// The time limit for an engine after the last piece.
const FINISH_TIMEOUT: Duration = Duration::from_secs(600);

/// A node that gets an archive.
#[derive(Clone)]
pub(super) struct Recipient<'a> {
    pub(super) node: &'a Node,
    /// Shows the progress.
    pub(super) step: &'a Span,
    /// The files that it does not get.
    pub(super) without: HashSet<String>,
}

/// What an engine has done with an archive.
#[derive(Debug)]
pub(super) struct Load {
    pub(super) result: Result<(), ClusterError>,
    /// The images that containerd's store has received, which have no names yet.
    pub(super) images: Vec<IndexedImage>,
    /// The paths of the layers that containerd's store has received.
    pub(super) layers: HashSet<String>,
}

/// Turns the archive of a source into the archive of one recipient.
pub(super) struct NodeArchive<'a> {
    node: &'a Node,
    filter: TarFilter,
    /// The images of the index that [`end`](Self::end) has written.
    images: Vec<IndexedImage>,
}

impl<'a> NodeArchive<'a> {
    pub(super) fn new(Recipient { node, without, .. }: &Recipient<'a>) -> Self {
        let filter = TarFilter::new(without.clone());
        let has_index = node.store == ImageStore::Containerd;
        let filter = if has_index { filter.without_end() } else { filter };
        Self { node, filter, images: Vec::new() }
    }

    /// Returns the parts of a piece that the node needs.
    pub(super) fn pass(&mut self, piece: Bytes) -> Vec<Bytes> {
        self.filter.pass(piece)
    }

    /// Returns the end of the archive.
    pub(super) fn end(&mut self, source: &ImageSource) -> io::Result<Vec<Bytes>> {
        let mut parts = Vec::from_iter(self.filter.end());
        if self.node.store == ImageStore::Containerd {
            let (tail, images) = write_index(source, self.filter.listing(), &self.node.images)?;
            self.images = images;
            parts.push(tail.into());
        }
        Ok(parts)
    }

    /// Returns the engine's `result` with the content of the archive.
    pub(super) fn into_load(self, result: Result<(), ClusterError>) -> Load {
        let listing = self.filter.into_listing();
        let mut layers =
            HashSet::from_iter(listing.parse_manifests().into_iter().flat_map(|one| one.layers));
        layers.retain(|path| !listing.omitted.contains(path));
        Load { result, images: self.images, layers }
    }
}

/// Loads an archive into an engine while its pieces arrive. Once all are sent, no accepted piece shows that the engine still
/// works, so its time is limited.
pub(super) async fn load_stream(
    engine: &Engine,
    pieces: Pieces,
    all_sent: &CancellationToken,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let too_long = async {
        all_sent.cancelled().await;
        tokio::time::sleep(scaled(FINISH_TIMEOUT)).await;
    };
    tokio::select! {
        loaded = engine.load_images(pieces, cancel) => Ok(loaded?),
        () = too_long => Err(ImageError::Endless { within: scaled(FINISH_TIMEOUT) }.into()),
    }
}

/// Returns the error of one recipient after a failure of the source.
pub(super) fn to_source_error(error: &Arc<ImageError>) -> ClusterError {
    match error.is_cancelled() {
        true => ClusterError::Cancelled,
        false => ImageError::Source(error.clone()).into(),
    }
}

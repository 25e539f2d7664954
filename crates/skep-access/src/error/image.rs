//! Errors of loading images onto machines.

use std::{fmt, io, path::PathBuf, sync::Arc, time::Duration};

use skep_engine::EngineError;
use skep_model::MachineName;

use super::archive::ArchiveError;

/// Why an image cannot be loaded onto a machine.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImageError {
    #[error("`{text}` is neither a file nor the name of an image")]
    NoName { text: String },
    #[error(
        "{image} is neither an image of the host's engine nor a file: `docker image ls` lists the \
         images"
    )]
    NotFound { image: String },
    #[error("{image} is an image for {os}, not for linux")]
    System { image: String, os: String },
    #[error("{image} is for {architecture}, but {machine} is {own}: nothing was copied")]
    Architecture { image: String, architecture: String, machine: MachineName, own: String },
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error("{} cannot be read: {source}", .path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("{} was truncated while it was read", .path.display())]
    Shortened { path: PathBuf },
    /// The temporary file with an image's compressed layers cannot be written.
    #[error("cannot write the compressed image to {}: {source}", .directory.display())]
    Unwritable { directory: PathBuf, source: io::Error },
    /// The export of an image did not arrive from the existing host that has it.
    #[error("cannot download the image")]
    Download(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The index for containerd's image store cannot be written.
    #[error(transparent)]
    Index(io::Error),
    /// The disk of a machine is too full for some images.
    #[error(fmt = no_space)]
    NoSpace {
        /// Each image with its size in bytes.
        images: Vec<(String, u64)>,
        /// In bytes, if the machine has reported it.
        free: Option<u64>,
        /// The images that the machine has nevertheless.
        loaded: Vec<String>,
    },
    #[error("its engine accepted no data for {} s", .within.as_secs())]
    Stalled { within: Duration },
    #[error("its engine received all data but did not finish within {} s", .within.as_secs())]
    Endless { within: Duration },
    /// A node has stopped answering during a transfer.
    #[error("cannot send {image} to {node}")]
    Interrupted { image: String, node: String, source: Box<dyn std::error::Error + Send + Sync> },
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    /// The source failed, and with it the transfer to every machine.
    #[error(transparent)]
    Source(Arc<ImageError>),
    #[error("interrupted")]
    Cancelled,
}

fn no_space(
    images: &[(String, u64)],
    free: &Option<u64>,
    loaded: &[String],
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    // An engine keeps the archive while it unpacks it.
    let needs = |(image, size): &(String, u64)| {
        format!("{image} needs {} MB while it is loaded", (2 * size).div_ceil(1_000_000))
    };
    write!(
        f,
        "no space left on device: {}",
        images.iter().map(needs).collect::<Vec<_>>().join(", ")
    )?;
    if let Some(free) = free {
        write!(f, "; {} MB are free", free / 1_000_000)?;
    }
    if loaded.is_empty() { Ok(()) } else { write!(f, "; it has {}", loaded.join(", ")) }
}

impl ImageError {
    /// Returns whether a cancellation is the cause.
    pub fn is_cancelled(&self) -> bool {
        matches!(self, ImageError::Cancelled | ImageError::Engine(EngineError::Cancelled { .. }))
    }
}

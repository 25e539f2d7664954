//! Errors of image archives, and the limits that they name.

use std::{io, path::PathBuf};

/// The maximum size of an entry's additional header, in bytes: a long name, or a few attributes.
pub const LONGEST_HEADER: u64 = 1 << 20;

/// The maximum number of files in an archive. An image has at most 127 layers, of three files each.
pub const MOST_ENTRIES: usize = 100_000;

/// The maximum number of images in an archive.
pub const MOST_IMAGES: usize = 1000;

/// The maximum size of all JSON files that are read from an archive, in bytes.
pub const LONGEST_IN_ALL: u64 = 64 << 20;

/// Why a file is not an archive that can be loaded.
#[derive(Debug, thiserror::Error)]
#[error("{} {what}", .path.display())]
pub struct ArchiveError {
    /// Its path, or `standard input`.
    pub path: PathBuf,
    /// The problem, as a text that follows the path.
    #[source]
    pub what: ArchiveProblem,
}

/// The problem of an archive.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveProblem {
    #[error("does not exist")]
    Absent,
    #[error("cannot be read: {0}")]
    Unreadable(#[source] io::Error),
    /// A part of it cannot be read.
    #[error("cannot be read: {0}")]
    UnreadablePart(io::ErrorKind),
    #[error("cannot be sent: {0}")]
    Unsendable(#[source] io::Error),
    #[error("is compressed with bzip2: unpack it first, as with `bunzip2`")]
    Compressed,
    #[error("cannot be unpacked: {0}")]
    Unpacked(#[source] io::Error),
    /// It is compressed or comes from a pipe, and there is no space for its unpacked copy.
    #[error(
        "has more than {} MB unpacked, and {} is full: free some space",
        .limit / 1_000_000, .directory.display()
    )]
    NoRoom { limit: u64, directory: PathBuf },
    #[error("is empty")]
    Empty,
    #[error("is not a tar archive, or is damaged")]
    NoTar,
    #[error(
        "is not an image archive: it has neither manifest.json nor index.json; create one with \
         `docker save`"
    )]
    NoManifest,
    #[error("is not an image archive: it has more than {} files", MOST_ENTRIES)]
    ManyFiles,
    #[error("is damaged: it has a header of {size} bytes; the limit is {}", LONGEST_HEADER)]
    LongHeader { size: u64 },
    #[error("is truncated: it ends after {length} bytes of {end}")]
    Truncated { length: u64, end: u64 },
    #[error("is incomplete: {part} is missing")]
    Missing { part: String },
    #[error("is damaged: {part} has {size} bytes")]
    LongPart { part: String, size: u64 },
    #[error("is damaged: more than {} bytes of JSON belong to its images", LONGEST_IN_ALL)]
    LongInAll,
    #[error("is damaged: {part} is not valid JSON")]
    NoJson { part: String },
    #[error("has more than {} images in it", MOST_IMAGES)]
    ManyImages,
    #[error("has an image for {os}, not for linux")]
    System { os: String },
    #[error("contains no image")]
    NoImage,
    #[error("contains no image for linux")]
    NoneForLinux,
}

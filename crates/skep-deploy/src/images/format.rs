//! The parts of an archive of images that skep both reads and writes.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom},
};

use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::digests::format_digest;

/// The annotations with an image's name: containerd's, and the OCI's own.
pub(super) const NAME_KEYS: [&str; 2] =
    ["io.containerd.image.name", "org.opencontainers.image.ref.name"];

/// The first bytes of gzip and zstd, the compressions of layers in the OCI Image Specification.
const MAGIC_NUMBERS: [&[u8]; 2] = [b"\x1f\x8b\x08", b"\x28\xb5\x2f\xfd"];

/// An entry of an archive's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Manifest {
    pub(super) config: String,
    #[serde(default)]
    pub(super) repo_tags: Option<Vec<String>>,
    #[serde(default)]
    pub(super) layers: Vec<String>,
}

/// A file of an archive by its content.
#[derive(Debug, Clone)]
pub(super) struct Blob {
    pub(super) digest: String,
    pub(super) size: u64,
}

impl Blob {
    /// Digests a part of a file, if it is compressed.
    pub(super) fn of_compressed(
        mut file: &File,
        position: u64,
        size: u64,
    ) -> io::Result<Option<Self>> {
        file.seek(SeekFrom::Start(position))?;
        let mut part = BufReader::with_capacity(64 << 10, file.take(size));
        let start = part.fill_buf()?;
        if !MAGIC_NUMBERS.iter().any(|magic| start.starts_with(magic)) {
            return Ok(None);
        }
        let mut digest = Sha256::new();
        while let piece @ [_, ..] = part.fill_buf()? {
            digest.update(piece);
            let length = piece.len();
            part.consume(length);
        }
        Ok(Some(Self { digest: format_digest(&digest.finalize()), size }))
    }
}

/// Returns a tar archive of these paths and contents.
pub(super) fn write_tar(files: &[(String, String)]) -> io::Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, path, content.as_bytes())?;
    }
    tar.into_inner()
}

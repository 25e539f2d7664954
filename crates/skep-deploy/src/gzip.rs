//! Compresses what is sent to a node, and unpacks what a node sends.

use std::io::{self, Read as _, Write as _};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};

/// Returns the pieces as one gzip file.
pub(crate) fn compress(pieces: &[impl AsRef<[u8]>], level: Compression) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    pieces.iter().try_for_each(|piece| encoder.write_all(piece.as_ref()))?;
    encoder.finish()
}

/// Returns the first `limit` bytes of a gzip file's content.
pub(crate) fn decompress(file: &[u8], limit: u64) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    GzDecoder::new(file).take(limit).read_to_end(&mut content)?;
    Ok(content)
}

//! Compresses what is sent to a node.

use std::io::{self, Write as _};

use flate2::{Compression, write::GzEncoder};

/// Returns the pieces as one gzip file.
pub(crate) fn compress(pieces: &[impl AsRef<[u8]>], level: Compression) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    pieces.iter().try_for_each(|piece| encoder.write_all(piece.as_ref()))?;
    encoder.finish()
}

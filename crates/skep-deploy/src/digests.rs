//! SHA-256 digests as text.

use sha2::{Digest as _, Sha256};

/// Returns the digest of some content: `sha256:abc`.
pub(crate) fn content_digest(content: impl AsRef<[u8]>) -> String {
    format_digest(&Sha256::digest(content))
}

pub(crate) fn format_digest(digest: &[u8]) -> String {
    let hex: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{hex}")
}

/// Returns twelve hexadecimal digits.
pub fn short_digest(content: impl AsRef<[u8]>) -> String {
    content_digest(content)["sha256:".len()..][..12].to_owned()
}

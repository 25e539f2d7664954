//! Archives of container images for services in tests. `cargo xtask images` builds them.

use std::path::PathBuf;

/// The archive of `nginx-1.22`, `nginx-1.26`, `ping-latest` or `caddy-2`.
///
/// # Panics
/// If it was not built.
pub fn archive(name: &str) -> PathBuf {
    let path = crate::lab::target().join("images").join(format!("{name}.tar"));
    assert!(path.is_file(), "{} is not there: make it with `cargo xtask images`", path.display());
    path
}

//! Archives of container images for services in tests. `cargo xtask e2e` builds them.

use std::path::PathBuf;

/// The archive of an image, such as `nginx-1.26` for `localhost/nginx:1.26`.
///
/// # Panics
/// If it was not built.
pub fn archive(name: &str) -> PathBuf {
    let path = crate::lab::target().join("images").join(format!("{name}.tar"));
    assert!(path.is_file(), "{} is not there: make it with `cargo xtask e2e`", path.display());
    path
}

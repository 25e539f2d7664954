//! A built guest system.

use std::{path::PathBuf, time::SystemTime};

use serde::{Deserialize, Serialize};

/// A built guest system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    /// The digest of its definition, 64 hex digits.
    pub digest: String,
    /// The root file system, as an uncompressed tar.
    pub rootfs: PathBuf,
    /// The size of this tar, in bytes.
    pub size: u64,
    /// The distribution's release: `Debian trixie`.
    pub release: String,
    /// Debian's name of the architecture.
    pub architecture: String,
    /// The version of the engine's package, if known.
    pub engine: Option<String>,
    pub built: SystemTime,
}

/// The newest supported schema of `image.json`.
pub(crate) const SCHEMA: u64 = 1;

/// `image.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    schema: u64,
    pub(crate) size: u64,
    pub(crate) release: String,
    pub(crate) architecture: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) engine: Option<String>,
}

impl Record {
    pub(crate) fn new(
        size: u64,
        release: String,
        architecture: String,
        engine: Option<String>,
    ) -> Self {
        Self { schema: SCHEMA, size, release, architecture, engine }
    }
}

//! The forms of a guest system.

use serde::{Deserialize, Serialize};

/// What a guest system is packaged for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Kind {
    /// A root file system for a container engine.
    Container,
    /// A kernel, an initramfs and a base disk.
    Vm,
    /// A bootable ISO, which VirtualBox needs.
    Iso,
}

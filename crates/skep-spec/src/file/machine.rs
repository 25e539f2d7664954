//! The properties of machines in a cluster file.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_model::{Bytes, Mount, Size};

use super::{Engine, written};

/// Properties of a machine. Sizes are "1024M", "2G"; a number is in megabytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Machine {
    #[serde(with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub memory: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus: Option<u32>,
    /// The maximum size of its disk (qemu).
    #[serde(with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub disk: Option<Bytes>,
    /// Directories of this host to mount: "src:/srv/src", "data:/srv/data:ro".
    #[serde(with = "written::some_list", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<String>>")]
    pub mounts: Option<Vec<Mount>>,
    /// A script to run as root in a new machine, and again whenever the script has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub script: Option<PathBuf>,
    /// Settings of its engine, and no others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<Engine>,
}

impl Machine {
    /// Returns these properties, with omitted ones from `other`.
    pub(super) fn or(self, other: &Self) -> Self {
        Self {
            memory: self.memory.or(other.memory),
            cpus: self.cpus.or(other.cpus),
            disk: self.disk.or(other.disk),
            mounts: self.mounts.or_else(|| other.mounts.clone()),
            script: self.script.or_else(|| other.script.clone()),
            engine: self.engine.or_else(|| other.engine.clone()),
        }
    }

    pub(super) fn size(&self) -> Size {
        let bytes = |size: Option<Bytes>| size.map(|Bytes(bytes)| bytes);
        Size { memory: bytes(self.memory), cpus: self.cpus, disk: bytes(self.disk) }
    }
}

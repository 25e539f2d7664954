//! The properties of machines in a cluster file.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_model::{Bytes, EngineVersion, Mount, Size};
use toml::de::{DeTable, DeValue};

use super::{Engine, FileError, written};

const VERSION_KEY: &str = "engine-version";

/// Properties of a machine. Sizes are "1024M", "2G"; a number is in megabytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(rename = "Machine")]
pub(crate) struct WrittenMachine {
    #[serde(with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(super) memory: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cpus: Option<u32>,
    /// The maximum size of its disk (qemu).
    #[serde(with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(super) disk: Option<Bytes>,
    /// Directories of this host to mount: "src:/srv/src", "data:/srv/data:ro".
    #[serde(with = "written::some_list", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<String>>")]
    pub(super) mounts: Option<Vec<Mount>>,
    /// A script to run as root in a new machine, and again whenever the script has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) script: Option<PathBuf>,
    /// Settings of its engine, and no others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) engine: Option<Engine>,
    /// The version of its Docker Engine: "28", "28.5" or "28.5.2".
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("type" = ["string", "number"]))]
    pub(super) engine_version: Option<EngineVersion>,
}

impl WrittenMachine {
    /// Returns these properties, with omitted ones from `other`.
    pub(super) fn or(self, other: &Self) -> Self {
        Self {
            memory: self.memory.or(other.memory),
            cpus: self.cpus.or(other.cpus),
            disk: self.disk.or(other.disk),
            mounts: self.mounts.or_else(|| other.mounts.clone()),
            script: self.script.or_else(|| other.script.clone()),
            engine: self.engine.or_else(|| other.engine.clone()),
            engine_version: self.engine_version.or(other.engine_version),
        }
    }

    pub(super) fn size(&self) -> Size {
        let bytes = |size: Option<Bytes>| size.map(|Bytes(bytes)| bytes);
        Size { memory: bytes(self.memory), cpus: self.cpus, disk: bytes(self.disk) }
    }
}

/// Turns each `engine-version` in a file's `text` into a string. Without quotes it is a number, and 20.10 is not 20.1.
pub(super) fn quote_engine_versions<'t>(
    root: &mut DeTable<'t>,
    text: &'t str,
) -> Result<(), FileError> {
    if let Some((key, _)) = root.get_key_value(VERSION_KEY) {
        let problem = format!("`{VERSION_KEY}` belongs in [machine] or a [[node]]");
        return Err(FileError::at(text, key.span().start, problem));
    }
    let quote = |table: &mut DeValue<'t>| {
        if let DeValue::Table(table) = table
            && let Some(version) = table.get_mut(VERSION_KEY)
            && !version.get_ref().is_str()
        {
            *version.get_mut() =
                DeValue::String(text.get(version.span()).unwrap_or_default().into());
        }
    };
    for (key, value) in root.iter_mut() {
        match (&**key.get_ref(), value.get_mut()) {
            ("machine", table) => quote(table),
            ("node", DeValue::Array(nodes)) => {
                nodes.iter_mut().for_each(|node| quote(node.get_mut()));
            }
            _ => {}
        }
    }
    Ok(())
}

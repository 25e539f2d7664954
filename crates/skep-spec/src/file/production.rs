//! The keys `protect` and `known-hosts`. Programs construct [`File`](super::File), which therefore cannot get
//! fields for them.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::FileError;

/// The keys at the top of a file that [`File`](super::File) does not have.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct ProductionKeys {
    /// Whether deletions of machines, stacks and data need the cluster's name on the command line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) protect: Option<bool>,
    /// A file with the keys of the hosts, in the format of OpenSSH. No other key is trusted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) known_hosts: Option<PathBuf>,
}

impl ProductionKeys {
    pub(crate) fn parse(text: &str) -> Result<Self, FileError> {
        toml::from_str(text).map_err(|error| FileError::of(text, &error))
    }

    pub(super) fn add_to_schema(mut schema: Value) -> Value {
        let own = schemars::schema_for!(Self).to_value();
        for part in ["properties", "$defs"] {
            for (name, value) in own[part].as_object().into_iter().flatten() {
                schema[part][name] = value.clone();
            }
        }
        schema
    }
}

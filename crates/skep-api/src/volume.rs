//! Volumes.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use crate::or_default;

/// A volume of an engine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct Volume {
    pub name: String,
    pub driver: String,
    /// The options of its driver.
    #[serde(deserialize_with = "or_default")]
    pub options: BTreeMap<String, String>,
    /// Plugins may omit it, or write it in a format of their own.
    #[serde(deserialize_with = "or_default")]
    created_at: String,
    usage_data: Option<Usage>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Usage {
    /// -1 if it is unknown.
    size: Option<i64>,
}

impl Volume {
    /// Reads an engine's description. Anything else is a volume without a driver, and so not a local one.
    pub fn read(details: &Value) -> Self {
        Self::deserialize(details).unwrap_or_default()
    }

    /// Whether its files are in the engine's directory.
    pub fn is_local(&self) -> bool {
        self.driver == "local" && self.options.is_empty()
    }

    /// Returns its option `device`.
    pub fn device(&self) -> Option<&str> {
        self.options.get("device").map(String::as_str)
    }

    /// Returns the time of its creation.
    pub fn created(&self) -> Option<Timestamp> {
        self.created_at.parse().ok()
    }

    /// Returns its size in bytes, if that was requested and its driver knows it.
    pub fn size(&self) -> Option<u64> {
        self.usage_data.as_ref()?.size?.try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unknown_values_do_not_hide_a_local_volume() {
        let details = json!({
            "Driver": "local", "Options": null, "CreatedAt": "yesterday", "UsageData": {"Size": -1}
        });
        let volume = Volume::read(&details);
        assert_eq!((volume.is_local(), volume.created(), volume.size()), (true, None, None));
        assert!(!Volume::read(&Value::Null).is_local());
    }
}

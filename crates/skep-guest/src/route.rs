//! A host's entry in the user's SSH configuration: the file `known_hosts.route`, schema 1.
//!
//! Records do not have it, because they are shared with colleagues, whose configurations differ.

use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const SCHEMA: u64 = 1;

/// How the user's own `ssh` finds a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Route {
    /// The name or address for which `ssh` reads the user's configuration.
    pub alias: String,
    /// The `HostName` of the alias, which keeps a host reachable after its entry is deleted.
    pub hostname: Option<String>,
    /// A digest of the `ProxyCommand`, because private addresses repeat behind different proxies.
    pub proxy: Option<String>,
    /// The user that the cluster file or the configuration names now, if it is not the stored one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

impl Route {
    /// Returns a route that leaves everything to the configuration of `alias`.
    pub fn new(alias: impl Into<String>) -> Self {
        Self { alias: alias.into(), hostname: None, proxy: None, user: None }
    }

    /// Returns the content of its file.
    pub fn to_json(&self) -> String {
        let mut value = json!(self);
        value["schema"] = SCHEMA.into();
        format!("{value}\n")
    }

    /// A damaged file counts as none: the pin still protects the login, and the cluster file restores the route.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        let value: Value = skep_read::text(path, skep_read::limit::KEY).ok()?.parse().ok()?;
        Self::deserialize(&value).ok().filter(|_| value["schema"] == SCHEMA)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_1_opens_and_other_content_is_ignored() {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let read = |text: &str| {
            std::fs::write(&path, text).unwrap();
            Route::read(&path)
        };
        let text = r#"{"schema":1,"alias":"web","hostname":"a.example","proxy":null}"#;
        let route = Route { hostname: Some("a.example".into()), ..Route::new("web") };
        assert_eq!(read(text).unwrap(), route);
        assert_eq!(read(&route.to_json()).unwrap(), route);
        assert_eq!([read(&text.replace('1', "2")), read(&text[..20])], [None, None]);
    }
}

//! How `ssh` reaches a host.

use serde::{Deserialize, Serialize};

/// The jump hosts of a host, and its name in the user's SSH configuration.
///
/// [`Access`](crate::Access) and the driver's `Host` cannot get new fields, so their field `jump` holds a whole route as
/// text: `bastion Host=web1 HostName=192.0.2.1`. Jump hosts alone are a route, too. Records store the separate fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Route {
    /// Jump hosts in the format of `ssh -J`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jump: Option<String>,
    /// The name or address for which `ssh` reads the user's configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// The `HostName` of the alias, which keeps a host reachable after its entry is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// A digest of the `ProxyCommand`, because private addresses repeat behind different proxies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

impl Route {
    /// Parses the value of a field `jump`.
    pub fn parse(text: Option<&str>) -> Self {
        let mut route = Self::default();
        let mut others = Vec::new();
        for word in text.iter().flat_map(|text| text.split(' ')) {
            match word.split_once('=') {
                Some(("Host", name)) => route.alias = Some(name.into()),
                Some(("HostName", name)) => route.hostname = Some(name.into()),
                Some(("Proxy", digest)) => route.proxy = Some(digest.into()),
                _ => others.push(word),
            }
        }
        route.jump = (!others.is_empty()).then(|| others.join(" "));
        route
    }

    /// Returns the value for a field `jump`.
    pub fn to_text(&self) -> Option<String> {
        let parts = [
            ("", &self.jump),
            ("Host=", &self.alias),
            ("HostName=", &self.hostname),
            ("Proxy=", &self.proxy),
        ];
        let words =
            parts.iter().filter_map(|(key, value)| Some(format!("{key}{}", value.as_ref()?)));
        words.reduce(|text, word| format!("{text} {word}"))
    }
}

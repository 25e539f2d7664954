//! What the cluster file tells the watchers. The URLs are secret, so no error and no `Debug` output has them.

use std::fmt;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hyper::Uri;
use jiff::SignedDuration;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

/// The watcher's secret, with its [`Receivers`] as JSON.
pub const RECEIVERS_PATH: &str = "/run/secrets/receivers";

/// How long a problem must last for a message, unless the cluster file says otherwise.
pub const DEFAULT_DELAY: SignedDuration = SignedDuration::from_mins(3);

/// The settings that are not secret.
#[derive(Debug, Clone)]
pub struct Settings {
    pub cluster: String,
    /// How long a problem must last for a message. It is over after two thirds of that.
    pub delay: SignedDuration,
    pub format: Format,
}

/// The body of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The text itself, with the headers of ntfy.
    Text,
    /// `{"text": …}`, as for Slack.
    Json,
}

impl Settings {
    /// Returns the variables of the watcher's task.
    pub fn list_variables(&self) -> [(&'static str, String); 3] {
        let format = if self.format == Format::Json { "json" } else { "text" };
        [
            ("CLUSTER", self.cluster.clone()),
            ("DELAY", self.delay.as_secs().to_string()),
            ("FORMAT", format.into()),
        ]
    }

    /// Reads the variables of [`list_variables`](Self::list_variables).
    pub fn read(variable: impl Fn(&str) -> Option<String>) -> Option<Self> {
        Some(Self {
            cluster: variable("CLUSTER")?,
            delay: SignedDuration::from_secs(variable("DELAY")?.parse().ok()?),
            format: if variable("FORMAT")? == "json" { Format::Json } else { Format::Text },
        })
    }

    /// Returns the time between two rounds. A finding can take three rounds to reach a message, besides the delay.
    pub fn measure_interval(&self) -> SignedDuration {
        (self.delay / 9).min(SignedDuration::from_secs(20))
    }
}

/// The URLs that the watchers call.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Receivers {
    pub alerts: SecretUrl,
    pub heartbeat: Option<SecretUrl>,
}

/// An http or https URL, which may have a user and a password.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SecretUrl(Uri);

impl SecretUrl {
    /// Returns whether it needs TLS.
    pub fn is_https(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }

    /// Returns the name or the address of the server, and its port.
    pub fn locate_server(&self) -> (&str, u16) {
        let host = self.0.host().unwrap_or_default().trim_matches(['[', ']']);
        (host, self.0.port_u16().unwrap_or(if self.is_https() { 443 } else { 80 }))
    }

    /// Returns the path and the query.
    pub fn format_target(&self) -> String {
        let query = self.0.query().map(|query| format!("?{query}"));
        format!("{}{}", self.0.path(), query.unwrap_or_default())
    }

    /// Returns the headers `Host` and `Authorization`.
    pub fn list_headers(&self) -> Vec<(&'static str, String)> {
        let authority = self.0.authority().map_or("", |one| one.as_str());
        let Some((login, host)) = authority.rsplit_once('@') else {
            return vec![("Host", authority.into())];
        };
        let colon = if login.contains(':') { "" } else { ":" };
        let login = Vec::from_iter(percent_decode_str(login).chain(colon.bytes()));
        vec![("Host", host.into()), ("Authorization", format!("Basic {}", STANDARD.encode(login)))]
    }

    /// Returns the format that its server probably expects: JSON for the webhooks of Slack, Mattermost, Rocket.Chat,
    /// Discord and Google Chat.
    pub fn guess_format(&self) -> Format {
        let path = self.0.path();
        let is_chat = matches!(self.locate_server().0, "hooks.slack.com" | "chat.googleapis.com")
            || path.contains("/hooks/")
            || path.contains("/api/webhooks/");
        if is_chat { Format::Json } else { Format::Text }
    }
}

impl TryFrom<String> for SecretUrl {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        const INVALID: &str = "must be an http or https URL, such as https://ntfy.sh/TOPIC";
        if !text.chars().all(|one| one.is_ascii_graphic() && one != '#') {
            return Err(
                "must be one line in ASCII; write a space, `#` and other characters with `%`",
            );
        }
        let url = Self(text.parse().map_err(|_| INVALID)?);
        let authority = url.0.authority().map_or("", |one| one.as_str());
        let server = authority.rsplit(['@', ']']).next().unwrap_or_default();
        let has_bad_port = server.contains(':') && url.0.port_u16().is_none();
        let is_http = matches!(url.0.scheme_str(), Some("http" | "https"));
        if !is_http || has_bad_port || url.locate_server().0.is_empty() {
            return Err(INVALID);
        }
        Ok(url)
    }
}

impl From<SecretUrl> for String {
    fn from(url: SecretUrl) -> Self {
        url.0.to_string()
    }
}

impl fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretUrl")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<SecretUrl, &'static str> {
        text.to_owned().try_into()
    }

    #[test]
    fn a_login_becomes_a_header() {
        let url = parse("HTTPS://ann:p%40ss+@[::1]:8443?a=b").unwrap();
        assert_eq!((url.locate_server(), &*url.format_target()), (("::1", 8443), "/?a=b"));
        let login = format!("Basic {}", STANDARD.encode("ann:p@ss+"));
        assert_eq!(url.list_headers(), [("Host", "[::1]:8443".into()), ("Authorization", login)]);
        assert!(url.is_https() && !format!("{url:?}").contains("ann"));
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "ntfy.sh/a",
            "ftp://a/b",
            "https://",
            "http://a:99999/b",
            "http://a/b c",
            "http://a/ü",
            "http://a/b\nc",
            "http://a:b#c@d/",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn chats_get_json() {
        for (text, format) in [
            ("https://ntfy.sh/hooks", Format::Text),
            ("https://hooks.slack.com/services/a/b", Format::Json),
            ("https://chat.example/hooks/a", Format::Json),
            ("https://discord.com/api/webhooks/1/a/slack", Format::Json),
        ] {
            assert_eq!(parse(text).unwrap().guess_format(), format, "{text}");
        }
    }
}

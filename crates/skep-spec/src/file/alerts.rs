//! The table `[alerts]`.

use std::{fmt, path::PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where the cluster reports its trouble.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(rename = "Alerts")]
pub(crate) struct WrittenAlerts {
    /// The URL that gets the messages: a topic of ntfy, or a webhook of Slack or a similar chat.
    pub(crate) url: Option<String>,
    /// A file with that URL.
    pub(crate) url_file: Option<PathBuf>,
    /// The body of a message. Default: "json" for the webhooks of known chats, otherwise "text".
    pub(crate) format: Option<WrittenFormat>,
    /// A URL that is requested every minute, so that another service notices the loss of the whole cluster.
    pub(crate) heartbeat: Option<String>,
    /// A file with that URL.
    pub(crate) heartbeat_file: Option<PathBuf>,
    /// How long a problem must last for a message. Default: "3m".
    pub(crate) delay: Option<String>,
}

/// Plain text as for ntfy, or JSON as for Slack.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AlertFormat")]
pub(crate) enum WrittenFormat {
    Text,
    Json,
}

/// The URLs are secret.
impl fmt::Debug for WrittenAlerts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WrittenAlerts").finish_non_exhaustive()
    }
}

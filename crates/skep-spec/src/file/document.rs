//! Keys such as `project`, `protect` and `proxy`. Programs construct [`File`](super::File), which therefore cannot get
//! fields for them.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use skep_access::store::network::PrivateAddresses;

use super::{
    FileError,
    backup::WrittenBackup,
    network::{self, WrittenNetwork},
    proxy::WrittenProxy,
};

/// The only value of `edition` so far. The defaults of a released edition never change.
pub(crate) const EDITION: u32 = 2027;

/// The keys at the top of a file that [`File`](super::File) does not have.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct ProductionKeys {
    /// The year whose defaults the file follows. Without it, a file keeps the defaults of the first releases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) edition: Option<u32>,
    /// The identity of the project. A file only changes the stacks that files of its project have deployed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) project: Option<String>,
    /// Whether a deployment asks before it undoes that of a colleague, or starts a service without its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) confirm_risks: Option<bool>,
    /// Whether services get a health check and a log limit, and a rollback restores the whole stack.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) safe_deploy: Option<bool>,
    /// Whether a deployment that fails returns to the last version that worked. Default: the value of `safe-deploy`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) auto_rollback: Option<bool>,
    /// Whether deletions of machines, stacks and data need the cluster's name on the command line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) protect: Option<bool>,
    /// A file with the keys of the hosts, in the format of OpenSSH. No other key is trusted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) known_hosts: Option<PathBuf>,
    /// A file with the public keys for which secrets are encrypted. With it, secrets and env files named `*.age` are decrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) secret_recipients: Option<PathBuf>,
    /// Whether the `x-skep-command` of a secret may run on this host, also for a plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) secret_commands: Option<bool>,
    /// The firewall and the encryption of existing hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) network: Option<WrittenNetwork>,
    /// The values of `address` in the tables of the nodes.
    #[serde(skip)]
    pub(crate) addresses: PrivateAddresses,
    /// The proxy that serves the host names of `x-skep-https`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) proxy: Option<WrittenProxy>,
    /// The service that starts the jobs of `x-skep-schedule`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) scheduler: Option<WrittenScheduler>,
    /// Scheduled off-site backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<WrittenBackup>,
}

/// The settings of the scheduler.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Scheduler")]
pub(crate) struct WrittenScheduler {
    /// An image with BusyBox and the docker CLI. Default: `docker:cli`.
    #[serde(skip_serializing_if = "Option::is_none")]
    image: Option<String>,
}

impl ProductionKeys {
    pub(crate) fn parse(text: &str) -> Result<Self, FileError> {
        let keys: Self = toml::from_str(text).map_err(|error| FileError::of(text, &error))?;
        if let Some(other) = keys.edition.filter(|edition| *edition != EDITION) {
            let upgrade = if other > EDITION { ", or upgrade skep" } else { "" };
            let text = format!("unknown edition {other}: use `edition = {EDITION}`{upgrade}");
            return Err(FileError::Whole(text));
        }
        Ok(Self { addresses: network::parse_addresses(text)?, ..keys })
    }

    pub(crate) fn has_edition(&self) -> bool {
        self.edition.is_some()
    }

    pub(crate) fn scheduler_image(&self) -> &str {
        let written = self.scheduler.as_ref().and_then(|table| table.image.as_deref());
        written.unwrap_or(skep_deploy::scheduler::IMAGE)
    }

    pub(super) fn add_to_schema(mut schema: Value) -> Value {
        let own = schemars::schema_for!(Self).to_value();
        for part in ["properties", "$defs"] {
            for (name, value) in own[part].as_object().into_iter().flatten() {
                schema[part][name] = value.clone();
            }
        }
        network::add_to_schema(&mut schema);
        schema
    }
}

//! The table `[backup]`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where and when restic saves the cluster.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(rename = "Backup")]
pub(crate) struct WrittenBackup {
    /// The repository: `s3:HOST/BUCKET`, `sftp:USER@HOST:PATH`, or a directory that all nodes share.
    pub(crate) target: String,
    /// A file with the password that encrypts the backups.
    pub(crate) password_file: PathBuf,
    /// A cron expression. Default: "0 3 * * *".
    pub(crate) schedule: Option<String>,
    /// The time zone of the schedule, such as "Europe/Berlin". Default: UTC.
    pub(crate) timezone: Option<String>,
    /// The backups to keep. Default: the last 5, and one for each of 7 days, 4 weeks and 6 months.
    pub(crate) keep: Option<Retention>,
    /// The limit for pausing the writers of a volume. Default: "30s".
    pub(crate) max_pause: Option<String>,
    /// A URL that is requested after each successful backup.
    pub(crate) heartbeat: Option<String>,
    /// For S3: the ID of the access key.
    pub(crate) access_key_id: Option<String>,
    /// For S3: a file with the secret access key. For SFTP: a private SSH key without a passphrase.
    pub(crate) key_file: Option<PathBuf>,
    /// For S3: the bucket's region, if the server does not tell it.
    pub(crate) region: Option<String>,
    /// For S3: a PEM file with the CA of the server.
    pub(crate) ca: Option<PathBuf>,
    /// For SFTP: the server's public key, as in "ssh-ed25519 AAAA…".
    pub(crate) host_key: Option<String>,
    /// An image with restic 0.17 or later, BusyBox and ssh. Default: `restic/restic:0.18.1`.
    pub(crate) image: Option<String>,
    /// Whether the nodes get the credentials of `docker login`, to pull a private image.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) registry_auth: bool,
}

/// For how many periods the newest backup of each is kept. Periods without a backup do not count.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Retention {
    /// The number of newest backups.
    last: u32,
    /// The number of hours.
    hourly: u32,
    /// The number of days.
    daily: u32,
    /// The number of weeks.
    weekly: u32,
    /// The number of months.
    monthly: u32,
    /// The number of years.
    yearly: u32,
}

impl WrittenBackup {
    /// Returns restic's names of the periods, with their numbers.
    pub(crate) fn list_kept(&self) -> Vec<(&'static str, u32)> {
        let default =
            Retention { last: 5, daily: 7, weekly: 4, monthly: 6, ..Retention::default() };
        let Retention { last, hourly, daily, weekly, monthly, yearly } =
            self.keep.unwrap_or(default);
        let names = ["last", "hourly", "daily", "weekly", "monthly", "yearly"].into_iter();
        names
            .zip([last, hourly, daily, weekly, monthly, yearly])
            .filter(|(_, count)| *count > 0)
            .collect()
    }
}

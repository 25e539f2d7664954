//! The lines of JSON in the index of a backup, and in the report of a run. Both are stored formats.

use std::collections::BTreeSet;

use secrecy::{ExposeSecret as _, SecretString};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use skep_api::{Container, NodeId};
use skep_model::Role;

use super::{
    dumps::DumpCommands,
    groups::{is_anonymous, name_owner},
};

/// The format of the backups that this release writes.
pub const FORMAT: u64 = 2;

/// One line. Each `snapshot` is an ID of restic, and each time is in seconds since 1970.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// The files of a manager, and the release of its engine.
    State {
        engine: String,
        snapshot: String,
    },
    #[serde(deserialize_with = "read_secret", serialize_with = "write_secret")]
    UnlockKey(SecretString),
    Node {
        id: NodeId,
        name: String,
        role: Role,
    },
    /// The kind and the name of a service, secret or config.
    Object(String, String),
    Volume(VolumeRecord),
    Dump {
        #[serde(flatten)]
        dump: SavedDump,
        snapshot: String,
    },
    Image(ImageRecord),
    /// The files that `copy-binds` has uploaded to one node.
    Binds {
        snapshot: String,
    },
    /// A volume or directory that backups leave out, or an image, which has no `node`.
    Omitted {
        node: String,
        name: String,
        reason: String,
    },
    Error(String),
    /// The task that has written a report.
    Run {
        task: String,
    },
    /// The backup that a run has written.
    Index {
        snapshot: String,
    },
    /// The time of the last run without an error.
    Succeeded(i64),
}

impl Record {
    /// Returns the snapshot that has its data.
    pub fn find_part(&self) -> Option<&str> {
        match self {
            Self::State { snapshot, .. }
            | Self::Volume(VolumeRecord { snapshot, .. })
            | Self::Dump { snapshot, .. }
            | Self::Image(ImageRecord { snapshot, .. })
            | Self::Binds { snapshot } => Some(snapshot),
            _ => None,
        }
    }

    /// Returns whether it records a failure.
    pub fn is_error(&self) -> bool {
        matches!(self, Self::Error(_))
    }
}

/// A volume of a node, or a directory or file, whose `name` is its path.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct VolumeRecord {
    pub node: String,
    pub name: String,
    pub time: i64,
    pub snapshot: String,
    /// The service whose dump the snapshot has instead of the volume's files.
    pub dump_of: Option<String>,
    pub labels: Value,
}

/// The output of a service's dump command, in either kind of backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedDump {
    pub service: String,
    /// The node of the task that has written it.
    pub node: String,
    /// The volumes of that node that a restore empties for it.
    #[serde(default)]
    pub volumes: BTreeSet<String>,
    /// Whether the backup has the service's data as files too, so that a restore only loads the dump on request.
    #[serde(default)]
    pub is_addition: bool,
    /// They may contain a password, so no log and no report has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commands: Option<DumpCommands>,
}

impl SavedDump {
    /// Describes the dump of a `task` that fills these `volumes`. The backup has the files of the `copied` volumes.
    pub fn describe(
        node: &str,
        task: &Container,
        mut volumes: BTreeSet<String>,
        copied: &BTreeSet<String>,
    ) -> Self {
        // A new task gets an empty anonymous volume, so only the dump can bring its data back.
        let has_files = |name: &str| copied.contains(name) && !is_anonymous(name);
        let mut written = task.mounts.iter().filter(|mount| mount.is_writable);
        let is_addition = volumes.iter().all(|name| has_files(name))
            && written.any(|mount| has_files(mount.name_or_path()));
        volumes.retain(|name| !is_anonymous(name));
        let service = name_owner(task).into();
        Self { service, node: node.into(), volumes, is_addition, commands: None }
    }
}

/// An image that no registry has.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ImageRecord {
    pub name: String,
    pub architecture: String,
    pub id: String,
    pub snapshot: String,
}

fn read_secret<'de, D: Deserializer<'de>>(input: D) -> Result<SecretString, D::Error> {
    String::deserialize(input).map(SecretString::from)
}

fn write_secret<S: Serializer>(secret: &SecretString, output: S) -> Result<S::Ok, S::Error> {
    output.serialize_str(secret.expose_secret())
}

/// Returns a line for each record.
pub fn format_records<'a>(records: impl IntoIterator<Item = &'a Record>) -> String {
    records.into_iter().map(|record| format!("{}\n", serde_json::json!(record))).collect()
}

/// Reads an index or a report. The text of an error can be in any encoding.
///
/// # Errors
/// The number of the first line of an unknown format. Its text can have the unlock key.
pub fn parse_records(bytes: &[u8]) -> Result<Vec<Record>, usize> {
    let text = String::from_utf8_lossy(bytes);
    let records = serde_json::Deserializer::from_str(&text).into_iter();
    records.collect::<Result<_, _>>().map_err(|error| error.line())
}

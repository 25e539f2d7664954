//! The lines of JSON in the index of a backup, and in the report of a run. Both are stored formats.
//!
//! Earlier releases refuse a kind of record that they do not know, and their job depends on the order of the fields.

use secrecy::{ExposeSecret as _, SecretString};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use skep_api::NodeId;
use skep_model::Role;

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
        node: String,
        service: String,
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

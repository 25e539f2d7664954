//! The lines of JSON that the scripts write: the index of a backup, and the report of a run. Both are stored formats.

use secrecy::SecretString;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use skep_access::ClusterError;
use skep_model::Role;
use skep_swarm::NodeId;

/// One line. Each `snapshot` is an ID of restic, and each time is in seconds since 1970.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// The files of a manager, and the release of its engine.
    State {
        engine: String,
        snapshot: String,
    },
    #[serde(deserialize_with = "read_secret")]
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
    /// A volume or directory that backups leave out.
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

/// A volume of a node. `job.sh` identifies it by the fields before `time`.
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
#[derive(Debug, Clone, Deserialize)]
pub struct ImageRecord {
    pub name: String,
    pub architecture: String,
    pub id: String,
    pub snapshot: String,
}

fn read_secret<'de, D: Deserializer<'de>>(input: D) -> Result<SecretString, D::Error> {
    String::deserialize(input).map(SecretString::from)
}

/// Reads an index or a report. The text of an error can be in any encoding.
///
/// # Errors
/// [`ClusterError::Guarded`], which quotes no line, because one can have the unlock key.
pub fn parse_records(bytes: &[u8]) -> Result<Vec<Record>, ClusterError> {
    let text = String::from_utf8_lossy(bytes);
    let records = serde_json::Deserializer::from_str(&text).into_iter();
    records.collect::<Result<_, _>>().map_err(|error| {
        let text = format!("line {} of the backup's records has an unknown format", error.line());
        ClusterError::refusal(text, "upgrade skep on this host")
    })
}

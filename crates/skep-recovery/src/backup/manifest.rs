//! A backup's table of contents.

use std::{
    collections::BTreeMap,
    fmt,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use skep_access::{ClusterError, error::RecoveryError};
use skep_data::volumes::is_anonymous;
use skep_engine::Engine;
use skep_model::{Events, Role};
use skep_node::backup::records::SavedDump;
use skep_swarm::NodeId;
use tokio_util::sync::CancellationToken;

/// The format of the files that this release writes.
pub(super) const FORMAT: u64 = 3;

const KINDS: [&str; 5] = ["node", "service", "secret", "config", "network"];

/// The objects of a swarm, by ID.
pub(crate) type Objects = BTreeMap<String, Object>;

/// What a backup contains. It is displayed as one line.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub(super) format: u64,
    /// Seconds since 1970.
    pub(crate) created: u32,
    pub swarm: String,
    /// The release of the manager's engine.
    pub(crate) engine: String,
    pub nodes: Vec<SavedNode>,
    pub objects: Objects,
    pub volumes: Vec<SavedVolume>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dumps: Vec<SavedDump>,
    /// The data of nodes that a backup with volumes lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) omitted: Vec<OmittedData>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OmittedData {
    pub(crate) node: String,
    /// That of a volume, or a path.
    pub(crate) name: String,
    pub(crate) reason: String,
}

/// A node of the swarm at the time of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedNode {
    pub(crate) id: NodeId,
    /// That of its machine.
    pub name: String,
    pub(crate) role: Role,
}

/// An object of the swarm, with the version that a backup has at least.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    pub kind: String,
    pub name: String,
    /// The index of the Raft entry that has last changed it.
    pub version: u64,
}

/// A volume in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedVolume {
    pub node: String,
    pub name: String,
    pub(crate) labels: Value,
    /// Whether its services may start on another node.
    pub(crate) unpinned: bool,
    /// The service and the path of an anonymous volume: `shop_db at /data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) anonymous: Option<String>,
    /// Whether a restore empties it for a dump. In a file, it says that the file has no pieces of the volume.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dumped: bool,
}

/// Returns the directory of a volume's pieces in the file.
pub(super) fn name_volume_directory(node: &str, volume: &str) -> String {
    format!("volumes/{node}/{}", skep_service::storage::encode_source(volume))
}

/// Returns the directory of a dump's pieces in the file.
pub(super) fn name_dump_directory(service: &str) -> String {
    format!("dumps/{service}")
}

impl Manifest {
    /// Returns the dumps that a restore loads.
    pub fn list_loaded_dumps(&self) -> impl Iterator<Item = &SavedDump> {
        self.dumps.iter().filter(|dump| !dump.is_addition)
    }

    /// Returns what it lacks: one line for each reason.
    pub(crate) fn list_omissions(&self) -> Vec<String> {
        let mut places = BTreeMap::<_, Vec<_>>::new();
        for OmittedData { node, name, reason } in &self.omitted {
            let name = if is_anonymous(name) { &name[..12] } else { name };
            places.entry(reason).or_default().push(if node.is_empty() {
                name.into()
            } else {
                format!("{node}:{name}")
            });
        }
        let describe = |(reason, places): (_, Vec<_>)| {
            format!("the backup lacks {}: {reason}", places.join(", "))
        };
        places.into_iter().map(describe).collect()
    }

    /// Names the data of nodes that it lacks, although it has their volumes.
    pub fn warn_of_omitted(&self, events: &Events) {
        for text in self.list_omissions() {
            events.warn("", text);
        }
    }

    pub(super) fn parse(bytes: &[u8], path: &Path) -> Result<Self, RecoveryError> {
        let damaged = |error: serde_json::Error| RecoveryError::DamagedBackup {
            path: path.into(),
            reason: error.to_string(),
        };
        match serde_json::from_slice::<Value>(bytes).map_err(damaged)?["format"].as_u64() {
            Some(format) if format > FORMAT => Err(RecoveryError::NewerFormat { format }),
            _ => serde_json::from_slice(bytes).map_err(damaged),
        }
    }
}

impl fmt::Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = humantime::format_rfc3339_seconds(
            UNIX_EPOCH + Duration::from_secs(self.created.into()),
        );
        let volumes = self.volumes.iter().filter(|volume| !volume.dumped).count();
        write!(f, "{}, {}", describe_objects(&self.objects), format_count(volumes, "volume"))?;
        if !self.dumps.is_empty() {
            write!(f, ", {}", format_count(self.dumps.len(), "dump"))?;
        }
        write!(f, " as of {time}")
    }
}

/// Returns `3 nodes, 1 service`.
pub(crate) fn describe_objects(objects: &Objects) -> String {
    let numbers = KINDS.map(|kind| (objects.values().filter(|one| one.kind == kind).count(), kind));
    Vec::from_iter(
        numbers
            .into_iter()
            .filter(|(number, _)| *number > 0)
            .map(|(number, kind)| format_count(number, kind)),
    )
    .join(", ")
}

fn format_count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Lists the nodes of a swarm, and what users have created in it.
pub async fn list_objects(
    manager: &Engine,
    cancel: &CancellationToken,
) -> Result<Objects, ClusterError> {
    let lists = KINDS.map(|kind| async move {
        manager.get_json::<Vec<Value>>(&format!("/{kind}s"), &[], cancel).await
    });
    let mut objects = Objects::new();
    for (kind, list) in KINDS.into_iter().zip(try_join_all(lists).await?) {
        for one in list.iter().filter(|one| one["Scope"] != "local" && one["Ingress"] != true) {
            let find = |pointers: &[&str]| {
                pointers
                    .iter()
                    .find_map(|pointer| one.pointer(pointer)?.as_str())
                    .unwrap_or_default()
                    .to_owned()
            };
            let name = find(&["/Spec/Name", "/Name", "/Description/Hostname"]);
            let version = one["Version"]["Index"].as_u64().unwrap_or_default();
            objects.insert(find(&["/ID", "/Id"]), Object { kind: kind.into(), name, version });
        }
    }
    Ok(objects)
}

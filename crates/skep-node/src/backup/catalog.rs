//! The backups among the snapshots of a repository. `docs/internals/backup-formats.md` describes the tags.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use crate::storage::decode_source;

/// An element of `restic snapshots --json`.
#[derive(Debug, Clone, Deserialize)]
pub struct Snapshot {
    pub id: String,
    #[serde(default)]
    hostname: String,
    paths: Vec<String>,
    tags: Vec<String>,
    #[serde(default)]
    summary: Value,
}

impl Snapshot {
    pub(super) fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|own| own == tag)
    }

    pub(super) fn list_values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.tags.iter().filter_map(move |tag| tag.strip_prefix(key)?.strip_prefix('='))
    }
}

/// One run's backup: an index, and the snapshots that its tags name.
#[derive(Debug, Clone)]
pub struct ListedBackup {
    /// The ID of the index.
    pub id: String,
    pub format: u64,
    /// When the run has begun.
    pub time: Timestamp,
    pub swarm: String,
    /// Whether the run has saved everything, and all its snapshots still exist.
    pub is_complete: bool,
    /// The bytes of its files, before deduplication and compression.
    pub size: u64,
    pub volumes: BTreeSet<String>,
    /// The services whose dumps it has.
    pub dumps: BTreeSet<String>,
    /// The node and the path of each volume and dump.
    pub(super) copies: BTreeSet<(String, String)>,
}

/// Returns the backups, the oldest first.
pub fn list_backups(snapshots: &[Snapshot]) -> Vec<ListedBackup> {
    let by_id = BTreeMap::from_iter(snapshots.iter().map(|one| (one.id.as_str(), one)));
    let of_index = |index: &Snapshot| {
        let parts = Vec::from_iter(index.list_values("part").map(|id| by_id.get(id)));
        let list_names = |prefix, suffix| {
            let paths = parts.iter().flatten().flat_map(|part| &part.paths);
            paths
                .filter_map(|path| {
                    Some(path.strip_prefix(prefix)?.strip_suffix(suffix)?.to_owned())
                })
                .filter(|name| !name.contains('/'))
                .map(|name| decode_source(&name))
                .collect()
        };
        let copies = parts.iter().flatten().flat_map(|part| {
            let is_data = |path: &&String| path.starts_with("/volumes/") || path.ends_with(".dump");
            part.paths.iter().filter(is_data).map(|path| (part.hostname.clone(), path.clone()))
        });
        Some(ListedBackup {
            id: index.id.clone(),
            format: index.list_values("format").next()?.parse().ok()?,
            time: Timestamp::from_second(index.list_values("time").next()?.parse().ok()?).ok()?,
            swarm: index.list_values("swarm").next()?.into(),
            is_complete: index.has_tag("complete") && parts.iter().all(Option::is_some),
            size: parts
                .iter()
                .flatten()
                .filter_map(|part| part.summary["total_bytes_processed"].as_u64())
                .sum(),
            volumes: list_names("/volumes/", ""),
            dumps: list_names("/", ".dump"),
            copies: copies.collect(),
        })
    };
    let mut backups = Vec::from_iter(snapshots.iter().filter_map(of_index));
    backups.sort_by_key(|backup| backup.time);
    backups
}

#[cfg(test)]
impl Snapshot {
    pub(super) fn with_tags(id: &str, tags: &str) -> Self {
        let tags = tags.split(',').map(String::from).collect();
        let hostname = String::new();
        Self { id: id.into(), hostname, paths: Vec::new(), tags, summary: Value::Null }
    }

    pub(super) fn of_volume(id: &str, node: &str, name: &str) -> Self {
        let paths = vec![format!("/volumes/{name}")];
        Self { hostname: node.into(), paths, ..Self::with_tags(id, "skep") }
    }
}

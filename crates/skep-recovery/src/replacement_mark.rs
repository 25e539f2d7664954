//! The mark of a replacement: `replacement.json`, schema 1. It has the decisions whose evidence the replacement destroys,
//! such as the volumes that were in use, and the hosts of a shared cluster have it too.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use skep_access::{
    Cluster, ClusterError,
    error::RecoveryError,
    store::marks::{self, Mark},
};
use skep_model::{MachineName, Role};
use skep_swarm::{Availability, NodeId};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) successions: Vec<Succession>,
    pub(crate) placements: Vec<Placement>,
    /// The machines whose nodes take no task until the handover, each with its availability afterwards.
    pub(crate) paused: BTreeMap<MachineName, Availability>,
    /// The ID of the backup that has the swarm's state.
    pub(crate) state_backup: Option<String>,
    /// The services whose versions in that backup must not start.
    pub(crate) outdated: BTreeSet<String>,
    /// The services to wait for, each with the number of its tasks that ran. Those of a lost node do not count.
    pub(crate) awaited: BTreeMap<String, u64>,
    /// Whether the volumes are decided. Until then, only the machines are prepared.
    pub(crate) is_planned: bool,
    /// Whether the successors have their images and files. Until then, the swarm is unchanged.
    #[serde(default)]
    pub(crate) is_supplied: bool,
    /// Whether the successors may have run tasks, so that no volume is copied again.
    pub(crate) is_handed_over: bool,
}

/// A machine, and the one that takes over its node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Succession {
    pub(crate) name: MachineName,
    pub(crate) successor: MachineName,
    pub(crate) role: Role,
    /// The nodes that are replaced. A successor that is lost in turn adds its own.
    pub(crate) nodes: BTreeSet<NodeId>,
    /// Their labels, without pins.
    pub(crate) labels: BTreeMap<String, String>,
    /// The name of the old machine in the record, as long as that machine works.
    pub(crate) leaving: Option<MachineName>,
    /// Whether the successor has an engine.
    pub(crate) is_prepared: bool,
}

/// The machine that has a volume afterwards.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Placement {
    pub(crate) volume: String,
    pub(crate) machine: MachineName,
    /// The name of the node that had the volume.
    pub(crate) former: String,
    pub(crate) origin: Origin,
    /// Whether its services must follow it. Otherwise each node has its own copy, or no service mounts it.
    pub(crate) is_pinned: bool,
    pub(crate) is_done: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Origin {
    /// The machine has the data already.
    Kept,
    Empty,
    Machine(MachineName),
    Backup {
        id: String,
        /// The node whose copy it is.
        node: String,
        /// The service that loads it as a dump.
        loader: Option<String>,
    },
}

impl Placement {
    /// Returns the service that must still load its dump.
    pub(crate) fn find_loader(&self) -> Option<&str> {
        let Origin::Backup { loader, .. } = &self.origin else { return None };
        loader.as_deref().filter(|_| !self.is_done)
    }
}

impl Progress {
    pub(crate) fn mark(cluster: &Cluster) -> Mark<Self> {
        marks::replacement(cluster.home(), &cluster.record().name)
    }

    pub(crate) fn load(cluster: &Cluster) -> Result<Self, ClusterError> {
        Ok(Self::mark(cluster).get()?.unwrap_or_default())
    }

    /// Changes the mark, and gives it to the hosts at once.
    pub(crate) async fn update(
        cluster: &Cluster,
        change: impl FnOnce(&mut Self),
    ) -> Result<(), ClusterError> {
        let mut progress = Self::load(cluster)?;
        change(&mut progress);
        Self::mark(cluster).set(progress)?;
        Box::pin(skep_access::team::publish_state(cluster.home(), &cluster.record().name)).await
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Succession> {
        self.successions.iter().find(|one| one.name.as_str().eq_ignore_ascii_case(name))
    }

    pub(crate) fn describe_interruption(&self) -> RecoveryError {
        let taken_over = self.successions.iter().find(|one| one.successor != one.name);
        RecoveryError::ReplacementInterrupted {
            machines: self.successions.iter().map(|one| one.name.clone()).collect(),
            with: taken_over.map(|one| one.successor.clone()),
        }
    }
}

/// Refuses a cluster with an unfinished replacement, because a repair would start services without their data.
///
/// # Errors
/// [`RecoveryError::ReplacementInterrupted`].
pub fn check_replaced(cluster: &Cluster) -> Result<(), ClusterError> {
    let progress = Progress::mark(cluster).get()?;
    progress.map_or(Ok(()), |progress| Err(progress.describe_interruption().into()))
}

/// Returns whether a machine's node must take no task when it joins.
pub(crate) fn joins_paused(cluster: &Cluster, machine: &MachineName) -> Result<bool, ClusterError> {
    let progress = Progress::load(cluster)?;
    let is_new = progress.successions.iter().any(|one| one.name == *machine);
    Ok((is_new || progress.paused.contains_key(machine)) && !progress.is_handed_over)
}

/// Returns the machines whose replacement has begun and not ended.
///
/// # Errors
/// [`ClusterError::Store`].
pub fn list_unfinished(cluster: &Cluster) -> Result<Vec<String>, ClusterError> {
    Ok(Progress::load(cluster)?.successions.iter().map(|one| one.name.to_string()).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn schema_1_opens_whole() {
        let placement = |volume, origin| {
            json!({
                "volume": volume, "machine": "web3", "former": "web2", "origin": origin,
                "is_pinned": true, "is_done": false,
            })
        };
        let stored = json!({
            "successions": [{
                "name": "web2", "successor": "web3", "role": "manager", "nodes": ["abc"], "labels": {"zone": "b"},
                "leaving": "web2", "is_prepared": true,
            }],
            "placements": [
                placement("a", json!("kept")),
                placement("b", json!("empty")),
                placement("c", json!({"machine": "web2"})),
                placement("d", json!({"backup": {"id": "1a2b", "node": "web2", "loader": "shop_db"}})),
            ],
            "paused": {"web3": "active"},
            "state_backup": "1a2b",
            "outdated": ["shop_web"],
            "awaited": {"shop_db": 1},
            "is_planned": true,
            "is_supplied": true,
            "is_handed_over": false,
        });
        let progress: Progress = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(progress.placements[3].find_loader(), Some("shop_db"));
        assert_eq!(json!(progress), stored);
    }
}

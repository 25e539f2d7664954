//! Which store owns the hosts of a [shared](crate::team) cluster, and whose CA their engines trust.

use serde::{Deserialize, Serialize};
use skep_model::{ClusterName, MachineName};

use super::{
    home::Home,
    marks::{self, Mark},
};

/// The state of the hosts that a store has last read or written.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Synced {
    pub(crate) id: String,
    pub(crate) owner: String,
    pub(crate) version: u64,
    /// Of the store's record and marks at that time.
    pub(crate) digest: String,
}

pub(crate) fn synced(home: &Home, name: &ClusterName) -> Mark<Synced> {
    Mark::at(home.layout().cluster(name).directory().join("shared.json"))
}

/// Returns the ID of the store that the hosts of a cluster name as their owner: the one that has first shared it.
pub fn find_owner(home: &Home, name: &ClusterName) -> String {
    synced(home, name).get().ok().flatten().map_or_else(|| home.id().into(), |synced| synced.owner)
}

/// Returns whether a host's engine trusts the CA of another store.
pub fn has_other_issuer(home: &Home, cluster: &ClusterName, machine: &MachineName) -> bool {
    let issuer =
        marks::issuer(&home.layout().cluster(cluster).machine(machine)).get().ok().flatten();
    issuer.map_or_else(|| find_owner(home, cluster), |issuer| issuer.store) != home.id()
}

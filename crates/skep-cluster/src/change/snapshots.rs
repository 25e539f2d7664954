//! Changes of snapshots, and clones.

use std::time::{Duration, UNIX_EPOCH};

use skep_access::{Cluster, Home};
use skep_context::Context;
use skep_lifecycle::snapshots::{
    Snapshot,
    clones::{CloneOptions, Copies},
    find,
};
use skep_model::ClusterName;

use super::planned::Change;
use crate::{
    executor::Executor,
    operation::{Operation, Order, Phase},
};

fn since_epoch(home: &Home) -> Duration {
    home.now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Saves a snapshot: see [`save`](crate::snapshots::save).
pub fn save_snapshot<'a>(
    cluster: &Cluster,
    name: &str,
    context: Context<'a>,
) -> Change<'a, Snapshot> {
    let operation =
        Operation::SaveSnapshot { name: name.to_owned(), now: since_epoch(cluster.home()) };
    Change::of_phase(Executor::of_cluster(cluster, context), operation)
}

/// Restores a snapshot: see [`restore`](crate::snapshots::restore).
pub fn restore_snapshot<'a>(
    home: &Home,
    cluster: &ClusterName,
    name: &str,
    running_too: bool,
    context: Context<'a>,
) -> Change<'a, Cluster> {
    let operation =
        Operation::RestoreSnapshot { name: name.to_owned(), running_too, now: since_epoch(home) };
    Change::of_phase(Executor::new(home, cluster, context), operation)
}

/// Removes snapshots, unless one of them does not exist.
pub fn remove_snapshots<'a>(
    home: &'a Home,
    cluster: &'a ClusterName,
    names: &'a [String],
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::new(home, cluster, context), move || async move {
        let remove = |name: &String| {
            find(home, cluster, name).map(|found| Operation::RemoveSnapshot { name: found.name })
        };
        let operations: Result<Vec<_>, _> = names.iter().map(remove).collect();
        Ok(vec![Phase::new(Order::Sequence, operations?)])
    })
}

/// Clones a snapshot of a cluster, or its current state: see [`clone`](crate::snapshots::clones::clone).
pub fn clone_cluster<'a>(
    home: &Home,
    of: &ClusterName,
    snapshot: Option<&str>,
    names: &[ClusterName],
    options: CloneOptions,
    context: Context<'a>,
) -> Change<'a, Copies> {
    let snapshot = snapshot.map(str::to_owned);
    let names = names.to_vec();
    let operation = Operation::CloneCluster { snapshot, names, options, now: since_epoch(home) };
    Change::of_phase(Executor::new(home, of, context), operation)
}

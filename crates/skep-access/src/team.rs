//! Clusters of existing hosts, which belong to their file and not to one store.
//!
//! ```text
//!   store ◄── refresh ── hosts: /etc/skep/cluster.json ◄── publish ── store
//!                               /run/skep-cluster.lock ◄── lock
//! ```
//!
//! Each host has a copy of the record and the marks, with a version. A store is a cache of the newest copy, with its user's
//! own logins. A command that changes the cluster takes the lock on all hosts that respond, refreshes its store, and
//! publishes its changes after each operation. None of that needs a manager, so a swarm without a quorum can be recovered.

mod lock;
mod state;

use std::time::Duration;

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use skep_context::{Context, deadline_after, scaled};
use skep_guest::adopt::team::{SharedFacts, read_state};
use skep_model::ClusterName;
use skep_store::StoreError;
use tokio::time::timeout_at;

use self::state::lock_cache;
#[doc(hidden)]
pub use self::{lock::admit_host, state::mark_unpublished};
pub use self::{
    lock::{SharedLock, check_lock, lock_hosts, publish_state},
    state::SharedState,
};
use crate::{Cluster, ClusterError, Home, store::owners::synced};

/// A host that takes longer counts as one that is down.
const HOST_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a command that changes nothing waits for the other hosts, once one has answered.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Opens a cluster if it is shared: its machines are existing hosts, and are not only single machines. The command
/// itself reports a damaged record.
fn open_shared(home: &Home, name: &ClusterName) -> Option<Cluster> {
    let cluster = Cluster::open(home, name).ok()?;
    let record = cluster.record();
    let has_nodes = record.machines.iter().any(|machine| machine.role.is_some());
    (record.driver.is_shared() && (has_nodes || synced(home, name).is_set())).then_some(cluster)
}

/// Brings the store up to date with the hosts of a shared cluster. Does nothing for other clusters, or if no host responds.
/// A cluster that another store has removed is deleted from this one. No host is changed.
///
/// # Errors
/// [`ClusterError::Guarded`] if a newer release has changed the cluster; [`ClusterError::Store`].
pub async fn refresh_store(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Some(cluster) = open_shared(home, name) else { return Ok(()) };
    let facts = read_hosts(&cluster, context).await;
    let _cache = match lock_cache(home, name) {
        // Another command of this store keeps it current.
        Err(StoreError::Locked { .. }) => return Ok(()),
        locked => locked?,
    };
    state::update_store(&cluster, &facts, context).await
}

/// Returns whether a cluster is shared, and none of its hosts responds.
#[doc(hidden)]
pub async fn is_lost(cluster: &Cluster, context: Context<'_>) -> bool {
    synced(cluster.home(), &cluster.record().name).is_set()
        && read_hosts(cluster, context).await.is_empty()
        && !context.cancel.is_cancelled()
}

/// Deletes a [lost](is_lost) cluster from the store. If its hosts return, a file that lists them adds it again.
///
/// # Errors
/// [`ClusterError::Store`], also if another command is changing the cluster.
#[doc(hidden)]
pub async fn forget_lost(cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
    let name = &cluster.record().name;
    let _lock = cluster.home().lock(name)?;
    let text = format!("forgetting the former hosts of cluster {name}, which do not respond");
    context.events.warn("", text);
    state::forget_cluster(cluster, context).await
}

/// Returns the answers of the hosts that respond.
async fn read_hosts(cluster: &Cluster, context: Context<'_>) -> Vec<SharedFacts> {
    let cancel = context.cancel;
    let machines = cluster.record().machines.iter();
    let mut pending = FuturesUnordered::from_iter(machines.map(|machine| async move {
        let read = |guest| async move {
            // Most commands query the engine next.
            cluster.open_pool(machine);
            read_state(&guest, cancel).await
        };
        let (_, facts) =
            cluster.ask_guest(machine, None, cancel, read).await.inspect_err(|error| {
                // The command would only report the host of a broken proxy as stopped.
                let route = cluster.ssh_route(machine);
                if route.is_some_and(|route| route.proxy.is_some()) && !error.is_cancelled() {
                    context.events.warn("", error.to_string());
                }
            })?;
        Ok::<_, ClusterError>(facts?)
    }));
    let mut answers = Vec::new();
    let mut deadline = deadline_after(scaled(HOST_TIMEOUT));
    while let Ok(Some(answer)) = timeout_at(deadline, pending.next()).await {
        // The command itself reports a host that does not respond.
        if let Ok(answer) = answer {
            deadline = deadline.min(deadline_after(scaled(GRACE_PERIOD)));
            answers.push(answer);
        }
    }
    answers
}

/// Returns the identity of a shared cluster, which all its stores and its hosts have.
#[doc(hidden)]
pub fn find_id(home: &Home, name: &ClusterName) -> Option<String> {
    Some(synced(home, name).get().ok()??.id)
}

/// Returns whether a state of the hosts is newer than the one that the store has last read or written.
#[doc(hidden)]
pub fn is_newer(cluster: &Cluster, state: &SharedState) -> bool {
    let last = synced(cluster.home(), &cluster.record().name).get().ok().flatten();
    last.is_none_or(|last| last.version < state.version)
}

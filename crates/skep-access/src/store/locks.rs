//! The locks of clusters and machines, which keep commands apart.
//!
//! - A *cluster's* lock is held while its record changes, and while the shared resources of its
//!   machines are prepared. Commands for the whole cluster (`up`, `down`) hold it until they end,
//!   and fail if another command holds it.
//! - A *machine's* lock is held by the command that changes this machine. `up` and `down` take the
//!   locks of all machines after the cluster's.
//! - The *quorum's* lock is held from the guard's decision until managers have stopped, restarted, joined or left. Two
//!   commands that are harmless alone could together cost the quorum. It is taken after a machine's, and before the
//!   cluster's.
//!
//! So machines can be created individually in parallel
//! (`docker-machine create a & docker-machine create b &`): each command briefly waits for the
//! cluster's lock, and then works under its own machine's. An `up` or `down` in between finds that
//! lock held, and changes nothing. A command that needs both takes the cluster's lock first. If it
//! already has a machine's, it waits for the cluster's with a time limit. Holders of the cluster's
//! lock never wait for a machine's, so there is no deadlock.
//!
//! The lock of a [shared](crate::team) cluster, which keeps stores apart, is taken before all of these.
//!
//! Parallel commands share the journal. Each opens it for appending, and writes a line at once, so
//! lines neither mix nor overwrite each other. Only holders of all locks rely on the whole journal,
//! because no command is then between an intent and its outcome.

use std::{ops::ControlFlow, time::Duration};

use skep_context::{Context, Polled, poll_for};
use skep_model::{ClusterName, MachineName};
use skep_store::{Lock, StoreError};

use crate::{ClusterError, Home};

/// The interval of attempts to take a lock.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Waits for a cluster's lock, within the context's time limit.
pub async fn lock_cluster(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<Lock, ClusterError> {
    wait_for_lock(|| home.lock(name), context).await
}

/// Waits for the lock of a swarm's quorum, within the context's time limit.
pub async fn quorum(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<Lock, ClusterError> {
    wait_for_lock(|| try_quorum(home, name), context).await
}

/// Takes the lock of a swarm's quorum, without waiting.
pub(crate) fn try_quorum(home: &Home, name: &ClusterName) -> Result<Lock, StoreError> {
    // No machine has a name that begins with a dot.
    let path = home.layout().cluster(name).directory().join("locks/.quorum");
    let what = format!("the swarm of cluster {name}");
    Lock::try_acquire(&path, &what, &home.settings().holder)
}

pub(crate) async fn wait_for_lock(
    take: impl Fn() -> Result<Lock, StoreError> + Sync,
    context: Context<'_>,
) -> Result<Lock, ClusterError> {
    let held = match take() {
        Err(error @ StoreError::Locked { .. }) => error,
        ended => return Ok(ended?),
    };
    let step = context.events.step("", "waiting for another command");
    step.progress(held.to_string());
    let tried = poll_for(
        "a lock",
        context.cancel,
        RETRY_INTERVAL,
        context.deadline(),
        async || match take() {
            Err(error @ StoreError::Locked { .. }) => Ok(ControlFlow::Continue(error)),
            ended => ended.map(ControlFlow::Break),
        },
    );
    let ended = tried.await.map_err(ClusterError::from).and_then(|polled| match polled {
        Polled::Met(lock) => Ok(lock),
        Polled::Late(held) => Err(held.into()),
        Polled::Cancelled(_) => Err(ClusterError::Cancelled),
    });
    step.end_with(ended)
}

/// Excludes other plans: two files applied in turns would create a cluster that neither describes.
pub fn plan(home: &Home, name: &ClusterName) -> Result<Lock, StoreError> {
    let path = home.layout().cluster(name).plan_lock();
    Lock::try_acquire(&path, &format!("cluster {name}"), &home.settings().holder)
}

/// Takes a machine's lock, without waiting.
pub fn lock_machine(
    home: &Home,
    cluster: &ClusterName,
    machine: &MachineName,
) -> Result<Lock, StoreError> {
    let path = home.layout().cluster(cluster).machine_lock(machine);
    Lock::try_acquire(&path, &format!("machine {machine}"), &home.settings().holder)
}

/// Prevents others from stopping or removing a machine. Several commands can do this in parallel.
pub fn keep_machine(
    home: &Home,
    cluster: &ClusterName,
    machine: &MachineName,
) -> Result<Lock, StoreError> {
    let path = home.layout().cluster(cluster).machine_lock(machine);
    Lock::try_share(&path, &format!("machine {machine}"), &home.settings().holder)
}

/// Removes the lock file of a deleted machine, unless a command holds the lock. A command that
/// waits for it creates the file again.
pub fn remove_machine_lock(
    home: &Home,
    cluster: &ClusterName,
    name: &MachineName,
) -> Result<(), StoreError> {
    match lock_machine(home, cluster, name) {
        // Removed while the lock is held: a command that has just opened the file notices that.
        Ok(_held) => {
            let path = home.layout().cluster(cluster).machine_lock(name);
            skep_store::file::remove(&path)
        }
        Err(StoreError::Locked { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Takes the locks of several machines, or none of them.
pub fn lock_machines<'a>(
    home: &Home,
    cluster: &ClusterName,
    names: impl IntoIterator<Item = &'a MachineName>,
) -> Result<Vec<Lock>, StoreError> {
    names.into_iter().map(|name| lock_machine(home, cluster, name)).collect()
}

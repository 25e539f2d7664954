//! Machines whose `create` was killed.
//!
//! An interrupted `create` removes what it has created. A killed one cannot: the machine's mark
//! remains, and its lock is free. The next `create` of that name removes the incomplete machine and
//! creates it again with its own options, unless the machine has been used since.

use std::time::Duration;

use skep_context::Context;
use skep_model::{ClusterName, MachineName};
use tokio_util::sync::CancellationToken;

use super::remove;
use crate::{
    Cluster, ClusterError, Home, MachineRecord,
    connect::find::everything,
    store::{locks, marks},
};

/// Timeout for an engine to report its containers and images.
const ANSWER: Duration = Duration::from_secs(15);

/// Clears the marks of machines that have been used since their `create` was killed, so that the
/// next `create` does not remove their data.
pub(super) async fn keep_used(
    home: &Home,
    machine: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    for cluster in left(home, machine)? {
        if is_used(&cluster, cluster.machine(machine.as_str())?, context.cancel).await {
            marks::creation(home, &cluster.record().name, machine).clear()?;
        }
    }
    Ok(())
}

/// Clears the marks of machines that the user has switched on or off: they are in use.
pub(super) fn keep<'a>(
    cluster: &Cluster,
    machines: impl IntoIterator<Item = &'a MachineRecord>,
) -> Result<(), ClusterError> {
    let name = &cluster.record().name;
    let mut marks =
        machines.into_iter().map(|one| marks::creation(cluster.home(), name, &one.name));
    Ok(marks.try_for_each(|mark| mark.clear())?)
}

/// Whether a machine is incomplete, and no command is creating it. The command that creates a
/// machine holds the cluster's lock until it has the machine's.
pub(super) fn is_left(home: &Home, cluster: &ClusterName, machine: &MachineName) -> bool {
    marks::creation(home, cluster, machine).is_set()
        && home.lock(cluster).is_ok_and(|_held| locks::machine(home, cluster, machine).is_ok())
}

/// Returns the clusters with an incomplete machine of this name that no command is creating.
fn left(home: &Home, machine: &MachineName) -> Result<impl Iterator<Item = Cluster>, ClusterError> {
    Ok(everything(home)?.clusters.into_iter().filter(|cluster| {
        let record = cluster.record();
        record.machine(machine.as_str()).is_some() && is_left(home, &record.name, machine)
    }))
}

/// Whether a machine's engine has containers or images, or is a node.
async fn is_used(cluster: &Cluster, own: &MachineRecord, cancel: &CancellationToken) -> bool {
    let info = async {
        let engine = cluster.engine(own, cancel).await.ok()?;
        engine.get_json::<serde_json::Value>("/info", &[], cancel).await.ok()
    };
    let Ok(Some(info)) = tokio::time::timeout(ANSWER, info).await else { return false };
    let has = |key: &str| info[key].as_u64().is_some_and(|count| count > 0);
    has("Containers") || has("Images") || info["Swarm"]["LocalNodeState"] != "inactive"
}

/// Removes all incomplete machines of this name that no command is creating.
pub(super) async fn remove_left(
    home: &Home,
    machine: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    for cluster in left(home, machine)? {
        let name = &cluster.record().name;
        // Another command has taken the machine meanwhile.
        let Ok(lock) = locks::machine(home, name, machine) else { continue };
        let step = context.events.step(machine, "removing remains of an interrupted creation");
        let driver = home.provider(cluster.record().driver);
        let removed = remove::take_out(home, name, machine, driver.as_ref(), context).await;
        drop(lock);
        step.end_with(removed)?;
    }
    Ok(())
}

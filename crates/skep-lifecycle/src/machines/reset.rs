//! Saves a node's state on its disk, and makes it leave its swarm by force.

use skep_access::{Cluster, ClusterError};
use skep_context::Context;
use skep_guest::{Command, certificate::restart_engine};
use skep_model::MachineName;
use skep_swarm::{LocalNodeState, Swarm, options::MANAGER_PORT};

/// The port on which engines exchange the state of overlay networks.
const GOSSIP_PORT: u16 = 7946;

/// Saves a manager's files on its own disk, under a name with the current time.
pub async fn save_state(
    cluster: &Cluster,
    machine: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let name = format!("swarm-{}", humantime::format_rfc3339_millis(cluster.home().now()))
        .replace(':', "");
    let step = context.events.step(machine, format!("saving its state as {name}.tar.gz"));
    step.end_with(
        cluster
            .save_swarm_state(cluster.machine(machine.as_str())?, &name, context.cancel)
            .await
            .map(drop),
    )
}

/// Makes a machine leave its swarm, in any state of its node.
pub async fn reset_node(
    cluster: &Cluster,
    machine: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let machine = cluster.machine(machine.as_str())?;
    let cancel = context.cancel;
    let swarm = Swarm::new(&cluster.engine(machine, cancel).await?);
    let local = swarm.local(cancel).await?;
    let step = context.events.step(&machine.name, "leaving the swarm");
    step.end_with(swarm.leave(true, cancel).await)?;
    let guest = cluster.guest(machine, cancel).await?;
    // A manager that has failed on its Raft log keeps the swarm's port open. After an interruption only that shows it.
    // An engine whose farewell reaches no peer in a second keeps its gossip port (libnetwork, `clusterLeave`). In its next
    // swarm, its tasks would then reach no other node.
    let listens = Command::new("grep").args([
        "-Eq",
        &format!(":({MANAGER_PORT:04X}|{GOSSIP_PORT:04X}) 0*:0000 0A"),
        "/proc/net/tcp",
        "/proc/net/tcp6",
    ]);
    if local.state == LocalNodeState::Error && !local.has_expired()
        || guest.run_any(&listens, cancel).await?.code == 0
    {
        let step = context.events.step(&machine.name, "restarting the engine");
        step.end_with(restart_engine(&guest, cancel).await)?;
    }
    Ok(())
}

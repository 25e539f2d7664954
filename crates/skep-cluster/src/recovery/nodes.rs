//! The steps of a recovery on each machine: its state is saved, its node leaves, and it joins again.

use skep_context::{Context, scaled};
use skep_guest::{Command, certificate::restart_engine};
use skep_model::{MachineName, Role};
use skep_swarm::{JoinOptions, LocalNodeState, NodeUpdate, Swarm, options::MANAGER_PORT};

use super::addresses;
use crate::{Cluster, ClusterError, state::survey::ELECTION_TIMEOUT};

pub(crate) async fn save_state(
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
pub(crate) async fn reset_node(
    cluster: &Cluster,
    machine: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (machine, cancel) = (cluster.machine(machine.as_str())?, context.cancel);
    let swarm = Swarm::new(&cluster.engine(machine, cancel).await?);
    let local = swarm.local(cancel).await?;
    let step = context.events.step(&machine.name, "leaving the swarm");
    step.end_with(swarm.leave(true, cancel).await)?;
    let guest = cluster.guest(machine, cancel).await?;
    // A manager that has failed on its Raft log keeps the swarm's port open. After an interruption only that shows it.
    let listens = Command::new("grep").args([
        "-q",
        &format!(":{MANAGER_PORT:04X} 0*:0000 0A"),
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

/// Joins a machine with the labels and the availability of the node in its record.
pub(crate) async fn rejoin_node(
    cluster: &Cluster,
    machine: &MachineName,
    role: Role,
    manager: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (machine, manager, cancel) =
        (cluster.machine(machine.as_str())?, cluster.machine(manager.as_str())?, context.cancel);
    let swarm = Swarm::new(&cluster.engine(manager, cancel).await?);
    let (nodes, tokens) = tokio::try_join!(
        swarm.nodes_once_led(scaled(ELECTION_TIMEOUT), cancel),
        swarm.tokens(cancel)
    )?;
    // The first manager to join would complete a pending demotion of the only one.
    if let [only] = Vec::from_iter(nodes.iter().filter(|node| node.manager.is_some()))[..]
        && only.is_being_demoted()
    {
        swarm.update(&only.id, &NodeUpdate::promote(), cancel).await?;
    }
    let former = nodes.iter().find(|node| Some(&node.id) == machine.node.as_ref());
    let mut options = JoinOptions::new(
        addresses::load_marked(cluster, manager)?.advertise,
        tokens.of(role).clone(),
        cluster.address(machine)?,
    );
    options.addresses = addresses::load(cluster, machine)?;
    options.availability = former.map_or(options.availability, |node| node.availability.clone());
    let step = context.events.step(&machine.name, format!("joining as {role}"));
    let joined = step.end_with(
        Swarm::new(&cluster.engine(machine, cancel).await?).join(&options, cancel).await,
    )?;
    let label_add = former.map(|node| node.labels.clone()).unwrap_or_default();
    Ok(swarm
        .update(&joined.node, &NodeUpdate { label_add, ..NodeUpdate::default() }, cancel)
        .await
        .map(drop)?)
}

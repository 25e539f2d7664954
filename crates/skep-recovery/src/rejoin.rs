//! Joins a machine to a recovered swarm.

use skep_access::{Cluster, ClusterError, state::survey::ELECTION_TIMEOUT};
use skep_context::{Context, scaled};
use skep_model::{MachineName, Role};
use skep_swarm::{Availability, JoinOptions, NodeUpdate, Swarm};

use super::{addresses, replacement_mark::joins_paused};

/// Joins a machine with the labels and the availability of the node in its record.
pub async fn rejoin_node(
    cluster: &Cluster,
    machine: &MachineName,
    role: Role,
    manager: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let machine = cluster.machine(machine.as_str())?;
    let manager = cluster.machine(manager.as_str())?;
    let cancel = context.cancel;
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
    if joins_paused(cluster, &machine.name)? {
        options.availability = Availability::Pause;
    }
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

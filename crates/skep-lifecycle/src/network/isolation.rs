//! Keeps the containers of a restored copy from the world, because they have the secrets of the original.
//!
//! The rules drop what a container sends through its machine to another network, unless it is a reply. Overlay networks
//! and the engine's pulls do not pass there. A [clone](crate::snapshots::clones) needs no rules: its driver isolates it.

use futures_util::future::try_join_all;
use skep_access::{Cluster, ClusterError, MachineRecord, store::marks};
use skep_context::Context;
use skep_guest::Guest;
use skep_node::storage::is_own_service;
use skep_service::Services;
use tokio_util::sync::CancellationToken;

use super::{
    firewall::{build_installation, build_removal},
    rules::{SCRIPT, SWARM_BRIDGE},
};

const NAME: &str = "skep-isolation";

/// The engine's bridges. `*` stands for the rest of a name.
const BRIDGES: [&str; 3] = ["docker0", SWARM_BRIDGE, "br-*"];

fn write_script() -> String {
    let nftables = BRIDGES.map(|name| format!("    oifname \"{name}\" accept\n")).concat()
        + &BRIDGES.map(|name| format!("    iifname \"{name}\" drop\n")).concat();
    let bridges = BRIDGES.map(|name| name.replace('*', "+"));
    let iptables = bridges.iter().map(|name| format!("-A ISOLATION-FORWARD -o {name} -j RETURN\n"));
    let drops = bridges.iter().map(|name| format!("-A ISOLATION-FORWARD -i {name} -j DROP\n"));
    let iptables = String::from_iter(iptables.chain(drops));
    format!(
        "#!/bin/sh
NAME={NAME} TABLE=skep_isolation CHAIN=ISOLATION
NFTABLES='table inet skep_isolation {{
  chain outgoing {{
    type filter hook forward priority -150; policy accept;
    ct direction reply accept
{nftables}  }}
}}'
IPV4='-A ISOLATION-FORWARD -m conntrack --ctdir REPLY -j RETURN
{iptables}'
IPV6=$IPV4
{SCRIPT}"
    )
}

/// Isolates the nodes of a cluster that gets a copy of the `swarm` with this ID. With `None`, ends their isolation.
///
/// # Errors
/// If a node does not respond, or refuses the rules.
pub async fn set_isolation(
    cluster: &Cluster,
    swarm: Option<&str>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let record = cluster.record();
    let mark = marks::isolation(cluster.home(), &record.name);
    if swarm.is_none() && !mark.is_set() {
        return Ok(());
    }
    swarm.map(|swarm| mark.set(marks::Isolated { swarm: swarm.into() })).transpose()?;
    let is_present = |one: &&MachineRecord| !marks::gone(&cluster.files(&one.name)).is_set();
    let nodes = record.machines.iter().filter(|one| one.role.is_some()).filter(is_present);
    let each = nodes.map(|machine| async move {
        match swarm {
            Some(_) => keep_isolated(cluster, machine, context.cancel).await,
            None => {
                remove_rules(&cluster.guest(machine, context.cancel).await?, context.cancel).await
            }
        }
    });
    try_join_all(Vec::from_iter(each)).await?;
    if swarm.is_none() {
        mark.clear()?;
    }
    Ok(())
}

/// Gives a machine the rules if its cluster is isolated. A new or upgraded machine needs them before its first task.
///
/// # Errors
/// As [`set_isolation`].
pub async fn keep_isolated(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    if !marks::isolation(cluster.home(), &cluster.record().name).is_set() {
        return Ok(());
    }
    let install = build_installation("isolating the copy", NAME, write_script());
    let guest = Box::pin(cluster.guest(machine, cancel)).await?;
    Ok(guest.run(&install, cancel).await.map(drop)?)
}

/// Removes the rules of a machine, if it has any.
pub(crate) async fn remove_rules(
    guest: &Guest,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    Ok(guest.run(&build_removal("ending the isolation", NAME), cancel).await.map(drop)?)
}

/// Removes the user's services on the network of their hosts, because no rule can tell their traffic from the engine's.
///
/// # Errors
/// If the manager does not respond.
pub async fn remove_host_services(
    client: &Services,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    for service in client.list(cancel).await? {
        let details = client.inspect(&service.id, cancel).await?;
        if !is_own_service(&service.spec)
            && !client.has_only_overlays(&details["Spec"], cancel).await?
        {
            client.remove(&service.id, cancel).await?;
            let text =
                format!("this copy lacks {}, which uses a network of its host", service.spec.name);
            context.events.warn("", text);
        }
    }
    Ok(())
}

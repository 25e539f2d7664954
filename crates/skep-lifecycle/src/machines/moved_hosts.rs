//! Follows existing hosts to other addresses. Only the store changes here; a recovery gives the swarm the new address.

use std::net::SocketAddr;

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    store::marks::{self, NodeAddresses},
    team::{self, SharedState},
};
use skep_context::Context;
use skep_guest::{Command, adopt::team::read_state};
use skep_model::MachineState;
use skep_swarm::options::MANAGER_PORT;

use super::{NewMachine, replace::record_login, unknown_host::VisitedHost};

/// Gives each machine the address that `hosts` have for it, if its host answers only there. The host must show a key that
/// the store or the team's file has for the machine, and must be that machine of this cluster.
///
/// # Errors
/// [`ClusterError::Store`]; as [`team::refresh_store`].
pub async fn follow_hosts(
    cluster: &Cluster,
    hosts: &[NewMachine],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    for host in hosts {
        let Some(login) = host.login() else { continue };
        let machine = cluster.record().machine(host.name.as_str());
        if machine.and_then(MachineRecord::ssh_address).is_some_and(|old| old != login.address) {
            Box::pin(follow_host(cluster, host, context)).await?;
        }
    }
    Ok(())
}

async fn follow_host(
    cluster: &Cluster,
    host: &NewMachine,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let name = &cluster.record().name;
    // The command reports a host that is not at its recorded address.
    let Ok(visited) = VisitedHost::visit(home, name, host, context).await else { return Ok(()) };
    if !is_own_machine(cluster, &visited, context).await? {
        return Ok(());
    }
    // If both addresses answer, the second host may be a copy of the first one's disk.
    let states = cluster.query_states().await?;
    if states.get(&host.name) == Some(&MachineState::Running) {
        return Ok(());
    }
    // Another command of this store may be replacing the host.
    let Ok(lock) = home.lock(name) else { return Ok(()) };
    let cluster = &Cluster::open(home, name)?;
    let Some(before) = cluster.record().machine(host.name.as_str()) else { return Ok(()) };
    record_login(cluster, before, &visited, context).await?;
    drop(lock);
    // A colleague may have recorded the new address already.
    Box::pin(team::refresh_store(home, name, context)).await?;
    let Ok(cluster) = Cluster::open(home, name) else { return Ok(()) };
    let mut record = cluster.record().clone();
    let own = record.machines.iter_mut().find(|one| one.name == host.name);
    // A private address does not depend on the one for SSH.
    let Some(machine) = own.filter(|one| one.address == before.ssh_address()) else {
        return Ok(());
    };
    let list = Command::new("ip").args(["-o", "address"]).as_root();
    let list = visited.guest.run(&list, context.cancel).await?.text();
    if machine.address.is_some_and(|old| list.contains(&format!(" {old}/"))) {
        return Ok(());
    }
    let address = visited.login.address;
    machine.address = Some(address);
    marks::addresses(&cluster.files(&host.name)).set(NodeAddresses {
        advertise: SocketAddr::from((address, MANAGER_PORT)),
        listen: SocketAddr::from(([0, 0, 0, 0], MANAGER_PORT)),
        data_path: address.into(),
    })?;
    Ok(record.save(home)?)
}

/// Returns whether a trusted host has the state of this cluster, as the machine of its name.
async fn is_own_machine(
    cluster: &Cluster,
    visited: &VisitedHost,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    let name = &cluster.record().name;
    let has_name =
        visited.facts.owner.as_ref().is_some_and(|one| one.machine == visited.host.name.as_str());
    if !has_name || !visited.has_same_key && !visited.is_listed {
        return Ok(false);
    }
    let facts = read_state(&visited.guest, context.cancel).await?;
    let Some(state) = SharedState::find_newest(name, &[facts])? else { return Ok(false) };
    let own = state.record().machine(visited.host.name.as_str());
    // A host that was replaced may return, and then is not the node that the store knows.
    let is_current = visited.is_node_of(cluster)
        || own.is_some_and(|own| own.ssh_address() == Some(visited.login.address))
            && team::is_newer(cluster, &state);
    Ok(is_current && team::find_id(cluster.home(), name).is_none_or(|id| id == state.id()))
}

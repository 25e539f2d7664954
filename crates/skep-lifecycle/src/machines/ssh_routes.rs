//! Writes the [routes](Route) of existing hosts, and keeps them in step with the user's SSH configuration.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use skep_access::{Cluster, ClusterError, ClusterRecord, Home, store::locks};
use skep_context::Context;
use skep_guest::{Access, KnownHosts, Route};
use skep_machine::{
    DriverOptions, MachineId, Work,
    ssh::{Host, SshDriver},
};
use skep_model::{ClusterName, Events};
use skep_store::{Journal, StoreError, file, kept, layout::ClusterLayout};
use tempfile::TempDir;

use super::NewMachine;

/// Creates a temporary directory for the login files of hosts.
pub(super) fn stage_directory(home: &Home) -> Result<TempDir, ClusterError> {
    let root = home.layout().root();
    TempDir::with_prefix_in(".attach-", root).map_err(ClusterError::of_file("write to", root))
}

/// Writes a host's route to the real or staged `directory` of the cluster `name`. Returns the login with the user's own keys.
pub(super) fn prepare_access(
    home: &Home,
    name: &ClusterName,
    machine: &NewMachine,
    directory: &Path,
) -> Result<Access, ClusterError> {
    let Some(host) = machine.login() else {
        return Err(ClusterError::request(format!("{} is not an existing host", machine.name)));
    };
    let id = MachineId { cluster: name.clone(), machine: machine.name.clone() };
    let access = Access {
        host: host.address.into(),
        port: host.ssh_port,
        user: host.user.clone(),
        jump: host.jump.clone(),
        key: PathBuf::new(),
        known_hosts: ClusterLayout::at(directory).machine(&machine.name).known_hosts(),
        ..home.login(&id).access(None)
    };
    save_route(&access, home.user_ssh.find_route(&machine.name, host.address))?;
    Ok(access)
}

fn save_route(access: &Access, route: Option<&Route>) -> Result<(), StoreError> {
    match route {
        _ if route == access.route().as_ref() => Ok(()),
        Some(route) => file::write_private(&access.route_file(), route.to_json().as_bytes()),
        None => file::remove(&access.route_file()),
    }
}

/// Gives the machines the routes and ports that `hosts` have for the same addresses. Users and keys stay. If another
/// command holds the cluster's lock, the change is left to the next command.
///
/// # Errors
/// [`ClusterError::Store`], [`ClusterError::Machine`].
pub async fn update_routes(
    cluster: &Cluster,
    hosts: &[NewMachine],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if list_changes(cluster, cluster.record(), hosts).is_empty() {
        return Ok(());
    }
    let home = cluster.home();
    let name = &cluster.record().name;
    let silent = Events::none();
    let impatient = Context::new(&silent, context.cancel).within(Duration::ZERO);
    let Ok(_lock) = locks::lock_cluster(home, name, impatient).await else { return Ok(()) };
    let Some(mut record) = ClusterRecord::load(home, name)? else { return Ok(()) };
    let journal = Journal::open(&home.layout().cluster(name).journal())?;
    let adopted = home.provider(record.driver).configured(name)?;
    for (index, host) in list_changes(cluster, &record, hosts) {
        let machine = &mut record.machines[index];
        let old = cluster.access(machine)?;
        save_route(&old, home.user_ssh.find_route(&machine.name, host.address))?;
        // A pin names the port.
        if old.port != host.ssh_port
            && let Ok(pin) = skep_read::text(&old.known_hosts, skep_read::limit::KEY)
        {
            let [from, to] = [old.port, host.ssh_port]
                .map(|port| KnownHosts::name_host(&old.host.to_string(), port) + " ");
            kept::write(&old.known_hosts, pin.replace(&from, &to).as_bytes())?;
        }
        if adopted.contains_key(&machine.name) {
            let work = Work { journal: &journal, context };
            SshDriver::new(home.layout().clone()).record_host(&cluster.id(machine), &host, work)?;
        }
        machine.options = DriverOptions::Ssh(Some(host));
    }
    Ok(record.save(home)?)
}

/// Returns the index and the new login of each machine whose route or port has changed.
fn list_changes(
    cluster: &Cluster,
    record: &ClusterRecord,
    hosts: &[NewMachine],
) -> Vec<(usize, Host)> {
    let changes = record.machines.iter().enumerate().filter_map(|(index, machine)| {
        let wanted = hosts.iter().find(|host| host.name == machine.name)?.login()?;
        let old = machine.options.login()?;
        let new = Host { ssh_port: wanted.ssh_port, jump: wanted.jump.clone(), ..old.clone() };
        let stored = cluster.ssh_route(machine);
        let route = cluster.home().user_ssh.find_route(&machine.name, wanted.address);
        // An address in the file says nothing against a stored name or jump host.
        let is_better = route.is_some_and(|route| route.hostname.is_some())
            || old.jump.is_none()
                && stored
                    .as_ref()
                    .map_or(old.ssh_port == new.ssh_port, |one| one.hostname.is_none());
        let differs = new != *old || route != stored.as_ref();
        (is_better && wanted.address == old.address && differs).then_some((index, new))
    });
    changes.collect()
}

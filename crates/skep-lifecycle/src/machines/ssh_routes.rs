//! Writes the [routes](Route) of existing hosts, and keeps them in step with the user's SSH configuration.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::future::join_all;
use skep_access::{Cluster, ClusterError, ClusterRecord, Home, MachineRecord, store::locks};
use skep_context::{Context, scaled};
use skep_guest::{Access, Guest, GuestError, KnownHosts, Obstacle, Route};
use skep_machine::{
    DriverOptions, MachineId, Work,
    ssh::{Host, SshDriver},
};
use skep_model::{ClusterName, Events};
use skep_store::{Journal, StoreError, file, kept, layout::ClusterLayout};
use tempfile::TempDir;
use tokio::time::timeout;

use super::NewMachine;

/// A host that takes longer counts as one that is down.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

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

/// Gives the machines the routes and ports that `hosts` have for the same addresses. Users and keys stay, until a
/// host [rejects them](follow_users). If another command holds the cluster's lock, the change is left to the next command.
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
    for (index, host, route) in list_changes(cluster, &record, hosts) {
        let machine = &mut record.machines[index];
        let old = cluster.access(machine)?;
        save_route(&old, route.as_ref())?;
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

/// Stores the user that `hosts` have for a machine, if its host rejects the stored user and accepts that one.
///
/// # Errors
/// As [`update_routes`].
pub async fn follow_users(
    cluster: &Cluster,
    hosts: &[NewMachine],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let each = cluster.record().machines.iter().map(|machine| async move {
        let wanted = hosts.iter().find(|host| host.name == machine.name)?.login()?;
        let old = machine.options.login()?;
        if wanted.address != old.address || wanted.user == old.user {
            return None;
        }
        let login = log_in_as_either(cluster, machine, &wanted.user, context);
        // A host that does not answer keeps its user.
        let user = timeout(scaled(LOGIN_TIMEOUT), Box::pin(login)).await.ok()??;
        (user != old.user).then_some((machine, old, user))
    });
    let home = cluster.home();
    let name = &cluster.record().name;
    for (machine, old, user) in join_all(Vec::from_iter(each)).await.into_iter().flatten() {
        let text = format!("the host rejects the user {}, so skep now logs in as {user}", old.user);
        context.events.warn(&machine.name, text);
        let Ok(_lock) = home.lock(name) else { continue };
        let Some(mut record) = ClusterRecord::load(home, name)? else { continue };
        let host = Host { user, ..old.clone() };
        let journal = Journal::open(&home.layout().cluster(name).journal())?;
        let work = Work { journal: &journal, context };
        SshDriver::new(home.layout().clone()).record_host(&cluster.id(machine), &host, work)?;
        for own in record.machines.iter_mut().filter(|own| own.name == machine.name) {
            own.options = DriverOptions::Ssh(Some(host.clone()));
        }
        record.save(home)?;
    }
    Ok(())
}

/// Returns the user that a host has accepted: the stored one, or else `other`.
async fn log_in_as_either(
    cluster: &Cluster,
    machine: &MachineRecord,
    other: &str,
    context: Context<'_>,
) -> Option<String> {
    let guest = match cluster.guest(machine, context.cancel).await {
        // A login with a route has tried both users by itself.
        Err(ClusterError::Guest(GuestError::Unreachable {
            obstacle: Obstacle::KeyRejected,
            ..
        })) if cluster.ssh_route(machine).is_none() => {
            let access = Access { user: other.into(), ..cluster.access(machine).ok()? };
            // The command itself reports a host that accepts neither user.
            Guest::connect(&access, context.cancel).await.ok()
        }
        guest => guest.ok(),
    };
    Some(guest?.access().user.clone())
}

/// Returns the index, the new login and the new route of each machine whose route or port has changed.
fn list_changes(
    cluster: &Cluster,
    record: &ClusterRecord,
    hosts: &[NewMachine],
) -> Vec<(usize, Host, Option<Route>)> {
    let changes = record.machines.iter().enumerate().filter_map(|(index, machine)| {
        let wanted = hosts.iter().find(|host| host.name == machine.name)?.login()?;
        let old = machine.options.login()?;
        let new = Host { ssh_port: wanted.ssh_port, jump: wanted.jump.clone(), ..old.clone() };
        let stored = cluster.ssh_route(machine);
        let mut route = cluster.home().user_ssh.find_route(&machine.name, wanted.address).cloned();
        if let Some(route) = &mut route {
            route.user = (wanted.user != old.user).then(|| wanted.user.clone());
        }
        // An address in the file says nothing against a stored name or jump host.
        let is_better = route.as_ref().is_some_and(|route| route.hostname.is_some())
            || old.jump.is_none()
                && stored
                    .as_ref()
                    .map_or(old.ssh_port == new.ssh_port, |one| one.hostname.is_none());
        let differs = new != *old || route != stored;
        (is_better && wanted.address == old.address && differs).then_some((index, new, route))
    });
    changes.collect()
}

//! Keeps the stored routes to existing hosts in step with the user's SSH configuration.

use std::time::Duration;

use skep_access::{Cluster, ClusterError, ClusterRecord, store::locks};
use skep_context::Context;
use skep_guest::KnownHosts;
use skep_machine::{
    DriverOptions, Work,
    ssh::{Host, SshDriver},
};
use skep_model::Events;
use skep_store::{Journal, kept};

use super::NewMachine;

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
    if list_changes(cluster.record(), hosts).is_empty() {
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
    for (index, host) in list_changes(&record, hosts) {
        let machine = &mut record.machines[index];
        let old = cluster.access(machine)?;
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
fn list_changes(record: &ClusterRecord, hosts: &[NewMachine]) -> Vec<(usize, Host)> {
    let changes = record.machines.iter().enumerate().filter_map(|(index, machine)| {
        let wanted = hosts.iter().find(|host| host.name == machine.name)?.driver.as_ref()?;
        let (DriverOptions::Ssh(Some(old)), DriverOptions::Ssh(Some(wanted))) =
            (&machine.options, wanted)
        else {
            return None;
        };
        let new = Host { ssh_port: wanted.ssh_port, jump: wanted.jump.clone(), ..old.clone() };
        // An address in the file says nothing against a stored route.
        let stored = old.route();
        let is_better = wanted.route().hostname.is_some()
            || stored.alias.is_some() && stored.hostname.is_none() && stored.jump.is_none()
            || old.jump.is_none() && old.ssh_port == new.ssh_port;
        (is_better && wanted.address == old.address && new != *old).then_some((index, new))
    });
    changes.collect()
}

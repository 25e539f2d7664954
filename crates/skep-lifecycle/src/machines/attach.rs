//! Adds a [shared](skep_access::team) cluster to a store that does not know it yet. Its hosts keep their keys and
//! certificates, and nothing restarts. Hosts that a colleague adds later get this user's login from the file.

use std::path::Path;

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home, MachineRecord,
    error::with_causes,
    store::{edit::update_record, marks},
    team::{self, SharedState},
};
use skep_context::Context;
use skep_guest::{
    Guest, KnownHosts,
    adopt::{
        AdoptError, check_installable, collect_facts,
        team::{SharedFacts, read_state},
    },
};
use skep_machine::{Work, ssh::SshDriver};
use skep_model::ClusterName;
use skep_store::{Journal, file, kept, layout::ClusterLayout};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::{
    NewMachine,
    adopt::check_no_other_cluster,
    host_keys::HostKeys,
    occupants::Occupants,
    ssh_routes::{prepare_access, stage_directory},
    visit::{copy_key, explain_other_key, visit_host},
};
use crate::network::facts::{HostNetwork, Inspection};

/// A cluster that the hosts of a file already are.
#[derive(Debug)]
pub struct ExistingCluster {
    home: Home,
    id: String,
    /// With this user's logins.
    record: ClusterRecord,
    /// The cluster's future directory, which appears in the store at once or not at all.
    staged: TempDir,
    unverified: Vec<HostKeys>,
}

impl ExistingCluster {
    /// Asks `hosts` whether they are the cluster `name`. Changes nothing. `own_file` is the user's `~/.ssh/known_hosts`,
    /// which counts without [`Home::known_hosts`].
    ///
    /// # Errors
    /// The error of a host if none responds, or if one has another key; [`ClusterError::Guarded`] if the cluster's store
    /// has not shared it, or has a newer release.
    pub async fn find(
        home: &Home,
        name: &ClusterName,
        hosts: &[NewMachine],
        own_file: Option<&Path>,
        context: Context<'_>,
    ) -> Result<Option<Self>, ClusterError> {
        let staged = stage_directory(home)?;
        file::create_private_dir(staged.path())?;
        let layout = ClusterLayout::at(staged.path());
        let each =
            hosts.iter().map(|host| ask_host(home, name, host, staged.path(), own_file, context));
        let mut facts = Vec::new();
        let mut unverified = Vec::new();
        let mut errors = Vec::new();
        for answer in join_all(Vec::from_iter(each)).await {
            match answer {
                Ok((keys, found)) => {
                    unverified.extend(keys.is_first_sight.then_some(keys));
                    facts.push(found);
                }
                Err(error) => errors.push(error),
            }
        }
        let found = choose_record(name, hosts, &facts, errors)
            .map_err(|error| explain_other_key(error, home.known_hosts().or(own_file)));
        let record = found.as_ref().ok().and_then(Option::as_ref).map(|(_, record)| record);
        for host in hosts {
            let access = prepare_access(home, name, host, staged.path())?;
            let files = layout.machine(&host.name);
            if !record.is_some_and(|record| has_host(record, host)) {
                file::remove_dir(files.directory())?;
            } else if files.known_hosts().exists() {
                Guest::take_over_visit(&access, context.cancel).await?;
            }
            // Otherwise the visit to a new host stays open for its adoption.
            if found.is_err() && !facts.is_empty() {
                Guest::forget(&access, &CancellationToken::new()).await?;
            }
        }
        let Some((state, record)) = found? else { return Ok(None) };
        // An unreadable file of the team has already failed the logins.
        let paths = home.known_hosts().into_iter().chain(own_file);
        let known = KnownHosts::from_iter(paths.filter_map(|path| KnownHosts::read(path).ok()));
        for machine in &record.machines {
            let files = layout.machine(&machine.name);
            if !hosts.iter().any(|host| is_machine(host, machine)) {
                marks::foreign_login(&files).set(marks::Nothing {})?;
            }
            // Without a pin, the next login would trust the host at first sight.
            if let Some(pin) = state.find_pin(machine).filter(|_| !files.known_hosts().exists()) {
                kept::write(&files.known_hosts(), known.mark_revoked(pin).as_bytes())?;
            }
        }
        Ok(Some(Self { home: home.clone(), id: state.id().into(), record, staged, unverified }))
    }

    /// Returns the identity of the cluster.
    #[doc(hidden)]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns whether it was restored from a backup of `cluster`, according to hosts whose keys are confirmed.
    #[doc(hidden)]
    pub fn has_swarm_of(&self, cluster: &Cluster) -> bool {
        let swarm = &self.record.swarm;
        self.unverified.is_empty() && swarm.is_some() && *swarm == cluster.record().swarm
    }

    /// Returns the hosts whose keys nothing confirms. [`attach`](Self::attach) trusts them.
    pub fn unverified(&self) -> &[HostKeys] {
        &self.unverified
    }

    /// Closes the connections to the hosts, instead of attaching.
    ///
    /// # Errors
    /// [`ClusterError::Guest`].
    pub async fn abandon(self) -> Result<(), ClusterError> {
        let cluster = Cluster::new(&self.home, self.record);
        for machine in &cluster.record().machines {
            Guest::forget(&cluster.login(machine).access(None), &CancellationToken::new()).await?;
        }
        Ok(())
    }

    /// Adds the cluster to the store.
    ///
    /// # Errors
    /// [`ClusterError::Store`], [`ClusterError::Pki`]; as [`team::refresh_store`].
    pub async fn attach(self, context: Context<'_>) -> Result<(), ClusterError> {
        let Self { home, record, staged, .. } = self;
        // Machines without a CA in their store mean that it is lost.
        home.authority()?;
        skep_store::write_record(&ClusterLayout::at(staged.path()).record(), &record)?;
        let files = home.layout().cluster(&record.name);
        file::create_private_dir(&home.layout().clusters())?;
        if ClusterRecord::load(&home, &record.name)?.is_none() {
            // A command that has failed may have left its locks.
            file::remove_dir_at_once(files.directory())?;
        }
        match std::fs::rename(staged.path(), files.directory()) {
            // Another command of this store was first.
            Err(_) if files.record().exists() => {}
            renamed => renamed.map_err(ClusterError::of_file("create", files.directory()))?,
        }
        team::refresh_store(&home, &record.name, context).await
    }
}

/// Returns a host's keys, and what it knows of its cluster. Writes its login files to `staged`.
async fn ask_host(
    home: &Home,
    name: &ClusterName,
    host: &NewMachine,
    staged: &Path,
    own_file: Option<&Path>,
    context: Context<'_>,
) -> Result<(HostKeys, SharedFacts), ClusterError> {
    let (keys, guest) = visit_host(home, name, host, staged, own_file, context).await?;
    Ok((keys, read_state(&guest, context.cancel).await?))
}

/// A host before it joins a cluster.
#[doc(hidden)]
#[derive(Debug)]
pub struct NewHost {
    pub network: HostNetwork,
    pub occupants: Occupants,
}

/// Returns the state of a new host, or why it belongs to another cluster or cannot get an engine; `None`, with a
/// warning, if the login or a query fails. Only a host with a pinned key is asked.
///
/// # Errors
/// [`ClusterError::Local`] if the login cannot be prepared; [`ClusterError::Cancelled`].
#[doc(hidden)]
pub async fn inspect_new_host(
    home: &Home,
    name: &ClusterName,
    host: &NewMachine,
    inspection: &Inspection,
    context: Context<'_>,
) -> Result<Option<Result<NewHost, AdoptError>>, ClusterError> {
    if home.known_hosts().is_none() {
        return Ok(None);
    }
    let staged = stage_directory(home)?;
    let found = async {
        let (_, guest) = visit_host(home, name, host, staged.path(), None, context).await?;
        let facts = collect_facts(&guest, context.cancel).await?;
        let adoptable = check_no_other_cluster(name, &host.name, &facts)
            .and_then(|()| check_installable(&guest, &facts));
        if let Err(obstacle) = adoptable {
            return Ok(Err(obstacle));
        }
        let network = inspection.run(&guest, context.cancel).await?;
        let occupants = match facts.is_running {
            true => Occupants::read(&guest, context.cancel).await?,
            false => Occupants::default(),
        };
        Ok::<_, ClusterError>(Ok(NewHost { network, occupants }))
    };
    match found.await {
        // The adoption has more ways to log in, so it may still succeed.
        Err(error) if !error.is_cancelled() => {
            let cause = with_causes(&error);
            context
                .events
                .warn(&host.name, format!("cannot check its routes and firewalls: {cause}"));
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// Returns the hosts that still have the login of the colleague who has added them.
pub fn list_foreign_logins(cluster: &Cluster) -> Vec<&MachineRecord> {
    let machines = cluster.record().machines.iter();
    machines.filter(|one| marks::foreign_login(&cluster.files(&one.name)).is_set()).collect()
}

/// Replaces the [foreign logins](list_foreign_logins) by those that `hosts` have.
///
/// # Errors
/// [`ClusterError::Store`], [`ClusterError::Guest`]; as [`team::refresh_store`].
pub async fn replace_logins(
    cluster: &Cluster,
    hosts: &[NewMachine],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let name = &cluster.record().name;
    let mut has_changed = false;
    for machine in list_foreign_logins(cluster) {
        let Some(host) = hosts.iter().find(|host| is_machine(host, machine)) else { continue };
        let files = cluster.files(&machine.name);
        copy_key(host, &files)?;
        prepare_access(home, name, host, home.layout().cluster(name).directory())?;
        if let Some(login) = host.login() {
            // The driver probes the host through the port and the jump hosts of its own record.
            let journal = Journal::open(&home.layout().cluster(name).journal())?;
            let work = Work { journal: &journal, context };
            SshDriver::new(home.layout().clone()).record_host(&cluster.id(machine), login, work)?;
        }
        update_record(home, name, context, |record| take_login(record, host)).await?;
        Guest::close_master(&cluster.login(machine).access(None), context.cancel).await?;
        marks::foreign_login(&files).clear()?;
        has_changed = true;
    }
    // These hosts may only respond now.
    if has_changed { team::refresh_store(home, name, context).await } else { Ok(()) }
}

fn is_machine(host: &NewMachine, machine: &MachineRecord) -> bool {
    let Some(own) = host.login() else { return false };
    machine.name == host.name
        && [machine.address, machine.ssh_address()].contains(&Some(own.address))
}

fn has_host(record: &ClusterRecord, host: &NewMachine) -> bool {
    record.machines.iter().any(|machine| is_machine(host, machine))
}

fn take_login(record: &mut ClusterRecord, host: &NewMachine) {
    let machine = record.machines.iter_mut().find(|machine| is_machine(host, machine));
    if let Some((machine, options)) = machine.zip(host.driver.clone()) {
        machine.options = options;
    }
}

/// Returns the state that the hosts have, and its record with the user's own logins.
fn choose_record(
    name: &ClusterName,
    hosts: &[NewMachine],
    facts: &[SharedFacts],
    errors: Vec<ClusterError>,
) -> Result<Option<(SharedState, ClusterRecord)>, ClusterError> {
    let Some(state) = SharedState::find_newest(name, facts)? else {
        let mut owners = facts.iter().filter_map(|facts| facts.owner.as_ref());
        if owners.any(|owner| owner.cluster == name.as_str()) {
            let text =
                format!("the hosts are cluster {name} of another store, which has not shared it");
            let fix =
                "wait for its creation to end, or apply the file there once with this release";
            return Err(ClusterError::refusal(text, fix));
        }
        return errors.into_iter().next().filter(|_| facts.is_empty()).map_or(Ok(None), Err);
    };
    // A host that is down is pinned with the key that the others know. One with a wrong or revoked key must be noticed.
    let is_about_key = |error: &ClusterError| {
        matches!(
            error,
            ClusterError::Host(AdoptError::HostKeyChanged { .. }) | ClusterError::Guarded { .. }
        ) || error.is_cancelled()
    };
    if let Some(error) = errors.into_iter().find(is_about_key) {
        return Err(error);
    }
    let mut record = state.record().clone();
    hosts.iter().for_each(|host| take_login(&mut record, host));
    Ok(Some((state, record)))
}

#[cfg(test)]
mod tests {
    use skep_access::Settings;
    use skep_machine::{DriverKind, DriverOptions, ssh::Host};
    use skep_model::Events;

    use super::*;

    #[tokio::test]
    async fn the_record_and_the_driver_get_the_users_login() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(Settings::of_test(directory.path())).unwrap();
        let name: ClusterName = "prod".parse().unwrap();
        let address = [127, 0, 0, 1].into();
        let login = |user: &str, jump: Option<String>| {
            DriverOptions::Ssh(Some(Host {
                address,
                ssh_port: 1,
                engine_port: 2376,
                user: user.into(),
                jump,
            }))
        };
        let foreign = login("bob", Some("localhost:1".into()));
        let machine = MachineRecord::new("web1".parse().unwrap(), None, 0, foreign);
        let mut record = ClusterRecord::new(name.clone(), DriverKind::Ssh);
        record.machines.push(MachineRecord { address: Some(address), ..machine.clone() });
        record.save(&home).unwrap();
        let cluster = Cluster::new(&home, record);
        marks::foreign_login(&cluster.files(&machine.name)).set(marks::Nothing {}).unwrap();

        let own = login("ann", None);
        let host = NewMachine {
            driver: Some(own.clone()),
            ..NewMachine::new(machine.name.clone(), name.clone())
        };
        let events = Events::none();
        let cancel = CancellationToken::new();
        replace_logins(&cluster, &[host], Context::new(&events, &cancel)).await.unwrap();

        let cluster = Cluster::open(&home, &name).unwrap();
        assert_eq!(cluster.record().machines[0].options, own);
        let configured = home.provider(DriverKind::Ssh).configured(&name).unwrap();
        assert_eq!(configured.get(&machine.name), Some(&own));
        assert!(list_foreign_logins(&cluster).is_empty());
    }
}

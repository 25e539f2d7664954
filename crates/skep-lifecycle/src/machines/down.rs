//! Removal of a cluster: everything in its journal, everything with its labels, and last its directory in the store.

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home,
    connect::environment,
    drivers::DRIVERS,
    store::{
        journal::await_coming,
        locks,
        marks::{self, Verb},
    },
};
use skep_context::Context;
use skep_guest::Guest;
use skep_machine::{DriverKind, Leftover, MachineId, Provider, System, Work};
use skep_model::{ClusterName, MachineName, Reason};
use skep_store::Journal;

use crate::machines::{adopt, unfinished};

/// The result of [`down`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removed {
    /// There was no cluster of that name.
    Nothing,
    /// The number of machines that were removed.
    Machines(usize),
}

/// Removes the cluster `name` with all its resources.
///
/// Works without a readable record, because resources are found by their labels. Continues after an
/// error, and can be repeated.
///
/// # Errors
/// [`ClusterError::Leftovers`] with the resources that could not be removed, and the reasons. The
/// cluster's directory in the store then remains, too.
pub async fn down(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<Removed, ClusterError> {
    remove_cluster(home, name, None, context).await
}

/// As [`down`]. With `without`, the cluster is only removed if it has no machines except these,
/// which the caller has removed: another command may have created one since.
pub(crate) async fn remove_cluster(
    home: &Home,
    name: &ClusterName,
    without: Option<&[MachineName]>,
    context: Context<'_>,
) -> Result<Removed, ClusterError> {
    let Context { events, cancel, .. } = context;
    let files = home.layout().cluster(name);
    let known = files.directory().exists();
    // A `down` that was killed at its very end has left only a renamed directory.
    if !known && let Some(rest) = skep_store::file::being_removed(files.directory()) {
        let begun = marks::command(&rest).get().ok().flatten();
        let machines = begun.map_or(0, |begun| begun.machines);
        skep_store::file::sweep(&home.layout().clusters());
        return Ok(Removed::Machines(machines));
    }
    // Taking the lock would create a directory for an unknown name.
    let _lock = known.then(|| home.lock(name)).transpose()?;
    // A damaged record must not prevent the removal: every driver is queried then.
    let record = match ClusterRecord::load(home, name) {
        Err(error) if without.is_some() => return Err(error.into()),
        Ok(Some(record)) if without.is_some_and(|gone| has_others(&record, gone)) => {
            return Ok(Removed::Nothing);
        }
        Ok(None) if without.is_some() => {
            // Another command was first. At most the directory for our own locks remains.
            skep_store::file::remove_dir_at_once(files.directory())?;
            return Ok(Removed::Nothing);
        }
        // A command that failed has only left its locks.
        Ok(None) if known && !files.journal().exists() && files.machine_names()?.is_empty() => {
            skep_store::file::remove_dir_at_once(files.directory())?;
            return Ok(Removed::Nothing);
        }
        loaded => loaded.ok().flatten(),
    };
    let recorded = record.iter().flat_map(|record| &record.machines).map(|machine| &machine.name);
    // A machine must not be removed while another command creates it.
    let _machines = locks::lock_machines(home, name, recorded)?;
    let kinds = match &record {
        Some(record) => vec![record.driver],
        None => {
            let mut kinds = DRIVERS.to_vec();
            for kind in [DriverKind::Virtualbox, DriverKind::Ssh, DriverKind::None] {
                // They know their machines from the store, and query nothing without any.
                if home.provider(kind).states(name).await.map_or(true, |found| !found.is_empty()) {
                    kinds.push(kind);
                }
            }
            kinds
        }
    };
    let mut drivers = Vec::new();
    for driver in kinds.into_iter().map(|kind| home.provider(kind)) {
        match driver.resources(name).await {
            Ok(found) if known || !found.is_empty() => drivers.push(driver),
            Ok(_) => {}
            // Nothing was created under an unknown name, so an unavailable driver is not an error.
            Err(_) if !known => {}
            Err(error) => return Err(error.into()),
        }
    }
    if drivers.is_empty() {
        return Ok(Removed::Nothing);
    }
    let journal = Journal::open(&files.journal())?;
    let work = Work { journal: &journal, context };
    let mut existed = 0;
    for driver in &drivers {
        // First of all, so that `status` does not advise to repair a cluster that is being removed.
        let mut there = driver.states(name).await?.len();
        let begun = unfinished::load(home, name).filter(|begun| begun.verb == Verb::Down);
        there = there.max(begun.map_or(0, |begun| begun.machines));
        match unfinished::begin_down(home, name, there) {
            // A full disk must not prevent the removal, which works without this mark.
            Err(error) if error.is_disk_full() => {}
            written => written?,
        }
        // Only waits for pending creations. Pending removals are completed below.
        await_coming(driver.as_ref(), name, work).await?;
        let recorded = record.iter().flat_map(|record| &record.machines);
        let mut machines: Vec<MachineName> = recorded.map(|machine| machine.name.clone()).collect();
        let existing = driver.states(name).await?;
        // Machines that the caller has removed are only deleted from the store.
        machines.retain(|name| {
            existing.contains_key(name) || !without.is_some_and(|gone| gone.contains(name))
        });
        existed += there.max(existing.len());
        let stray = existing.into_keys().filter(|name| !machines.contains(name));
        let stray: Vec<_> = stray.collect();
        machines.extend(stray);
        give_hosts_back(home, record.as_ref(), &machines, context).await;
        join_all(
            machines
                .iter()
                .map(|machine| remove_machine(home, name, machine, driver.as_ref(), work)),
        )
        .await;
    }

    for docker_context in record.iter().flat_map(|record| &record.contexts) {
        let step = events.step("", format!("removing the docker context {docker_context}"));
        // A context that remains is harmless: it points to no engine. The step reports the failure.
        let _ = step.end_with(environment::remove_context(docker_context, cancel).await);
    }
    // Last, by labels and the journal: finds what failed above, and what is not in the record.
    let mut left = Vec::new();
    for driver in &drivers {
        left.extend(remove_rest(driver.as_ref(), name, work).await?);
    }
    if cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    if !left.is_empty() {
        return Err(ClusterError::Leftovers { name: name.clone(), left });
    }
    skep_store::file::remove_dir_at_once(files.directory())?;
    Ok(Removed::Machines(existed))
}

/// Whether a cluster has machines besides these.
fn has_others(record: &ClusterRecord, these: &[MachineName]) -> bool {
    record.machines.iter().any(|machine| !these.contains(&machine.name))
}

/// Releases adopted hosts. A host that does not respond is only a warning.
async fn give_hosts_back(
    home: &Home,
    record: Option<&ClusterRecord>,
    machines: &[MachineName],
    context: Context<'_>,
) {
    let Some(record) = record else { return };
    let cluster = &Cluster::new(home, record.clone());
    let hosts = record
        .machines
        .iter()
        .filter(|host| host.system() == System::Found && machines.contains(&host.name));
    join_all(hosts.map(|host| adopt::give_back(cluster, host, context))).await;
}

/// Removes one machine. [`remove_rest`] repeats what fails, and reports it.
async fn remove_machine(
    home: &Home,
    cluster: &ClusterName,
    machine: &MachineName,
    driver: &dyn Provider,
    work: Work<'_>,
) {
    let step = work.context.events.step(machine, "removing");
    let id = MachineId { cluster: cluster.clone(), machine: machine.clone() };
    // An SSH master that cannot be stopped ends by itself once its machine is removed. That of a
    // host remains until `first_sight::pin` closes it for the next machine of this name.
    let _ = Guest::forget(&home.login(&id).access(None), work.context.cancel).await;
    match driver.remove(&id, work).await {
        Ok(()) => step.done(),
        Err(error) => step.failed(Reason::of(&error)),
    }
}

/// Removes the remaining resources: machines that are not in the record, shared resources, and
/// those in the journal. Machines before volumes, volumes before networks.
async fn remove_rest(
    driver: &dyn Provider,
    name: &ClusterName,
    work: Work<'_>,
) -> Result<Vec<Leftover>, ClusterError> {
    let mut rest = driver.resources(name).await?;
    for announced in work.journal.outstanding()? {
        if !rest.contains(&announced) {
            rest.push(announced);
        }
    }
    let mut left = Vec::new();
    for resource in rest {
        if let Err(source) = driver.remove_resource(name, &resource, work).await {
            left.push(Leftover { resource, source });
        }
    }
    Ok(left)
}

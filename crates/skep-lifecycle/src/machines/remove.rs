//! Removal of individual machines.

use futures_util::future::join_all;
use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home, MachineFailure, MachineRecord,
    connect::environment,
    store::{locks, marks},
};
use skep_context::Context;
use skep_guest::Guest;
use skep_machine::{MachineError, MachineId, Provider, System, Work};
use skep_model::{ClusterName, MachineName, Reason};
use skep_store::Journal;
use tokio_util::sync::CancellationToken;

use super::leave::{LeaveOutcome, leave_swarms};
use crate::{
    guard::{GuardApproval, keep_registry},
    machines::{adopt, down},
};

/// Removes machines that the guard has cleared, and returns those whose nodes remain in their swarm's list. The caller
/// holds their locks until `release_locks`.
pub async fn remove_cleared(
    cluster: &Cluster,
    cleared: &GuardApproval,
    force: bool,
    release_locks: impl FnOnce(),
    context: Context<'_>,
) -> Result<Vec<MachineName>, ClusterError> {
    let Context { events, cancel, .. } = context;
    let home = cluster.home();
    let record = cluster.record();
    let machines = cluster.machines(&cleared.machines)?;
    if !force {
        keep_registry(record, &cleared.machines)?;
    }
    let driver = home.provider(record.driver);
    let driver = driver.as_ref();
    // If the driver cannot list the states, it reports the reason when it removes a machine.
    let states = driver.states(&record.name).await.unwrap_or_default();
    let left = Box::pin(leave_swarms(cluster, cleared, &states, force, context)).await;
    let LeaveOutcome { kept: mut failures, mut listed } = left;
    if cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    let kept: Vec<MachineName> = failures.iter().map(|one| one.machine.clone()).collect();
    let may_go = |machine: &&&MachineRecord| !kept.contains(&machine.name);
    let going: Vec<&MachineRecord> = machines.iter().filter(may_go).copied().collect();
    let remove_one = |machine: &'_ MachineRecord| {
        let machine = machine.clone();
        async move {
            if machine.system() == System::Found {
                // Before its keys are removed: there is no other way to log in.
                adopt::give_back(cluster, &machine, context).await;
            }
            let removed = take_down(home, &cluster.id(&machine), driver, context).await;
            match removed {
                Err(error) if force && !cancel.is_cancelled() => Ok((machine.name, Some(error))),
                Err(error) => Err(MachineFailure { machine: machine.name, error }),
                Ok(()) => Ok((machine.name, None)),
            }
        }
    };
    let ended = join_all(going.into_iter().map(remove_one)).await;
    let mut gone: Vec<MachineName> = Vec::new();
    let mut forced = Vec::new();
    for ended in ended {
        match ended {
            Ok((name, error)) => {
                forced.extend(error.map(|error| (name.clone(), error)));
                gone.push(name);
            }
            Err(failure) => failures.push(failure),
        }
    }
    let stays = |name: &&MachineName| !gone.contains(name) && !kept.contains(name);
    record_departures(cluster, cleared, cleared.machines.iter().filter(stays), context).await?;
    release_locks();
    // If an interrupt leaves some, the record keeps all, so that the same command can be repeated.
    let may_forget = !cancel.is_cancelled() || failures.is_empty();
    let cleaned = async {
        if may_forget {
            delete_from_store(home, &record.name, &gone, context).await?;
        }
        remove_empty_cluster(home, &record.name, context).await
    };
    let cleaned = cleaned.await;
    // The removal of a cluster tries its machines again, and keeps its directory if anything is left.
    if home.layout().cluster(&record.name).directory().exists() {
        for (name, error) in &forced {
            let text = format!("removed from the store, but it may still exist: {error}");
            events.warn(name, Reason::about(text, error));
        }
    }
    cleaned?;
    if cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    if failures.is_empty() {
        // The swarm is removed with the cluster's last machine.
        listed.retain(|_| home.layout().cluster(&record.name).directory().exists());
        return Ok(listed);
    }
    Err(ClusterError::NotRemoved { failures, of: machines.len() })
}

/// Saves the survey, and notes that machines which have left their swarm but could not be removed are no longer nodes.
async fn record_departures<'a>(
    cluster: &Cluster,
    cleared: &GuardApproval,
    left: impl Iterator<Item = &'a MachineName>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let name = &cluster.record().name;
    // Also after an interrupt: machines that have left are no longer nodes.
    let patient = CancellationToken::new();
    let _lock = locks::lock_cluster(home, name, context.ended_by(&patient)).await?;
    let left: Vec<_> = left.collect();
    Ok(cleared.survey.save_in(home, name, |record| {
        for machine in record.machines.iter_mut().filter(|machine| left.contains(&&machine.name)) {
            machine.node = None;
        }
    })?)
}

/// Removes one machine from its driver and the store, whether or not it is complete, and the
/// cluster with its last machine. No other command may hold the machine's lock.
pub(super) async fn take_out(
    home: &Home,
    id: &MachineId,
    driver: &dyn Provider,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    take_down(home, id, driver, context).await?;
    delete_from_store(home, &id.cluster, std::slice::from_ref(&id.machine), context).await?;
    remove_empty_cluster(home, &id.cluster, context).await
}

/// Removes a machine from its driver. A missing machine is success.
async fn take_down(
    home: &Home,
    id: &MachineId,
    driver: &dyn Provider,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let journal = Journal::open(&home.layout().cluster(&id.cluster).journal())?;
    let work = Work { journal: &journal, context };
    // An SSH master that cannot be stopped ends by itself once its machine is removed. That of a
    // host remains until `first_sight::pin` closes it for the next machine of this name.
    let _ = Guest::forget(&home.login(id).access(None), context.cancel).await;
    match driver.remove(id, work).await {
        Ok(()) | Err(MachineError::NoSuchMachine { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Deletes removed machines from the store, with their keys and docker contexts. The last machine
/// is deleted together with the cluster: until then the record names it, so that a repeated command
/// finds what an interrupted one has left.
pub(crate) async fn delete_from_store(
    home: &Home,
    cluster: &ClusterName,
    machines: &[MachineName],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if machines.is_empty() {
        return Ok(());
    }
    match down::remove_cluster(home, cluster, Some(machines), context).await {
        Ok(down::Removed::Machines(_)) => return Ok(()),
        // The cluster has other machines, or another command is using it.
        Ok(down::Removed::Nothing)
        | Err(ClusterError::Store(skep_store::StoreError::Locked { .. })) => {}
        Err(error) => return Err(error),
    }
    // Also after an interrupt: the record must not list removed machines.
    let patient = CancellationToken::new();
    let lock = locks::lock_cluster(home, cluster, context.ended_by(&patient)).await?;
    let Some(mut record) = ClusterRecord::load(home, cluster)? else { return Ok(()) };
    let contexts =
        machines.iter().map(|machine| environment::context_name_in(home, cluster, machine));
    let contexts: Vec<_> = contexts.filter(|context| record.contexts.contains(context)).collect();
    for context in &contexts {
        // A context that remains is harmless: it points to no engine.
        let _ = environment::remove_context(context, &patient).await;
    }
    record.contexts.retain(|context| !contexts.contains(context));
    record.machines.retain(|machine| !machines.contains(&machine.name));
    record.registry.take_if(|registry| machines.contains(&registry.machine));
    let files = home.layout().cluster(cluster);
    // The keys before the record: a new machine of the same name must not get them.
    for machine in machines {
        skep_store::file::remove_dir(files.machine(machine).directory())?;
    }
    record.save(home)?;
    for machine in machines {
        marks::creation(home, cluster, machine).clear()?;
        locks::remove_machine_lock(home, cluster, machine)?;
    }
    drop(lock);
    Ok(())
}

/// Removes a cluster without machines.
pub(crate) async fn remove_empty_cluster(
    home: &Home,
    cluster: &ClusterName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let directory = home.layout().cluster(cluster);
    let has_machines = |record: ClusterRecord| !record.machines.is_empty();
    if !directory.directory().exists()
        || ClusterRecord::load(home, cluster)?.is_some_and(has_machines)
    {
        return Ok(());
    }
    match down::remove_cluster(home, cluster, Some(&[]), context).await {
        // Another command is removing it, or creating a machine in it.
        Err(ClusterError::Store(skep_store::StoreError::Locked { .. })) => Ok(()),
        ended => ended.map(drop),
    }
}

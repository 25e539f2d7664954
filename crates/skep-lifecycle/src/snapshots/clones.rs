//! Clones of a whole cluster, created from a snapshot: independent clusters with the same services, images and volumes.
//!
//! Inside a clone, machines keep their names and addresses, on a network that no other cluster
//! shares. From outside they differ: they have another address on this host, other login keys, host
//! keys and engine certificates. Their swarm gets another CA and other join tokens once it is
//! ready.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use futures_util::{StreamExt as _, future::join_all, stream};
use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home, MachineRecord,
    store::{locks, marks},
};
use skep_context::Context;
use skep_machine::{Original, Work};
use skep_model::ClusterName;
use skep_store::{Journal, layout::ClusterLayout};
use tokio_util::sync::CancellationToken;

use crate::{
    machines::{
        down::down,
        provision::machine_plan,
        switch_all::lock_and_start_all,
        unfinished::{self, Removal, removal},
    },
    snapshots::{self, COPIED, SnapshotError},
};

/// The keys, certificates and join tokens of a clone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Identity {
    /// All are new.
    New,
    /// All are the same as the original's, as after a restore.
    Same,
}

/// How a clone differs from its original.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CloneOptions {
    pub identity: Identity,
    /// Whether its machines may open connections to this host and beyond. They have the secrets of the original.
    pub allows_outgoing: bool,
}

/// The clones of a cluster.
#[derive(Debug)]
pub struct Copies {
    /// Running clones, with all nodes ready.
    pub awake: Vec<Cluster>,
    /// Suspended clones, because this host's processors cannot run more. [`start_all`](crate::machines::switch_all::start_all) resumes them nevertheless.
    pub at_rest: Vec<Cluster>,
}

/// Clones a cluster's current state, running or not, as [`clone`] does with a snapshot.
///
/// # Errors
/// As [`snapshots::save`] and [`clone`].
pub async fn clone_now(
    of: &Cluster,
    names: &[ClusterName],
    options: CloneOptions,
    now: u64,
    context: Context<'_>,
) -> Result<Copies, ClusterError> {
    let home = of.home();
    let cluster = &of.record().name;
    for name in names {
        claim_name(home, name, context).await?;
    }
    let forget = || match snapshots::remove(home, cluster, COPIED) {
        Err(ClusterError::Snapshot(SnapshotError::Missing { .. })) => Ok(()),
        removed => removed,
    };
    // A killed command may have left it.
    forget()?;
    snapshots::save_as(of, COPIED, now, context).await?;
    let made = clone(home, cluster, COPIED, names, options, context).await;
    forget()?;
    made
}

/// Clones a cluster from a snapshot, and resumes as many clones as this host can run, at least one.
/// If one cannot be created, all are removed.
///
/// # Errors
/// [`ClusterError::Snapshot`] before anything changes, if the snapshot does not exist or a name is
/// taken; [`ClusterError::Machine`] if a machine cannot be cloned; as [`start_all`](crate::machines::switch_all::start_all) when the
/// clones resume.
pub async fn clone(
    home: &Home,
    of: &ClusterName,
    snapshot: &str,
    names: &[ClusterName],
    options: CloneOptions,
    context: Context<'_>,
) -> Result<Copies, ClusterError> {
    let _lock = snapshots::lock_snapshots(home, of)?;
    let from = snapshots::snapshot_layout(home, of, snapshot)?;
    for name in names {
        claim_name(home, name, context).await?;
    }
    let step = context.events.step("", format!("copying {of}"));
    let mut made = Vec::new();
    // A single clone starts faster without shared memory.
    let shares_memory = names.len() > 1;
    let copied = async {
        for name in names {
            made.push(create_clone(home, &from, name, options, shares_memory, context).await?);
        }
        Ok(())
    };
    if let Err(error) = step.end_with(copied.await) {
        // Also after an interrupt, no clone must remain.
        let uncancelled = CancellationToken::new();
        let context = Context { cancel: &uncancelled, ..context };
        let whole = made.iter().map(|cluster| &cluster.record().name);
        // The clone that failed is marked as being removed, unless another command has created it.
        let begun = names.iter().filter(|name| removal(home, name) == Some(Removal::Interrupted));
        for name in whole.chain(begun) {
            let _ = down(home, name, context).await;
        }
        return Err(error);
    }
    // Once the host is full, the other clones do not wait for it again.
    let is_full = &AtomicBool::new(false);
    let wake = |(number, cluster): (usize, Cluster)| async move {
        let record = cluster.record();
        let driver = home.provider(record.driver);
        let wakes = number == 0
            || (!is_full.load(Ordering::Relaxed)
                && driver.has_capacity(&record.name, context).await);
        is_full.fetch_or(!wakes, Ordering::Relaxed);
        if wakes {
            lock_and_start_all(&cluster, context).await?;
        }
        Ok::<_, ClusterError>((cluster, wakes))
    };
    let at_once = awake_at_once(made.first().map_or(1, |cluster| cluster.record().machines.len()));
    let resumed = stream::iter(made.into_iter().enumerate()).map(wake).buffered(at_once);
    let mut copies = Copies { awake: Vec::new(), at_rest: Vec::new() };
    // All clones resume before the first error is returned.
    let resumed: Vec<_> = resumed.collect().await;
    if context.cancel.is_cancelled() {
        return Err(ClusterError::Cancelled);
    }
    for copy in resumed {
        let (cluster, wakes) = copy?;
        if wakes { &mut copies.awake } else { &mut copies.at_rest }.push(cluster);
    }
    Ok(copies)
}

/// Returns how many clones resume at the same time: one machine per processor. If all swarms resume
/// at once, they are so slow that their nodes lose contact.
fn awake_at_once(machines: usize) -> usize {
    let processors = thread::available_parallelism().map_or(1, usize::from);
    (processors / machines.max(1)).max(1)
}

/// Makes sure that a name is free. Removes the remains of an interrupted command.
async fn claim_name(
    home: &Home,
    name: &ClusterName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if removal(home, name) == Some(Removal::Interrupted) {
        down(home, name, context).await?;
    }
    check_name(home, name)
}

fn check_name(home: &Home, name: &ClusterName) -> Result<(), ClusterError> {
    match home.layout().cluster(name).directory().exists()
        && removal(home, name) != Some(Removal::Interrupted)
    {
        true => Err(SnapshotError::Taken { cluster: name.clone() }.into()),
        false => Ok(()),
    }
}

/// Returns the refusals of [`clone`], or without a snapshot those of [`clone_now`].
pub fn check_clone(
    home: &Home,
    of: &ClusterName,
    snapshot: Option<&str>,
    names: &[ClusterName],
) -> Result<(), ClusterError> {
    match snapshot {
        Some(snapshot) => drop(snapshots::find(home, of, snapshot)?),
        None => snapshots::check_driver(Cluster::open(home, of)?.record())?,
    }
    names.iter().try_for_each(|name| check_name(home, name))
}

async fn create_clone(
    home: &Home,
    from: &ClusterLayout,
    name: &ClusterName,
    CloneOptions { identity, allows_outgoing }: CloneOptions,
    shares_memory: bool,
    context: Context<'_>,
) -> Result<Cluster, ClusterError> {
    let record = ClusterRecord {
        name: name.clone(),
        contexts: Vec::new(),
        shares_secrets: identity == Identity::New,
        ..snapshots::read_record(from)?
    };
    let _lock = locks::lock_cluster(home, name, context).await?;
    // Another command may have created a cluster of that name since the check.
    if home.layout().cluster(name).record().exists() {
        return Err(SnapshotError::Taken { cluster: name.clone() }.into());
    }
    record.save(home)?;
    // Marked as being removed until it is complete, in case that this command is killed.
    unfinished::begin_down(home, name, record.machines.len())?;
    marks::clone(home, name).set(marks::Nothing {})?;
    let journal = Journal::open(&home.layout().cluster(name).journal())?;
    let work = Work { journal: &journal, context };
    let driver = home.provider(record.driver);
    driver.prepare_copy(name, from.directory(), work).await?;
    let cluster = Cluster::new(home, record);
    let authority = home.authority()?;
    let machines = cluster.record().machines.iter().map(|machine| async {
        keep_files(&cluster, machine, from, identity)?;
        let mut plan = machine_plan(&cluster, machine, &authority)?;
        let directory = from.machine(&machine.name).directory().to_owned();
        plan.copy_of = Some(Original { directory, shares_memory, is_isolated: !allows_outgoing });
        Ok::<_, ClusterError>(driver.create(&plan, work).await?)
    });
    join_all(machines).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    unfinished::end(home, name)?;
    Ok(cluster)
}

/// Copies a machine's files in the store, and its keys for [`Identity::Same`].
fn keep_files(
    cluster: &Cluster,
    machine: &MachineRecord,
    from: &ClusterLayout,
    identity: Identity,
) -> Result<(), ClusterError> {
    let engine = marks::engine(from, &machine.name).get()?;
    cluster.save_chosen_engine(&machine.name, engine.map(|chosen| chosen.version))?;
    let from = from.machine(&machine.name);
    let to = cluster.files(&machine.name);
    let mut files = vec![(from.trust(), to.trust()), (from.availability(), to.availability())];
    if identity == Identity::Same {
        files.extend([(from.ssh_key(), to.ssh_key()), (from.host_key(), to.host_key())]);
    }
    skep_store::file::create_private_dir(to.directory())?;
    let mut there = files.iter().filter(|(from, _)| from.exists());
    there.try_for_each(|(from, to)| snapshots::copy_small(from, to))
}

#[cfg(test)]
mod tests {
    use skep_machine::DriverKind;
    use skep_model::Events;

    use super::*;
    use skep_access::Settings;

    #[tokio::test]
    async fn a_cluster_that_was_made_meanwhile_is_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(Settings::of_test(directory.path())).unwrap();
        let events = Events::none();
        let cancel = CancellationToken::new();
        let [of, other]: [ClusterName; 2] = ["of", "other"].map(|name| name.parse().unwrap());
        ClusterRecord::new(of.clone(), DriverKind::Qemu).save(&home).unwrap();
        let before = ClusterRecord::new(other.clone(), DriverKind::Container);
        before.save(&home).unwrap();
        let from = home.layout().cluster(&of);
        let context = Context::new(&events, &cancel);
        let options = CloneOptions { identity: Identity::New, allows_outgoing: false };
        let refused =
            create_clone(&home, &from, &other, options, false, context).await.unwrap_err();
        assert!(
            matches!(refused, ClusterError::Snapshot(SnapshotError::Taken { .. })),
            "{refused}"
        );
        assert_eq!(ClusterRecord::load(&home, &other).unwrap(), Some(before));
        assert_eq!(removal(&home, &other), None);
    }
}

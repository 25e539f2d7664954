//! Snapshots of whole clusters: saving, listing, restoring and removing them.
//!
//! ```text
//! ROOT/snapshots/CLUSTER/NAME/
//!   snapshot.json      metadata; written last, so that only complete snapshots have it
//!   cluster/           copy of the cluster's directory: record, keys, machines
//! ```
//!
//! A snapshot is a copy of a suspended cluster's directory. Saved memory is shared by hard links,
//! because it is never modified. To restore a snapshot, a copy of it is exchanged with the
//! cluster's directory in one step, so that a killed command leaves one or the other. The previous
//! state then becomes the snapshot [`BEFORE`].

pub mod clones;
pub mod guest_systems;

use std::{
    io::{self, Write as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use fs_err as fs;
use fs_err::os::unix::fs::OpenOptionsExt as _;
use futures_util::future::try_join_all;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};
pub use skep_access::error::snapshot::{BEFORE, SnapshotError};
use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home,
    error::snapshot::failed,
    state::status::states,
    store::{
        locks,
        marks::{self, Nothing},
        record,
    },
};
use skep_context::Context;
use skep_machine::{MachineId, qemu::SAVED};
use skep_model::{ClusterName, MachineName, MachineState};
use skep_os::vm::copy_disk;
use skep_store::{Journal, Lock, StoreError, layout::ClusterLayout};
use tokio::fs::File;
use tokio_util::sync::CancellationToken;

use crate::machines::switch_all::{StandbyMode, lock_and_start_all, put_to_rest};

/// The newest schema of `snapshot.json` that this program knows.
const SCHEMA: u64 = 1;

/// The copy of the cluster's directory, in a snapshot's directory.
const CLUSTER: &str = "cluster";

/// Marks a restored directory until it has replaced the cluster's.
const COMING: &str = "coming";

/// The size limit of files other than disks and memory, in bytes.
const SMALL: u64 = 16 << 20;

/// The temporary snapshot for cloning a cluster's current state.
pub(crate) const COPIED: &str = "being-copied";

/// Files in a cluster's directory that belong to running commands, and are not copied.
const LOCKS: [&str; 2] = ["lock", "locks"];

/// A snapshot of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    pub name: String,
    /// Seconds since 1970.
    pub made: u64,
    pub machines: Vec<MachineName>,
    /// The machines that were running. They resume after a restore.
    pub running: Vec<MachineName>,
    /// The disk space that its files use, in bytes.
    pub size: u64,
}

/// The content of `snapshot.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    schema: u64,
    made: u64,
    machines: Vec<MachineName>,
    running: Vec<MachineName>,
}

fn record_in(snapshot: &Path) -> PathBuf {
    snapshot.join("snapshot.json")
}

/// Returns a cluster's snapshots, oldest first. The cluster itself need not exist.
///
/// # Errors
/// [`ClusterError::Store`].
pub fn list(home: &Home, cluster: &ClusterName) -> Result<Vec<Snapshot>, ClusterError> {
    let directory = home.layout().snapshots(cluster);
    let mut found = Vec::new();
    // Unless the restore still runs.
    if staging_directory(&directory).exists()
        && let Ok(_lock) = lock_snapshots(home, cluster)
    {
        finish_restore(&directory)?;
    }
    let names = skep_store::file::names(&directory)?.into_iter();
    for name in names.filter(|name| !name.starts_with('.')) {
        let path = directory.join(&name);
        let Some(Record { made, machines, running, .. }) =
            skep_store::read_json(&record_in(&path), SCHEMA)?
        else {
            continue;
        };
        found.push(Snapshot { name, made, machines, running, size: disk_usage(&path) });
    }
    found.sort_by_key(|snapshot| snapshot.made);
    Ok(found)
}

/// Returns the disk space that the files below a directory use, in bytes.
fn disk_usage(directory: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(directory) else { return 0 };
    let sizes = entries.filter_map(Result::ok).map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk_usage(&entry.path()),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    });
    sizes.sum()
}

/// Locks the snapshots of a cluster, so that no other command removes or restores them.
pub(crate) fn lock_snapshots(home: &Home, cluster: &ClusterName) -> Result<Lock, StoreError> {
    let path = home.layout().snapshots(cluster).join(".lock");
    Lock::try_acquire(&path, &format!("snapshots of {cluster}"), &home.settings().holder)
}

/// Returns the layout of the cluster's directory in a snapshot.
pub(crate) fn snapshot_layout(
    home: &Home,
    cluster: &ClusterName,
    name: &str,
) -> Result<ClusterLayout, ClusterError> {
    find(home, cluster, name)?;
    Ok(ClusterLayout::at(home.layout().snapshots(cluster).join(name).join(CLUSTER)))
}

/// Returns a cluster's snapshot by its name.
///
/// # Errors
/// [`ClusterError::Snapshot`] if it does not exist; [`ClusterError::Store`].
pub fn find(home: &Home, cluster: &ClusterName, name: &str) -> Result<Snapshot, ClusterError> {
    let all = list(home, cluster)?;
    let known = all.iter().map(|one| one.name.clone()).collect();
    let found = all.into_iter().find(|snapshot| snapshot.name == name);
    Ok(found.ok_or_else(|| SnapshotError::Missing {
        cluster: cluster.clone(),
        name: name.to_owned(),
        known,
    })?)
}

/// Returns a cluster's record from a snapshot.
///
/// # Errors
/// [`ClusterError::Snapshot`] if the snapshot does not exist; [`ClusterError::Store`].
pub fn record(
    home: &Home,
    cluster: &ClusterName,
    name: &str,
) -> Result<ClusterRecord, ClusterError> {
    Ok(read_record(&snapshot_layout(home, cluster, name)?)?)
}

/// Reads the record in a cluster's directory, which may be part of a snapshot.
pub(crate) fn read_record(files: &ClusterLayout) -> Result<ClusterRecord, StoreError> {
    let gone = || StoreError::Damaged { path: files.record(), reason: skep_store::Damage::Gone };
    skep_store::read_record(&files.record(), record::SCHEMA)?.ok_or_else(gone)
}

/// Saves a snapshot of a cluster. Running machines are suspended meanwhile, all at the same moment.
///
/// # Errors
/// [`ClusterError::Snapshot`] before anything changes; [`ClusterError::Machine`] if a machine
/// cannot be suspended or resumed; [`ClusterError::Store`] if another command uses one.
pub async fn save(
    cluster: &Cluster,
    name: &str,
    made: u64,
    context: Context<'_>,
) -> Result<Snapshot, ClusterError> {
    check_save(cluster, name)?;
    save_as(cluster, name, made, context).await
}

/// Returns the refusals of [`save`].
pub fn check_save(cluster: &Cluster, name: &str) -> Result<(), ClusterError> {
    // Valid cluster names are also valid file names.
    if name.parse::<ClusterName>().is_err() || [BEFORE, COPIED].contains(&name) {
        return Err(SnapshotError::Name(name.to_owned()).into());
    }
    check_driver(cluster.record())?;
    check_unused(cluster, name)
}

/// Refuses a cluster whose driver cannot suspend machines.
pub fn check_driver(record: &ClusterRecord) -> Result<(), ClusterError> {
    match record.driver.features().suspends {
        true => Ok(()),
        false => Err(SnapshotError::Driver { driver: record.driver.to_string() }.into()),
    }
}

fn check_unused(cluster: &Cluster, name: &str) -> Result<(), ClusterError> {
    let home = cluster.home();
    let cluster = &cluster.record().name;
    match record_in(&home.layout().snapshots(cluster).join(name)).exists() {
        true => {
            Err(SnapshotError::Exists { cluster: cluster.clone(), name: name.to_owned() }.into())
        }
        false => Ok(()),
    }
}

/// As [`save`], but accepts reserved names.
pub(crate) async fn save_as(
    cluster: &Cluster,
    name: &str,
    made: u64,
    context: Context<'_>,
) -> Result<Snapshot, ClusterError> {
    let record = cluster.record();
    let home = cluster.home();
    check_driver(record)?;
    let to = home.layout().snapshots(&record.name).join(name);
    let _lock = locks::lock_cluster(home, &record.name, context).await?;
    check_unused(cluster, name)?;
    let _locks =
        locks::lock_machines(home, &record.name, record.machines.iter().map(|one| &one.name))?;
    let running = running_machines(cluster).await?;
    let step = context.events.step("", "saving");
    step.end_with(write_snapshot(cluster, &to, made, running, context).await)?;
    find(home, &record.name, name)
}

async fn running_machines(cluster: &Cluster) -> Result<Vec<MachineName>, ClusterError> {
    let states = states(cluster).await?;
    let on = states.into_iter().filter(|(_, state)| *state == MachineState::Running);
    Ok(on.map(|(machine, _)| machine.name).collect())
}

/// Copies a cluster's directory while its machines are suspended. They resume before the copy is
/// flushed to disk, and also if it fails.
async fn write_snapshot(
    cluster: &Cluster,
    to: &Path,
    made: u64,
    running: Vec<MachineName>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let home = cluster.home();
    let cluster_record = cluster.record();
    // A snapshot without metadata is the remains of a killed command.
    skep_store::file::remove_dir(to)?;
    let name = to.file_name().unwrap_or_default().to_string_lossy();
    let part = to.with_file_name(format!(".{name}"));
    skep_store::file::remove_dir(&part)?;
    skep_store::file::create_private_dir(&part)?;
    let machines = cluster_record.machines.iter();
    let on: Vec<_> = machines
        .clone()
        .filter(|machine| running.contains(&machine.name))
        .map(|machine| cluster.id(machine))
        .collect();
    let driver = home.provider(cluster_record.driver);
    let written = async {
        driver.hold(&on, context).await?;
        let from = home.layout().cluster(&cluster_record.name).directory().to_owned();
        let copied = copy_directory(&from, &part.join(CLUSTER), context.cancel).await;
        if copied.is_err() {
            // On a full disk, the machines need the space to resume. They resume even if this fails.
            let _ = skep_store::file::remove_dir(&part);
        }
        // An interrupt must not leave the machines suspended.
        let uncancelled = CancellationToken::new();
        let context = Context { cancel: &uncancelled, ..context };
        let resumed = try_join_all(on.iter().map(|id| driver.start(id, context)));
        let (resumed, synced) = tokio::join!(resumed, async { sync_files(copied?).await });
        resumed?;
        synced?;
        let machines = machines.map(|machine| machine.name.clone()).collect();
        let record = Record { schema: SCHEMA, made, machines, running };
        skep_store::write_json(&record_in(&part), &record)?;
        Ok(fs::rename(&part, to).map_err(failed("write", to))?)
    };
    let written: Result<(), ClusterError> = written.await;
    if written.is_err() {
        skep_store::file::remove_dir(&part)?;
    }
    written
}

/// Restores a cluster from a snapshot, even if the cluster no longer exists. Its current state
/// becomes the snapshot [`BEFORE`], which can be restored as well.
///
/// # Errors
/// [`ClusterError::Snapshot`] before anything changes, if the snapshot does not exist, or if
/// machines run and `running_too` is not set; [`ClusterError::Machine`], [`ClusterError::Store`] as
/// [`save`]; as [`start_all`](crate::machines::switch_all::start_all) when the restored machines start.
pub async fn restore(
    home: &Home,
    cluster: &ClusterName,
    name: &str,
    running_too: bool,
    now: u64,
    context: Context<'_>,
) -> Result<Cluster, ClusterError> {
    let snapshot = find(home, cluster, name)?;
    let _lock = lock_snapshots(home, cluster)?;
    let directory = home.layout().snapshots(cluster);
    let current = home.layout().cluster(cluster).directory().to_owned();
    let (before, was_running) = check_restore(home, cluster, name, running_too, context).await?;
    let mut held = Vec::new();
    if let Some(before) = &before {
        held.push(locks::lock_cluster(home, cluster, context).await?);
        let machines = before.record().machines.iter().map(|one| &one.name);
        held.extend(locks::lock_machines(home, cluster, machines)?);
        // Left by a restore that was killed after it had replaced the cluster's directory.
        skep_store::file::remove(&current.join(COMING))?;
        put_to_rest(before, StandbyMode::Suspended, context).await?;
    }
    let ran = !was_running.is_empty();
    let step = context.events.step("", format!("restoring {name}"));
    let put = async {
        let part = staging_directory(&directory);
        skep_store::file::remove_dir_at_once(&part)?;
        let coming = part.join(CLUSTER);
        sync_files(
            copy_directory(&directory.join(name).join(CLUSTER), &coming, context.cancel).await?,
        )
        .await?;
        let machines = before.iter().flat_map(|before| &before.record().machines);
        let machines = machines.map(|machine| machine.name.clone()).collect();
        let record = Record { schema: SCHEMA, made: now, machines, running: was_running };
        // Before the record, with which `finish` would take this copy for the previous state.
        fs::write(coming.join(COMING), "").map_err(failed("write", &coming))?;
        skep_store::write_json(&record_in(&part), &record)?;
        marks::restoration(&coming).set(Nothing {})?;
        // The restored cluster is locked for other commands as soon as it is in place.
        let lock = Lock::try_acquire(&coming.join("lock"), "the cluster", "a restore")?;
        skep_store::file::create_private_dir(&home.layout().clusters())?;
        match &before {
            Some(_) => exchange_directories(&coming, &current)?,
            None => fs::rename(&coming, &current).map_err(failed("put back", &current))?,
        }
        finish_restore(&directory)?;
        skep_store::file::remove(&current.join(COMING))?;
        Ok::<_, ClusterError>(lock)
    };
    let put = put.await;
    drop(held);
    if let (Err(_), Some(before)) = (&put, before.as_ref().filter(|_| ran))
        && !current.join(COMING).exists()
    {
        // The cluster was not replaced, so its machines resume, also after an interrupt. On a full disk they need the
        // space of the copy.
        let _ = skep_store::file::remove_dir_at_once(&staging_directory(&directory));
        let uncancelled = CancellationToken::new();
        if let Err(error) =
            lock_and_start_all(before, Context { cancel: &uncancelled, ..context }).await
        {
            context.events.warn("", format!("the cluster did not resume: {error}"));
        }
    }
    let lock = step.end_with(put)?;
    let back = Cluster::open(home, cluster)?;
    note_machines(home, &back, before.as_ref(), &snapshot)?;
    drop(lock);
    lock_and_start_all(&back, context).await?;
    Ok(back)
}

/// Returns the refusals of [`restore`], or the cluster that it replaces with its running machines.
pub async fn check_restore(
    home: &Home,
    cluster: &ClusterName,
    name: &str,
    running_too: bool,
    context: Context<'_>,
) -> Result<(Option<Cluster>, Vec<MachineName>), ClusterError> {
    let from = snapshot_layout(home, cluster, name)?;
    if !home.layout().cluster(cluster).directory().exists() {
        return Ok((None, Vec::new()));
    }
    let before = Cluster::open(home, cluster)?;
    if !before.record().driver.features().suspends {
        // Its machines would keep running, and no cluster would list them.
        return Err(SnapshotError::Taken { cluster: cluster.clone() }.into());
    }
    let running = running_machines(&before).await?;
    if !running.is_empty() && !running_too {
        return Err(SnapshotError::Runs { cluster: cluster.clone() }.into());
    }
    home.provider(before.record().driver).can_resume(cluster, from.directory(), context).await?;
    Ok((Some(before), running))
}

/// Returns the directory in which a restore prepares the new state, and which then has the old one.
fn staging_directory(directory: &Path) -> PathBuf {
    directory.join(format!(".{BEFORE}"))
}

/// Turns the state that a restore has replaced into the snapshot [`BEFORE`], which replaces an
/// earlier one. Before the exchange there is none: the next restore removes the incomplete copy.
fn finish_restore(directory: &Path) -> Result<(), ClusterError> {
    let part = staging_directory(directory);
    let left = part.join(CLUSTER);
    if !left.exists() || left.join(COMING).exists() || !record_in(&part).exists() {
        return Ok(());
    }
    for lock in LOCKS {
        let path = left.join(lock);
        if path.is_dir() {
            skep_store::file::remove_dir(&path)?;
        } else {
            skep_store::file::remove(&path)?;
        }
    }
    let mut to = directory.join(BEFORE);
    if marks::restoration(&left).is_set() {
        // This state was restored and has never run. It must not replace the more valuable one before it.
        let others = (2..).map(|number| directory.join(format!("{BEFORE}-{number}")));
        to = std::iter::once(to).chain(others).find(|path| !path.exists()).unwrap_or_default();
        marks::restoration(&left).clear()?;
    } else {
        skep_store::file::remove_dir(&to)?;
    }
    Ok(fs::rename(&part, &to).map_err(failed("keep", &to))?)
}

/// Updates the journal to the machines of the restored cluster.
fn note_machines(
    home: &Home,
    back: &Cluster,
    before: Option<&Cluster>,
    snapshot: &Snapshot,
) -> Result<(), ClusterError> {
    let name = &back.record().name;
    let journal = Journal::open(&home.layout().cluster(name).journal())?;
    let driver = home.provider(back.record().driver);
    let id = |machine: &MachineName| MachineId { cluster: name.clone(), machine: machine.clone() };
    for machine in &snapshot.machines {
        journal.made(&driver.resource(&id(machine)))?;
    }
    let machines = before.iter().flat_map(|before| &before.record().machines);
    for gone in machines.filter(|machine| !snapshot.machines.contains(&machine.name)) {
        journal.gone(&driver.resource(&id(&gone.name)))?;
    }
    Ok(())
}

/// Removes a snapshot.
///
/// # Errors
/// [`ClusterError::Snapshot`] if it does not exist; [`ClusterError::Store`].
pub fn remove(home: &Home, cluster: &ClusterName, name: &str) -> Result<(), ClusterError> {
    find(home, cluster, name)?;
    let _lock = lock_snapshots(home, cluster)?;
    Ok(skep_store::file::remove_dir_at_once(&home.layout().snapshots(cluster).join(name))?)
}

/// Copies a cluster's directory without its locks. Returns the large files, which may not be
/// flushed to disk yet. Disks remain sparse; saved memory is linked, because it is never modified.
async fn copy_directory(
    from: &Path,
    to: &Path,
    cancel: &CancellationToken,
) -> Result<Vec<PathBuf>, ClusterError> {
    let mut left = vec![(from.to_owned(), to.to_owned())];
    let mut disks = Vec::new();
    let mut big = Vec::new();
    while let Some((from, to)) = left.pop() {
        skep_store::file::create_private_dir(&to)?;
        for name in skep_store::file::names(&from)? {
            if LOCKS.contains(&name.as_str()) {
                continue;
            }
            let from = from.join(&name);
            let to = to.join(&name);
            let metadata = fs::metadata(&from).map_err(failed("read", &from))?;
            if metadata.is_dir() {
                left.push((from, to));
            } else if SAVED.contains(&name.as_str()) {
                fs::hard_link(&from, &to).map_err(failed("write", &to))?;
                big.push(to);
            } else if metadata.len() > SMALL || metadata.blocks() * 512 < metadata.len() {
                big.push(to.clone());
                disks.push((from, to));
            } else {
                copy_small(&from, &to)?;
            }
        }
    }
    let copied = disks.iter().map(|(from, to)| copy_disk(from, to, cancel));
    try_join_all(copied).await.map_err(skep_machine::MachineError::from)?;
    Ok(big)
}

/// Flushes files to disk.
async fn sync_files(files: Vec<PathBuf>) -> Result<(), ClusterError> {
    for path in files {
        let synced = async { File::from_std(skep_read::open(&path)?).sync_all().await };
        synced.await.map_err(failed("write", &path))?;
    }
    Ok(())
}

/// Copies a small file: a record, a key, or a console log, whose size is limited.
pub(crate) fn copy_small(from: &Path, to: &Path) -> Result<(), ClusterError> {
    let bytes = skep_read::bytes(from, SMALL).map_err(failed("read", from))?;
    let file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(to);
    let written = file.and_then(|mut file| file.write_all(&bytes));
    Ok(written.map_err(failed("write", to))?)
}

/// Exchanges two directories in one step.
fn exchange_directories(one: &Path, other: &Path) -> Result<(), ClusterError> {
    let changed = renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE);
    Ok(changed.map_err(io::Error::from).map_err(failed("put back", other))?)
}

#[cfg(test)]
mod tests;

//! Saving and restoring snapshots with the fake driver.

use std::sync::Arc;

use skep_access::{MachineRecord, Settings};
use skep_machine::{DriverKind, Work, fake::FakeDriver, roles::PowerControl as _};
use skep_model::{Events, Transition};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::machines::{
    adopt::Allowed,
    provision::MachineProvisioner,
    switch_all::{can_rest, start_all, stop_all},
};

struct Bench {
    _directory: TempDir,
    driver: Arc<FakeDriver>,
    home: Home,
    name: ClusterName,
    events: Events,
    cancel: CancellationToken,
}

/// Two running machines without roles, which cannot be reached.
async fn running_machines(kind: DriverKind) -> Bench {
    let directory = tempfile::tempdir().unwrap();
    let driver = Arc::new(FakeDriver::new());
    let home = Home::open(Settings::of_test(directory.path())).unwrap();
    let bench = Bench {
        _directory: directory,
        home: home.with_provider(driver.clone()),
        driver,
        name: "demo".parse().unwrap(),
        events: Events::none(),
        cancel: CancellationToken::new(),
    };
    let mut record = ClusterRecord::new(bench.name.clone(), kind);
    for (place, name) in ["manager1", "worker1"].into_iter().enumerate() {
        record.machines.push(MachineRecord::new(name.parse().unwrap(), None, place, kind));
    }
    record.save(&bench.home).unwrap();
    let journal = &Journal::open(&bench.home.layout().cluster(&bench.name).journal()).unwrap();
    let context = bench.context();
    let driver = bench.home.provider(kind);
    record.subnet = driver.prepare(&bench.name, None, Work { journal, context }).await.unwrap();
    record.save(&bench.home).unwrap();
    let provisioner = MachineProvisioner {
        cluster: &bench.cluster(),
        driver: driver.as_ref(),
        authority: &bench.home.authority().unwrap(),
        journal,
        allowed: Allowed::default(),
        context,
    };
    for machine in &record.machines {
        provisioner.make(machine, MachineState::Absent).await.unwrap();
    }
    bench
}

impl Bench {
    fn context(&self) -> Context<'_> {
        Context::new(&self.events, &self.cancel)
    }

    fn cluster(&self) -> Cluster {
        Cluster::open(&self.home, &self.name).unwrap()
    }

    async fn save(&self, name: &str, made: u64) -> Result<Snapshot, ClusterError> {
        save(&self.cluster(), name, made, self.context()).await
    }

    async fn restore(&self, name: &str, running_too: bool) -> Result<Cluster, ClusterError> {
        restore(&self.home, &self.name, name, running_too, 9, self.context()).await
    }

    async fn states(&self) -> Vec<MachineState> {
        self.driver.states(&self.name).await.unwrap().into_values().collect()
    }

    /// A file in a machine's directory, as drivers create them.
    fn file(&self) -> PathBuf {
        let files = self.home.layout().cluster(&self.name);
        files.machine(&"manager1".parse().unwrap()).directory().join("disk")
    }

    fn snapshots(&self) -> Vec<(String, u64)> {
        let all = list(&self.home, &self.name).unwrap();
        all.into_iter().map(|one| (one.name, one.made)).collect()
    }
}

const RUNNING: [MachineState; 2] = [MachineState::Running; 2];
const SAVED: [MachineState; 2] = [MachineState::Saved; 2];

#[tokio::test]
async fn a_cluster_is_suspended_and_resumes() {
    let bench = running_machines(DriverKind::Qemu).await;
    for _ in 0..2 {
        stop_all(&bench.cluster(), StandbyMode::Suspended, bench.context()).await.unwrap();
        assert_eq!(bench.states().await, SAVED);
    }
    assert!(start_all(&bench.cluster(), bench.context()).await.unwrap());
    assert_eq!(bench.states().await, RUNNING);
}

#[tokio::test]
async fn machines_without_such_a_driver_are_not_suspended_and_have_no_snapshots() {
    let bench = running_machines(DriverKind::Container).await;
    let refused = bench.save("a", 1).await.unwrap_err();
    assert!(matches!(refused, ClusterError::Snapshot(SnapshotError::Driver { .. })), "{refused}");
    let refused = can_rest(bench.cluster().record(), StandbyMode::Suspended).unwrap_err();
    assert!(matches!(refused, ClusterError::Guarded { .. }), "{refused}");
    assert_eq!(bench.states().await, RUNNING);
    stop_all(&bench.cluster(), StandbyMode::Stopped, bench.context()).await.unwrap();
    assert_eq!(bench.states().await, [MachineState::Stopped; 2]);
}

#[tokio::test]
async fn a_full_disk_is_saved_as_well() {
    let bench = running_machines(DriverKind::Qemu).await;
    fs::write(bench.file(), vec![1; usize::try_from(SMALL).unwrap() + 1]).unwrap();
    assert!(bench.save("full", 1).await.unwrap().size > SMALL);
}

#[tokio::test]
async fn a_cluster_with_another_driver_is_not_replaced() {
    let bench = running_machines(DriverKind::Qemu).await;
    bench.save("good", 1).await.unwrap();
    let mut record = bench.cluster().record().clone();
    record.driver = DriverKind::Container;
    record.save(&bench.home).unwrap();
    let refused = bench.restore("good", true).await.unwrap_err();
    assert!(matches!(refused, ClusterError::Snapshot(SnapshotError::Taken { .. })), "{refused}");
    assert_eq!(bench.states().await, RUNNING);
}

#[tokio::test]
async fn a_running_restore_is_left_alone() {
    let bench = running_machines(DriverKind::Qemu).await;
    bench.save("good", 1).await.unwrap();
    bench.restore("good", true).await.unwrap();
    // The directories were exchanged, and the restore has yet to keep the previous state.
    let directory = bench.home.layout().snapshots(&bench.name);
    fs::rename(directory.join(BEFORE), staging_directory(&directory)).unwrap();
    let restore = lock_snapshots(&bench.home, &bench.name).unwrap();
    assert_eq!(bench.snapshots(), [("good".to_owned(), 1)]);
    drop(restore);
    // Killed, it leaves that to the next command.
    assert_eq!(bench.snapshots(), [("good".to_owned(), 1), (BEFORE.to_owned(), 9)]);
}

#[tokio::test]
async fn machines_that_were_switched_off_are_in_use() {
    let bench = running_machines(DriverKind::Container).await;
    let mark = marks::creation(&bench.home, &bench.name, &"manager1".parse().unwrap());
    mark.set(Nothing {}).unwrap();
    stop_all(&bench.cluster(), StandbyMode::Stopped, bench.context()).await.unwrap();
    assert!(!mark.is_set(), "the next `machine create manager1` would delete it");
}

#[tokio::test]
async fn a_snapshot_that_cannot_be_resumed_stops_no_machine() {
    let bench = running_machines(DriverKind::Qemu).await;
    bench.save("good", 1).await.unwrap();
    fs::write(bench.file(), "now").unwrap();
    bench.driver.refuse_to_resume();
    let refused = bench.restore("good", true).await.unwrap_err();
    assert!(matches!(refused, ClusterError::Machine(_)), "{refused}");
    assert_eq!(bench.states().await, RUNNING);
    assert_eq!(fs::read_to_string(bench.file()).unwrap(), "now");
}

#[tokio::test]
async fn a_snapshot_is_restored_and_the_previous_state_is_kept() {
    let bench = running_machines(DriverKind::Qemu).await;
    fs::write(bench.file(), "first").unwrap();
    let saved = bench.save("good", 1).await.unwrap();
    assert_eq!((saved.machines.len(), saved.running.len()), (2, 2));
    assert_eq!(bench.states().await, RUNNING, "they resume");

    fs::write(bench.file(), "second").unwrap();
    let refused = bench.restore("good", false).await.unwrap_err();
    assert!(matches!(refused, ClusterError::Snapshot(SnapshotError::Runs { .. })), "{refused}");
    assert_eq!(fs::read_to_string(bench.file()).unwrap(), "second");
    bench.restore("good", true).await.unwrap();
    assert_eq!(fs::read_to_string(bench.file()).unwrap(), "first");
    assert_eq!(bench.states().await, RUNNING);
    assert_eq!(bench.snapshots(), [("good".to_owned(), 1), (BEFORE.to_owned(), 9)]);

    // Back and forth: the cluster does not write to the files of its snapshots.
    bench.restore(BEFORE, true).await.unwrap();
    assert_eq!(fs::read_to_string(bench.file()).unwrap(), "second");
    fs::write(bench.file(), "third").unwrap();
    bench.restore("good", true).await.unwrap();
    assert_eq!(fs::read_to_string(bench.file()).unwrap(), "first");

    // A restore leaves no locks behind.
    stop_all(&bench.cluster(), StandbyMode::Suspended, bench.context()).await.unwrap();
    remove(&bench.home, &bench.name, "good").unwrap();
    assert_eq!(bench.snapshots(), [(BEFORE.to_owned(), 9)]);
}

#[tokio::test]
async fn what_was_there_outlives_a_restore_that_fails() {
    let bench = running_machines(DriverKind::Qemu).await;
    fs::write(bench.file(), "first").unwrap();
    bench.save("good", 1).await.unwrap();
    fs::write(bench.file(), "now").unwrap();

    // Fails before the exchange: the machines continue to run.
    let saved = bench.home.layout().snapshots(&bench.name).join("good").join(CLUSTER);
    let record = saved.join("cluster.json");
    let text = fs::read(&record).unwrap();
    fs::remove_file(&record).unwrap();
    std::os::unix::fs::symlink("/nowhere", &record).unwrap();
    bench.restore("good", true).await.unwrap_err();
    assert_eq!(
        (bench.states().await, fs::read_to_string(bench.file()).unwrap()),
        (RUNNING.to_vec(), "now".into())
    );
    fs::remove_file(&record).unwrap();
    fs::write(&record, text).unwrap();

    // The restored cluster does not start. The next restore must not overwrite the state before it.
    bench.driver.refuse("worker1".parse().unwrap(), Transition::Start);
    bench.restore("good", true).await.unwrap_err();
    bench.driver.clear_failure();
    bench.restore("good", true).await.unwrap();
    let names: Vec<_> = bench.snapshots().into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["good", BEFORE, "before-restore-2"]);
    bench.restore(BEFORE, true).await.unwrap();
    assert_eq!(fs::read_to_string(bench.file()).unwrap(), "now");
}

#[tokio::test]
async fn a_cluster_that_is_gone_comes_back() {
    let bench = running_machines(DriverKind::Qemu).await;
    fs::write(bench.file(), "first").unwrap();
    bench.save("good", 1).await.unwrap();
    stop_all(&bench.cluster(), StandbyMode::Suspended, bench.context()).await.unwrap();
    fs::remove_dir_all(bench.home.layout().cluster(&bench.name).directory()).unwrap();
    bench.restore("good", false).await.unwrap();
    assert_eq!(fs::read_to_string(bench.file()).unwrap(), "first");
    assert_eq!(bench.snapshots(), [("good".to_owned(), 1)]);
}

#[tokio::test]
async fn machines_that_cannot_be_saved_resume_and_leave_no_snapshot() {
    let bench = running_machines(DriverKind::Qemu).await;
    bench.driver.refuse("worker1".parse().unwrap(), Transition::Suspend);
    bench.save("a", 1).await.unwrap_err();
    bench.driver.clear_failure();
    for name in ["", "a/b", "..", "Ä", BEFORE] {
        let refused = bench.save(name, 1).await.unwrap_err();
        assert!(matches!(refused, ClusterError::Snapshot(SnapshotError::Name(_))), "{refused}");
    }
    assert_eq!(bench.snapshots(), []);
    bench.save("a", 1).await.unwrap();
    let refused = bench.save("a", 2).await.unwrap_err();
    assert!(matches!(refused, ClusterError::Snapshot(SnapshotError::Exists { .. })), "{refused}");
    let refused = bench.restore("b", true).await.unwrap_err().to_string();
    assert!(refused.ends_with("has no snapshot b: it has a"), "{refused}");
    let refused = remove(&bench.home, &bench.name, "b").unwrap_err();
    assert!(matches!(refused, ClusterError::Snapshot(SnapshotError::Missing { .. })), "{refused}");
    assert_eq!(bench.states().await, RUNNING);
}

/// Killed before the exchange, a restore has changed nothing. Killed after it, the previous state is kept.
#[tokio::test]
async fn a_restore_that_was_killed_has_happened_or_has_not() {
    let bench = running_machines(DriverKind::Qemu).await;
    fs::write(bench.file(), "first").unwrap();
    bench.save("good", 1).await.unwrap();
    fs::write(bench.file(), "second").unwrap();
    bench.restore("good", true).await.unwrap();
    let snapshots = bench.home.layout().snapshots(&bench.name);
    let left = staging_directory(&snapshots);
    let kept = |name: &str| snapshots.join(name).join(CLUSTER).join("machines/manager1/disk");

    fs::rename(snapshots.join(BEFORE), &left).unwrap();
    fs::write(left.join(CLUSTER).join(COMING), "").unwrap();
    assert_eq!(bench.snapshots(), [("good".to_owned(), 1)]);

    fs::remove_file(left.join(CLUSTER).join(COMING)).unwrap();
    fs::write(left.join(CLUSTER).join("lock"), "").unwrap();
    assert_eq!(bench.snapshots(), [("good".to_owned(), 1), (BEFORE.to_owned(), 9)]);
    assert_eq!(fs::read_to_string(kept(BEFORE)).unwrap(), "second");
    assert!(!left.exists());
}

//! `up` and `down` with the fake driver: the store, the journal and remaining resources.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use skep_access::{
    Cluster, ClusterError, ClusterRecord, Home, Settings,
    store::{
        marks::{self, Nothing},
        record::Registry,
    },
};
use skep_context::Context;
use skep_lifecycle::machines::{
    down::{Removed, down},
    unfinished::{self, Removal, removal},
};
use skep_machine::{
    DriverKind, MachineError, MachineId, Work,
    roles::{Discovery as _, Lifecycle as _, PowerControl as _},
};
use skep_model::{Advice, Advise as _, Events, MachineState, Role, Size, Transition};
use skep_spec::{ClusterSpec, Nodes, file::Node};
use skep_store::Journal;

use crate::{
    execute::{Report, up},
    plan::{Step, plan},
    tests::{Bench, pair},
};

impl Bench {
    async fn down(&self) -> Result<Removed, ClusterError> {
        down(&self.home, &self.name, self.context()).await
    }

    /// The settings that it was opened with.
    fn settings(&self) -> Settings {
        self.home.settings().clone()
    }

    fn cluster_directory(&self) -> PathBuf {
        self.home.layout().cluster(&self.name).directory().to_owned()
    }
}

#[tokio::test]
async fn a_cancelled_up_touches_nothing() {
    let bench = Bench::new();
    bench.cancel.cancel();
    assert!(matches!(bench.up(&pair()).await, Err(ClusterError::Cancelled)));
    assert!(!bench.cluster_directory().exists());
    assert!(bench.driver.resources(&bench.name).await.unwrap().is_empty());
}

#[tokio::test]
async fn an_impossible_wish_touches_nothing() {
    let bench = Bench::new();
    let mut spec = ClusterSpec::default();
    spec.nodes = Nodes::Count { managers: Some(0), workers: None };
    let ended = bench.up(&spec).await;
    assert!(matches!(ended, Err(ClusterError::Conflict(_))));
    assert!(!bench.cluster_directory().exists());
}

#[tokio::test]
async fn an_unavailable_accelerator_leaves_no_cluster_and_removes_none() {
    let bench = Bench::new();
    bench.driver.refuse_to_prepare();
    let refused = |ended: Result<Report, ClusterError>| {
        let error = ended.unwrap_err();
        let is_it =
            matches!(error, ClusterError::Machine(MachineError::Acceleration { accel: "kvm", .. }));
        assert!(is_it, "{error:?}");
    };
    refused(bench.up(&pair()).await);
    assert!(!bench.cluster_directory().exists());
    assert!(bench.driver.resources(&bench.name).await.unwrap().is_empty());

    bench.driver.clear_failure();
    bench.up(&pair()).await.unwrap_err();
    let before = bench.driver.resources(&bench.name).await.unwrap();
    bench.driver.refuse_to_prepare();
    refused(bench.up(&pair()).await);
    assert!(bench.cluster_directory().exists());
    assert_eq!(bench.driver.resources(&bench.name).await.unwrap(), before);
    bench.down().await.unwrap();
    assert!(!bench.cluster_directory().exists());
}

#[tokio::test]
async fn a_wish_of_which_no_machine_was_made_is_replaced_by_the_next() {
    let bench = Bench::new();
    bench.driver.refuse("manager1".parse().unwrap(), Transition::Create);
    let mut first = ClusterSpec::default();
    first.driver = Some(DriverKind::Container);
    first.nodes = Nodes::Count { managers: None, workers: Some(0) };
    first.size = Size { memory: Some(5 << 20), ..Size::default() };
    first.subnet = Some("192.168.77.0/24".parse().unwrap());
    let ended = bench.up(&first).await;
    assert!(matches!(ended, Err(ClusterError::Partly { .. })));

    let mut second = first;
    second.nodes = Nodes::Count { managers: Some(1), workers: None };
    second.size = Size { memory: Some(512 << 20), ..Size::default() };
    second.subnet = Some("192.168.78.0/24".parse().unwrap());
    let ended = bench.up(&second).await;
    assert!(matches!(ended, Err(ClusterError::Partly { .. })), "it is refused as before");
    let record = bench.cluster().record().clone();
    assert_eq!((record.size, record.subnet), (second.size, second.subnet));
    assert_eq!(bench.driver.resources(&bench.name).await.unwrap().len(), 1, "one network");
    bench.down().await.unwrap();
    assert!(bench.driver.resources(&bench.name).await.unwrap().is_empty());
}

#[tokio::test]
async fn machines_that_were_never_made_are_dropped_with_what_the_store_has_of_them() {
    let bench = Bench::new();
    bench.driver.refuse("worker1".parse().unwrap(), Transition::Create);
    bench.up(&pair()).await.unwrap_err();
    let mut none = ClusterSpec::default();
    none.nodes = Nodes::Count { managers: None, workers: Some(0) };
    bench.up(&none).await.unwrap_err();
    let record = bench.cluster().record().clone();
    let names: Vec<_> = record.machines.iter().map(|machine| machine.name.as_str()).collect();
    assert_eq!(names, ["manager1"]);
    assert!(!bench.cluster_directory().join("machines/worker1").exists());
    let mut other = ClusterSpec::default();
    other.size = Size { cpus: Some(1), ..Size::default() };
    let ended = bench.up(&other).await;
    assert!(matches!(ended, Err(ClusterError::Conflict(_))), "manager1 was made");
}

#[tokio::test]
async fn an_unfinished_registry_is_completed_or_removed() {
    let bench = Bench::new();
    bench.up(&pair()).await.unwrap_err();
    let mut record = bench.cluster().record().clone();
    let machine = record.machines[0].name.clone();
    record.registry = Some(Registry { machine, port: 5000, upstream: None });
    record.save(&bench.home).unwrap();
    marks::registry(&bench.cluster_directory()).set(Nothing {}).unwrap();
    let context = bench.context().within(Duration::ZERO);
    for (registry, step) in [(true, Step::MakeRegistry), (false, Step::RemoveRegistry)] {
        let mut spec = ClusterSpec::default();
        spec.registry = Some(registry);
        let plan = plan(&bench.home, &bench.name, spec, context).await.unwrap();
        assert!(plan.steps.contains(&step), "{:?}", plan.steps);
    }
}

/// Creates a manager, and a machine without a role, as `machine create` does. Returns the latter.
async fn with_individual_machine(bench: &Bench) -> MachineId {
    bench.up(&pair()).await.unwrap_err();
    let mut record = bench.cluster().record().clone();
    let worker = record.machines.iter_mut().find(|one| one.role == Some(Role::Worker)).unwrap();
    worker.role = None;
    let id = MachineId { cluster: bench.name.clone(), machine: worker.name.clone() };
    record.save(&bench.home).unwrap();
    id
}

#[tokio::test]
async fn individual_machines_that_are_off_stay_off() {
    let bench = Bench::new();
    let id = with_individual_machine(&bench).await;
    bench.driver.stop(&id, bench.context()).await.unwrap();
    let mut spec = ClusterSpec::default();
    spec.nodes = Nodes::Count { managers: None, workers: Some(0) };
    bench.up(&spec).await.unwrap_err();
    let states = bench.driver.states(&bench.name).await.unwrap();
    assert_eq!(states[&id.machine], MachineState::Stopped);
}

#[tokio::test]
async fn the_disk_of_an_individual_machine_is_kept() {
    let bench = Bench::new();
    let id = with_individual_machine(&bench).await;
    bench.driver.prune(&id);
    let manager = Node::new("manager1".parse().unwrap(), Role::Manager);
    let mut spec = ClusterSpec::default();
    spec.nodes = Nodes::Exactly(vec![manager]);
    bench.up(&spec).await.unwrap_err();
    assert!(bench.driver.disks(&bench.name).await.unwrap().contains(&id.machine));
    let record = bench.cluster().record().clone();
    assert!(record.machine(id.machine.as_str()).is_some());
}

#[tokio::test]
async fn what_an_unfinished_up_made_is_all_taken_down() {
    let bench = Bench::new();
    let record = |bench: &Bench| ClusterRecord::load(&bench.home, &bench.name).unwrap();
    bench.cancel_after_creation().await;
    assert_eq!(record(&bench).unwrap().machines.len(), 2, "it is kept for the next `up`");
    let journal = Journal::open(&bench.home.layout().cluster(&bench.name).journal()).unwrap();
    assert!(!journal.outstanding().unwrap().is_empty());
    let bench = bench.again();
    assert!(matches!(bench.down().await.unwrap(), Removed::Machines(_)));
    assert!(bench.driver.resources(&bench.name).await.unwrap().is_empty());
    assert!(!bench.cluster_directory().exists());
    assert_eq!(bench.down().await.unwrap(), Removed::Nothing);
}

#[tokio::test]
async fn down_continues_after_an_error_and_lists_the_rest() {
    let bench = Bench::new();
    bench.cancel_after_creation().await;
    let bench = bench.again();
    bench.driver.refuse("manager1".parse().unwrap(), Transition::Remove);
    let Err(ClusterError::Leftovers { left, .. }) = bench.down().await else {
        panic!("a machine that stays is not passed over in silence");
    };
    let left: Vec<_> = left.iter().map(|left| left.resource.to_string()).collect();
    assert_eq!(left, ["machine demo/manager1"], "worker1 and the network are gone");
    assert!(bench.cluster_directory().exists(), "what is known of it is kept");
    bench.driver.clear_failure();
    assert_eq!(bench.down().await.unwrap(), Removed::Machines(1));
    assert!(!bench.cluster_directory().exists());
}

#[tokio::test]
async fn a_damaged_record_does_not_stand_in_the_way_of_down() {
    let bench = Bench::new();
    bench.cancel_after_creation().await;
    let bench = bench.again();
    let record = bench.home.layout().cluster(&bench.name).record();
    fs_err::write(skep_store::kept::place(&record), "{").unwrap();
    fs_err::write(record, "{").unwrap();
    assert!(matches!(bench.down().await.unwrap(), Removed::Machines(_)));
    assert!(bench.driver.resources(&bench.name).await.unwrap().is_empty());
}

#[tokio::test]
async fn an_authority_that_machines_trust_is_never_replaced() {
    let bench = Bench::new();
    bench.cancel_after_creation().await;
    let bench = bench.again();
    bench.home.authority().unwrap();
    fs_err::remove_dir_all(bench.home.layout().certs()).unwrap();
    let error = bench.home.authority().unwrap_err();
    assert_eq!(error.advice(), Some(Advice::RestoreAuthority), "{error}");
    bench.down().await.unwrap();
    bench.home.authority().unwrap();
}

/// Collects all files of the store except second copies.
fn files(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs_err::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true if path.ends_with(".kept") => {}
            true => files(&path, found),
            false => found.push(path),
        }
    }
}

/// A cluster survives that one file of the store is emptied, filled with noise or deleted.
#[tokio::test]
async fn every_file_of_the_store_may_be_damaged_or_lost() {
    let bench = Bench::new();
    bench.cancel_after_creation().await;
    let bench = bench.again();
    bench.home.authority().unwrap();
    let layout = bench.home.layout().clone();
    let before = Cluster::open(&bench.home, &bench.name).unwrap();
    let authority = fs_err::read(layout.certs().join("ca-key.pem")).unwrap();
    let journal = layout.cluster(&bench.name).journal();
    let mut all = Vec::new();
    files(layout.root(), &mut all);
    assert!(all.len() > 14, "{all:?}");
    for path in all {
        for damage in [Some(&b""[..]), Some(b"\xff\x00\x80\n{]\n"), None] {
            match damage {
                Some(bytes) => fs_err::write(&path, bytes).unwrap(),
                None => fs_err::remove_file(&path).unwrap(),
            }
            let home = Home::open(bench.settings()).unwrap().with_provider(bench.driver.clone());
            let cluster = Cluster::open(&home, &bench.name).unwrap();
            assert_eq!(cluster.record(), before.record(), "{}", path.display());
            for machine in &cluster.record().machines {
                let access = cluster.access(machine).unwrap();
                let key = fs_err::read(&access.key).unwrap();
                assert!(skep_guest::KeyPair::of_private(&key).is_some(), "{}", path.display());
                let pins = fs_err::read_to_string(&access.known_hosts).unwrap();
                assert!(skep_guest::is_known_hosts(&pins), "{}", path.display());
            }
            home.authority().unwrap();
            Journal::open(&journal).unwrap().outstanding().unwrap();
        }
    }
    assert_eq!(fs_err::read(layout.certs().join("ca-key.pem")).unwrap(), authority);
    assert!(matches!(bench.down().await.unwrap(), Removed::Machines(_)));
    assert!(bench.driver.resources(&bench.name).await.unwrap().is_empty());
}

#[tokio::test]
async fn one_command_at_a_time_changes_a_cluster() {
    let bench = Bench::new();
    bench.cancel_after_creation().await;
    let bench = bench.again();
    let _held = bench.home.lock(&bench.name).unwrap();
    let error = bench.down().await.unwrap_err().to_string();
    assert!(error.contains("cluster demo is in use by another skep (a test)"), "{error}");
}

impl Bench {
    /// Runs `up` until its machines are created, then cancels it, as Ctrl-C does.
    async fn cancel_after_creation(&self) {
        let cancel = self.cancel.clone();
        let events = Events::new(move |event| {
            if let skep_model::Event::Started { step, .. } = event
                && step == "waiting for SSH"
            {
                cancel.cancel();
            }
        });
        let context = Context::new(&events, &self.cancel).within(Duration::from_secs(60));
        let ended = up(&self.home, &self.name, &pair(), context).await;
        assert!(ended.is_err(), "there is only the URL of an engine");
    }
}

#[tokio::test]
async fn a_store_that_lost_its_id_gets_no_other_while_it_has_clusters() {
    let bench = Bench::new();
    let _ = bench.up(&pair()).await;
    let record = bench.home.layout().store_record();
    let text = fs_err::read_to_string(&record).unwrap();
    skep_store::file::remove(&record).unwrap();
    let error = Home::open(bench.settings()).unwrap_err().to_string();
    assert!(error.contains("store.json is damaged: it is missing"), "{error}");
    assert!(!record.exists());
    fs_err::write(&record, text).unwrap();
    bench.down().await.unwrap();
    fs_err::remove_file(&record).unwrap();
    Home::open(bench.settings()).unwrap();
}

/// Interrupts a `down` that can remove everything except the machine `stays`.
async fn half_down(bench: &Bench, stays: &str) {
    bench.driver.refuse(stays.parse().unwrap(), Transition::Remove);
    assert!(bench.down().await.is_err());
    bench.driver.clear_failure();
}

#[tokio::test]
async fn an_interrupted_removal_is_known_until_it_is_finished_or_abandoned() {
    let bench = Bench::new();
    // The machines are created, but `up` fails because they accept no logins.
    let _ = bench.up(&pair()).await;
    assert_eq!(removal(&bench.home, &bench.name), None, "it is an `up` that is unfinished");
    half_down(&bench, "manager1").await;
    assert_eq!(removal(&bench.home, &bench.name), Some(Removal::Interrupted));
    let held = bench.home.lock(&bench.name).unwrap();
    assert_eq!(removal(&bench.home, &bench.name), Some(Removal::UnderWay("a test".into())));
    drop(held);
    let _ = bench.up(&pair()).await;
    assert_eq!(removal(&bench.home, &bench.name), None);
    half_down(&bench, "manager1").await;
    // Both count, although one was removed before.
    assert_eq!(bench.down().await.unwrap(), Removed::Machines(2));
    assert_eq!(removal(&bench.home, &bench.name), None);
}

#[tokio::test]
async fn remains_of_a_lost_swarm_are_removed_before_a_new_one() {
    let bench = Bench::new();
    // The machines are created, but `up` fails because they accept no logins.
    let _ = bench.up(&pair()).await;
    half_down(&bench, "worker1").await;
    let files = bench.home.layout().cluster(&bench.name);
    let journal = || Journal::open(&files.journal()).unwrap();
    assert_eq!(journal().leaving().unwrap().len(), 1, "worker1 was asked to go");
    // Fails at the login again, but completes the removal first.
    let _ = bench.up(&pair()).await;
    assert_eq!(journal().leaving().unwrap(), []);
    assert_eq!(journal().uncertain().unwrap(), []);
    assert_eq!(bench.driver.states(&bench.name).await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_new_machine_that_fails_to_start_is_removed_unless_it_should_be_kept() {
    let ends_with = async |managers, remove_failed, twice| {
        let bench = Bench::new();
        let mut spec = ClusterSpec::default();
        spec.driver = Some(DriverKind::Container);
        spec.nodes = Nodes::Count { managers: Some(managers), workers: Some(1) };
        spec.remove_failed = remove_failed;
        if twice {
            let mut kept = spec.clone();
            kept.remove_failed = false;
            bench.up(&kept).await.unwrap_err();
        }
        bench.up(&spec).await.unwrap_err();
        let left = bench.driver.states(&bench.name).await.unwrap().into_keys();
        left.map(|name| name.to_string()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(ends_with(1, true, false).await, "");
    assert_eq!(ends_with(1, false, false).await, "manager1 worker1");
    assert_eq!(ends_with(1, true, true).await, "manager1 worker1", "they were there before");
    assert_eq!(ends_with(2, true, false).await, "", "no engine has answered");
}

#[tokio::test]
async fn a_worker_outlives_an_interrupted_down_whose_managers_are_gone() {
    let bench = Bench::new();
    bench.up(&pair()).await.unwrap_err();
    let journal = Journal::open(&bench.home.layout().cluster(&bench.name).journal()).unwrap();
    let work = Work { journal: &journal, context: bench.context() };
    let manager = MachineId { cluster: bench.name.clone(), machine: "manager1".parse().unwrap() };
    bench.driver.remove(&manager, work).await.unwrap();
    drop(journal);
    unfinished::begin_down(&bench.home, &bench.name, 2).unwrap();
    bench.driver.refuse("worker1".parse().unwrap(), Transition::Remove);
    let ended = bench.up(&pair()).await.unwrap_err();
    assert!(
        matches!(ended, ClusterError::Partly { .. }),
        "its removal is not attempted: {ended:?}"
    );
    assert_eq!(bench.driver.states(&bench.name).await.unwrap().len(), 2);
}

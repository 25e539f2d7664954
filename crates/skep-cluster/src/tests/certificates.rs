//! CA certificates with the fake driver, whose machines run or are off and accept no logins: the desired certificates,
//! and which machines are waited for.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use skep_access::{
    ClusterError, Home,
    certificates::trust::outdated_machines,
    connect::answers::{Answer, Answers, Scope},
    fake::roots,
    store::locks,
};
use skep_context::Context;
use skep_lifecycle::restarts;
use skep_machine::{MachineId, roles::PowerControl as _};
use skep_model::{Events, MachineName, MachineState};
use skep_spec::Certificates;
use skep_store::StoreError;

use crate::{
    certificates::*,
    tests::{Bench, pair},
};

/// A manager and a worker with two roots.
async fn with_roots() -> Bench {
    let bench = Bench::new();
    let certificates = Certificates::Including(roots()[..2].to_vec());
    let mut spec = pair();
    spec.certificates = certificates;
    bench.up(&spec).await.unwrap_err();
    bench
}

impl Bench {
    async fn stop(&self, machine: &str) {
        let id = MachineId { cluster: self.name.clone(), machine: machine.parse().unwrap() };
        self.driver.stop(&id, self.context()).await.unwrap();
    }

    async fn install(&self, root: usize, machines: &[String]) -> Answers<Installed> {
        let scope = Scope { cluster: &self.cluster(), machines, context: self.context() };
        install(scope, &roots()[root..=root], None, false).await.unwrap()
    }

    async fn remove(&self, selector: &str) -> Result<Removal, ClusterError> {
        let scope = Scope { cluster: &self.cluster(), machines: &[], context: self.context() };
        remove(scope, &[selector.to_owned()], None, false).await
    }

    /// Returns the outdated machines, with what they lack (`-`) and should no longer have (`+`).
    fn behind(&self) -> Vec<String> {
        let behind = outdated_machines(&self.home, self.cluster().record());
        let line = |one: trust::OutdatedMachine| {
            let has = one.still_has.iter().map(|digits| digits[..4].to_owned());
            let has = has.collect::<Vec<_>>();
            format!("{} -{} +{}", one.machine, one.lacks.join(","), has.join(","))
        };
        behind.into_iter().map(line).collect()
    }

    fn desired(&self, machine: &str) -> usize {
        let cluster = self.cluster();
        let machine = cluster.machine(machine).unwrap();
        cluster.record().anchors_of(machine).len()
    }
}

fn names(off: &[(MachineName, MachineState)]) -> Vec<String> {
    off.iter().map(|(name, state)| format!("{name} {state}")).collect()
}

/// A machine that was removed meanwhile prevented the restart of the other engines.
#[tokio::test]
async fn no_other_command_works_on_the_machines_meanwhile() {
    let bench = with_roots().await;
    let lock = |home: &Home| {
        locks::lock_machine(home, &"demo".parse().unwrap(), &"worker1".parse().unwrap())
    };
    let home = bench.home.clone();
    let refused = Arc::new(AtomicBool::new(false));
    let seen = refused.clone();
    let events = Events::new(move |_| {
        seen.fetch_or(lock(&home).is_err(), Ordering::Relaxed);
    });
    let cluster = bench.cluster();
    let context = Context::new(&events, &bench.cancel);
    let scope = Scope { cluster: &cluster, machines: &[], context };
    install(scope, &roots()[2..3], None, false).await.unwrap();
    assert!(refused.load(Ordering::Relaxed), "worker1 could have been removed");

    let _held = lock(&bench.home).unwrap();
    let answers = bench.install(2, &[]).await.answers;
    let is_busy = |one: &&Answer<Installed>| {
        matches!(one.result, Err(ClusterError::Store(StoreError::Locked { .. })))
    };
    let busy: Vec<_> = answers.iter().filter(is_busy).map(|one| one.machine.as_str()).collect();
    assert_eq!((busy, answers.len()), (vec!["worker1"], 2));
}

#[tokio::test]
async fn machines_that_are_off_are_not_waited_for_and_known_to_be_outdated() {
    let bench = with_roots().await;
    bench.stop("manager1").await;
    bench.stop("worker1").await;
    assert_eq!(bench.behind(), [""; 0], "they have what they were made with");
    let installed = bench.install(2, &[]).await;
    assert!(installed.answers.is_empty(), "{installed:?}");
    assert_eq!(names(&installed.off), ["manager1 Stopped", "worker1 Stopped"]);
    assert_eq!(bench.desired("worker1"), 3);
    assert_eq!(bench.behind(), ["manager1 -CN=RootC +", "worker1 -CN=RootC +"]);
    let held = || {
        trust::system_certificates(&bench.home, bench.cluster().record())
            .into_keys()
            .collect::<Vec<_>>()
    };
    let of = |which: &[usize]| {
        let mut all: Vec<_> =
            which.iter().map(|one| roots()[*one].fingerprint().to_owned()).collect();
        all.sort();
        all
    };
    assert_eq!(held(), of(&[0, 1]));

    // By a part of its subject, although no machine responds.
    let removal = bench.remove("roota").await.unwrap();
    assert_eq!(removal.named.len(), 1);
    assert_eq!(bench.desired("worker1"), 2);
    let had = &roots()[0].fingerprint()[..4];
    assert_eq!(
        bench.behind(),
        [format!("manager1 -CN=RootC +{had}"), format!("worker1 -CN=RootC +{had}")]
    );
    assert_eq!(held(), of(&[0, 1]), "they have it still");
    // The fingerprint is still known, so the removal can be repeated.
    assert_eq!(bench.remove(roots()[0].fingerprint()).await.unwrap().named.len(), 1);
    bench.remove("rootc").await.unwrap();
    bench.install(0, &[]).await;
    assert_eq!(bench.behind(), [""; 0], "nothing is left to do");

    let error = bench.remove("root").await.unwrap_err().to_string();
    assert!(error.contains("is ambiguous"), "{error}");
    assert!(bench.remove("nobody").await.unwrap().named.is_empty());
}

#[tokio::test]
async fn what_is_wished_of_one_machine_is_that_ones() {
    let bench = with_roots().await;
    bench.stop("manager1").await;
    bench.stop("worker1").await;
    let twice = ["worker1", "worker1"].map(str::to_owned);
    let installed = bench.install(2, &twice).await;
    assert_eq!(names(&installed.off), ["worker1 Stopped"]);
    assert_eq!((bench.desired("manager1"), bench.desired("worker1")), (2, 3));
    assert_eq!(bench.behind(), ["worker1 -CN=RootC +"]);
}

/// A running machine that does not respond fails, and the desired certificates are still recorded.
#[tokio::test]
async fn the_wish_is_recorded_before_any_machine_is_asked() {
    let bench = with_roots().await;
    bench.stop("worker1").await;
    let installed = bench.install(2, &[]).await;
    assert_eq!(names(&installed.off), ["worker1 Stopped"]);
    assert!(matches!(installed.answers.as_slice(), [Answer { result: Err(_), .. }]));
    assert_eq!(bench.desired("manager1"), 3);
    assert_eq!(bench.behind().len(), 2);
}

/// Machines outside of a swarm are restarted in parallel, and each has its own result.
#[tokio::test]
async fn without_a_swarm_no_engine_waits_for_another() {
    let bench = with_roots().await;
    let cluster = bench.cluster();
    let machines: Vec<_> = cluster.record().machines.iter().collect();
    let both = tokio::sync::Barrier::new(2);
    let how = restarts::RestartOptions { drain: false, certain: true };
    let done = restarts::in_order(&cluster, &machines, how, bench.context(), async |machine| {
        // In sequence, the first one would wait forever.
        both.wait().await;
        if machine.name.as_str() == "worker1" { Err(ClusterError::Cancelled) } else { Ok(()) }
    });
    let done = tokio::time::timeout(Duration::from_secs(60), done).await.unwrap().unwrap();
    let results: Vec<_> =
        done.iter().map(|one| (one.machine.as_str(), one.result.is_ok())).collect();
    assert_eq!(results, [("manager1", true), ("worker1", false)]);
}

/// A damaged `trust.json` counts as empty, and certificates can still be removed.
#[tokio::test]
async fn a_damaged_note_can_be_replaced() {
    let bench = with_roots().await;
    bench.stop("manager1").await;
    bench.stop("worker1").await;
    bench.install(2, &[]).await;
    let path =
        bench.home.layout().cluster(&bench.name).machine(&"worker1".parse().unwrap()).trust();
    std::fs::write(&path, "not json").unwrap();
    assert_eq!(bench.behind().len(), 2);
    bench.remove("rootc").await.unwrap();
    assert_eq!(bench.desired("worker1"), 2);
}

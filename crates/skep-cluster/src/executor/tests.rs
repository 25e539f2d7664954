//! The order of locks and plans, and the comparison of a run with the plan that was shown.

use std::sync::mpsc;

use skep_access::store::locks::lock_machine;
use skep_model::{Event, Events, MachineName};
use skep_service::api::Id;
use skep_store::StoreError;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{
    change::Change,
    operation::Locks,
    tests::{Bench, pair},
};

#[tokio::test]
async fn a_change_is_planned_under_its_locks_and_previewed_without() {
    let bench = Bench::new();
    bench.up(&pair()).await.unwrap_err();
    let worker: MachineName = "worker1".parse().unwrap();
    let were_locked = Mutex::new(Vec::new());
    let planner = || async {
        let taken = lock_machine(&bench.home, &bench.name, &worker);
        lock(&were_locked).push(matches!(taken, Err(StoreError::Locked { .. })));
        Ok(Vec::new())
    };
    let change =
        Change::<()>::new(Executor::new(&bench.home, &bench.name, bench.context()), planner)
            .claiming(Claim { locks: Locks::Machines, machines: vec![worker.clone()] });
    change.plan().await.unwrap();
    change.execute().await.unwrap();
    assert_eq!(*lock(&were_locked), [false, true]);
}

/// Returns the warnings of a run after another plan was shown.
fn compare_plans(shown: &Operation, run: Operation) -> Result<Vec<String>, ClusterError> {
    let (sender, warnings) = mpsc::channel();
    let events = Events::new(move |event| {
        if let Event::Warning { text, .. } = event {
            sender.send(text).unwrap();
        }
    });
    let cancel = CancellationToken::new();
    let executor = Executor::without_cluster(Context::new(&events, &cancel));
    executor.note_shown(shown.list_goals());
    executor.compare_with_shown(&[run.into()])?;
    Ok(warnings.try_iter().collect())
}

#[test]
fn another_object_of_the_same_name_is_not_confirmed() {
    let remove = |id| Operation::RemoveService { id: Id::new(id), name: "web".into() };
    assert_eq!(compare_plans(&remove("old"), remove("old")).unwrap(), [""; 0]);
    let error = compare_plans(&remove("old"), remove("new")).unwrap_err();
    assert!(matches!(error, ClusterError::PlanChanged { .. }), "{error}");
}

#[test]
fn a_part_of_a_shown_operation_is_not_announced() {
    let copy = |to: &[&str]| Operation::CopyImage {
        image: "app:1".into(),
        from: "a".parse().unwrap(),
        to: to.iter().map(|name| name.parse().unwrap()).collect(),
        is_optional: false,
    };
    assert_eq!(compare_plans(&copy(&["b", "c"]), copy(&["c"])).unwrap(), [""; 0]);
    let announced = compare_plans(&copy(&["b"]), copy(&["b", "c"])).unwrap();
    assert!(announced.concat().ends_with("+ copy app:1 to b, c"), "{announced:?}");
}

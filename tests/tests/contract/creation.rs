//! Creating a machine that exists.

use skep_guest::{Guest, GuestError};
use skep_model::MachineState::Running;

use crate::bench::Bench;

pub(crate) async fn a_machine_that_runs_is_kept(bench: &Bench) {
    let plan = bench.running("m1").await;
    bench.driver.create(&plan, bench.work()).await.unwrap();
    assert_eq!(bench.state(&plan.id).await, Running);
}

pub(crate) async fn what_exists_is_in_the_journal(bench: &Bench) {
    bench.running("m1").await;
    let announced = bench.journal.outstanding().unwrap();
    let resources = bench.resources().await;
    assert!(!resources.is_empty());
    for resource in resources {
        assert!(announced.contains(&resource), "{resource} is not among {announced:?}");
    }
}

/// A machine that has run keeps its seed, whatever the new plan says.
pub(crate) async fn a_complete_machine_is_kept(bench: &Bench) {
    let network = bench.prepare().await;
    let (plan, access) = bench.plan(network, "m1", 0);
    bench.driver.create(&plan, bench.work()).await.unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    bench.logged_in(&access).await;
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();

    let (other, other_access) = bench.plan(network, "m1", 0);
    bench.driver.create(&other, bench.work()).await.unwrap();
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    bench.logged_in(&access).await;
    let answer = Guest::connect(&other_access, &bench.cancel).await;
    assert!(matches!(answer, Err(GuestError::Unreachable { .. })), "{answer:?}");
}

/// A machine that has never run may lack its seed, and gets that of the new plan.
pub(crate) async fn a_machine_that_never_started_gets_the_new_seed(bench: &Bench) {
    let network = bench.prepare().await;
    let (first, _) = bench.plan(network, "m1", 0);
    bench.driver.create(&first, bench.work()).await.unwrap();
    let (second, access) = bench.plan(network, "m1", 0);
    bench.driver.create(&second, bench.work()).await.unwrap();
    bench.driver.start(&second.id, bench.context()).await.unwrap();
    bench.logged_in(&access).await;
}

//! The number of calls, each of which takes seconds on a slow host.

use futures_util::future::join_all;
use skep_model::MachineState;

use super::{Bench, change};
use crate::roles::Lifecycle as _;

#[tokio::test]
async fn waiting_machines_share_one_list_and_notice_an_end_at_once() {
    let bench = Bench::new();
    let names = ["web1", "web2", "web3", "web4"];
    for name in names {
        bench.running(name).await;
    }
    bench.state("web1").await;
    bench.asked();
    assert_eq!(join_all(names.map(|name| bench.state(name))).await, [MachineState::Running; 4]);
    // The first caller's query began before the others called.
    assert_eq!(bench.asked(), "list runningvms\n".repeat(2));
    change(&bench, "aborted");
    assert_eq!(bench.state("web1").await, MachineState::Failed);
}

#[tokio::test]
async fn creation_and_removal_query_no_other_machine() {
    let bench = Bench::new();
    bench.write("vms/other", "name=db settings=/elsewhere/db.vbox state=running adapter=\n");
    let plan = bench.running("web1").await;
    bench.driver.remove(&plan.id, bench.work()).await.unwrap();
    let asked = bench.asked();
    assert!(asked.contains("unregistervm") && !asked.contains("showvminfo other"), "{asked}");
}

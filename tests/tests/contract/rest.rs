//! Suspended machines, and machines that start from a saved memory state.

use std::task::Poll;

use futures_util::future::{join, join_all};
use skep_guest::{Access, Command, Guest};
use skep_machine::MachinePlan;
use skep_model::MachineState::{Running, Saved, Stopped};

use crate::bench::Bench;

/// Tolerance for clocks, in seconds: there is a login over SSH between the two readings.
const OFF: u64 = 30;

async fn started(bench: &Bench, count: usize) -> Vec<(MachinePlan, Access, Guest)> {
    let network = bench.prepare().await;
    let plans = (0..count).map(|place| bench.plan(network, &format!("m{place}"), place));
    let start = |(plan, access): (MachinePlan, Access)| async move {
        bench.driver.create(&plan, bench.work()).await.unwrap();
        bench.driver.start(&plan.id, bench.context()).await.unwrap();
        let guest = bench.logged_in(&access).await;
        (plan, access, guest)
    };
    join_all(plans.map(start)).await
}

async fn said(bench: &Bench, guest: &Guest, script: &str) -> String {
    let command = Command::new("sh").args(["-c", script]);
    guest.run(&command, &bench.cancel).await.unwrap().text().trim().to_owned()
}

async fn boot(bench: &Bench, guest: &Guest) -> String {
    said(bench, guest, "cat /proc/sys/kernel/random/boot_id").await
}

pub(crate) async fn suspended_machines_resume(bench: &Bench) {
    let machines = started(bench, 2).await;
    let mut before = Vec::new();
    for (_, access, guest) in &machines {
        let process = said(bench, guest, "sleep 100000 >/dev/null 2>&1 & echo $!").await;
        before.push((boot(bench, guest).await, process));
        Guest::close_master(access, &bench.cancel).await.unwrap();
    }
    let ids: Vec<_> = machines.iter().map(|(plan, ..)| plan.id.clone()).collect();
    for _ in 0..2 {
        bench.driver.suspend(&ids, bench.context()).await.unwrap();
        for id in &ids {
            assert_eq!(bench.state(id).await, Saved);
        }
    }
    for ((plan, access, _), (boot_before, process)) in machines.iter().zip(&before) {
        bench.driver.start(&plan.id, bench.context()).await.unwrap();
        assert_eq!(bench.state(&plan.id).await, Running);
        let guest = bench.logged_in(access).await;
        assert_eq!(boot(bench, &guest).await, *boot_before);
        said(bench, &guest, &format!("kill -0 {process}")).await;
        let clock: u64 = said(bench, &guest, "date +%s").await.parse().unwrap();
        assert!(bench.now().abs_diff(clock) < OFF, "{clock} is not {}", bench.now());
        Guest::close_master(access, &bench.cancel).await.unwrap();
    }
}

pub(crate) async fn saved_memory_is_used_once_and_only_if_complete(bench: &Bench) {
    let machines = started(bench, 1).await;
    let [(plan, access, guest)] = machines.as_slice() else { panic!("one machine") };
    let first = boot(bench, guest).await;
    Guest::close_master(access, &bench.cancel).await.unwrap();
    let ids = [plan.id.clone()];

    // With truncated memory, the machine boots; its disk is complete.
    bench.driver.suspend(&ids, bench.context()).await.unwrap();
    bench.world().cut_memory_short(&plan.id);
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let guest = bench.logged_in(access).await;
    let second = boot(bench, &guest).await;
    assert_ne!(second, first);
    Guest::close_master(access, &bench.cancel).await.unwrap();

    // Stopping a suspended machine keeps its memory; killing it does not.
    bench.driver.suspend(&ids, bench.context()).await.unwrap();
    bench.driver.stop(&plan.id, bench.context()).await.unwrap();
    assert_eq!(bench.state(&plan.id).await, Saved);
    bench.driver.kill(&plan.id, bench.context()).await.unwrap();
    assert_eq!(bench.state(&plan.id).await, Stopped);
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let guest = bench.logged_in(access).await;
    assert_ne!(boot(bench, &guest).await, second);
    Guest::close_master(access, &bench.cancel).await.unwrap();
}

/// Both start from the same memory state.
pub(crate) async fn machines_from_saved_memory_share_nothing(bench: &Bench) {
    let machines = started(bench, 2).await;
    for script in [
        "cat /etc/machine-id",
        "cat /sys/class/net/eth0/address",
        "cat /sys/class/net/eth1/address",
        "cat /proc/sys/kernel/hostname",
        "ssh-keyscan -t ed25519 localhost 2>/dev/null | cut -d' ' -f 3",
        "head -c 64 /dev/urandom | base64",
        "openssl rand -hex 64",
    ] {
        let mut answers = Vec::new();
        for (_, _, guest) in &machines {
            answers.push(said(bench, guest, script).await);
        }
        assert!(!answers[0].is_empty(), "{script}");
        assert_ne!(answers[0], answers[1], "{script}");
    }
    for (_, access, _) in &machines {
        Guest::close_master(access, &bench.cancel).await.unwrap();
    }
}

/// A start can be interrupted at any moment; the next one must succeed.
pub(crate) async fn an_interrupted_start_can_be_repeated(bench: &Bench) {
    let network = bench.prepare().await;
    for looks in std::iter::successors(Some(64_u32), |looks| looks.checked_mul(16)) {
        let (plan, access) = bench.plan(network, "m1", 0);
        bench.driver.create(&plan, bench.work()).await.unwrap();
        let ended = abandoned_after(looks, bench.driver.start(&plan.id, bench.context())).await;
        bench.driver.create(&plan, bench.work()).await.unwrap();
        bench.driver.start(&plan.id, bench.context()).await.unwrap();
        let guest = bench.logged_in(&access).await;
        assert_eq!(said(bench, &guest, "hostname").await, "m1", "{looks} looks");
        Guest::close_master(&access, &bench.cancel).await.unwrap();
        bench.remove(&plan.id).await.unwrap();
        if ended {
            break;
        }
    }
    bench.tear_down().await;
    bench.is_empty().await;
}

/// A process exits by itself after an interrupted start, and when its guest has powered off.
pub(crate) async fn a_start_waits_for_a_process_that_is_exiting(bench: &Bench) {
    let network = bench.prepare().await;
    let (plan, _) = bench.plan(network, "m1", 0);
    let (neighbor, _) = bench.plan(network, "m2", 1);
    for plan in [&plan, &neighbor] {
        bench.driver.create(plan, bench.work()).await.unwrap();
    }
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    bench.world().begin_exit(&plan.id);
    // The process still has the port of the cluster's network.
    bench.driver.start(&neighbor.id, bench.context()).await.unwrap();
    let exit = async { bench.world().cut_power(&plan.id) };
    let (started, ()) = join(bench.driver.start(&plan.id, bench.context()), exit).await;
    started.unwrap();
    assert_eq!(bench.state(&plan.id).await, Running);
}

/// Polls `work` this many times, then drops it. Returns whether it finished.
async fn abandoned_after<T>(looks: u32, work: impl Future<Output = T>) -> bool {
    let mut work = std::pin::pin!(work);
    let mut left = looks;
    std::future::poll_fn(|context| {
        if work.as_mut().poll(context).is_ready() {
            return Poll::Ready(true);
        }
        left -= 1;
        context.waker().wake_by_ref();
        if left == 0 { Poll::Ready(false) } else { Poll::Pending }
    })
    .await
}

pub(crate) async fn a_machine_without_its_saved_memory_boots(bench: &Bench) {
    let network = bench.prepare().await;
    let (plan, access) = bench.plan(network, "m1", 0);
    bench.driver.create(&plan, bench.work()).await.unwrap();
    bench.world().forget_beginning(&plan.id);
    bench.driver.start(&plan.id, bench.context()).await.unwrap();
    let guest = bench.logged_in(&access).await;
    assert_eq!(said(bench, &guest, "hostname").await, "m1");
    assert_eq!(said(bench, &guest, "wc -w < /var/lib/skep/applied").await, "1");
    Guest::close_master(&access, &bench.cancel).await.unwrap();
}

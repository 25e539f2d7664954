//! Larger clusters: their cost must not grow faster than their size, and their engines respond later.

use std::time::Duration;

use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};
use skep_cluster::{Cluster, ClusterSpec, execute::up, spec::Nodes, state::status::status};
use skep_context::Context;
use skep_machine::{DriverKind, MachineId};
use skep_model::Events;
use tokio_util::sync::CancellationToken;

use crate::world::Bench;

async fn cluster_of(bench: &Bench, driver: DriverKind, machines: usize) -> Cluster {
    let (events, cancel) = (Events::none(), CancellationToken::new());
    let context = Context { events: &events, cancel: &cancel, timeout: Duration::from_secs(300) };
    let mut spec = ClusterSpec::default();
    spec.driver = Some(driver);
    spec.nodes = Nodes::Count { managers: Some(1), workers: Some(machines - 1) };
    let name = "sizes".parse().unwrap();
    Box::pin(up(&bench.home, &name, spec, context)).await.unwrap();
    Cluster::open(&bench.home, &name).unwrap()
}

#[tokio::test(start_paused = true)]
async fn up_lists_the_nodes_equally_often_for_any_number_of_machines() {
    let lists = async |machines| {
        let bench = Bench::new();
        cluster_of(&bench, DriverKind::Container, machines).await;
        bench.world.count("GET /nodes")
    };
    let few = lists(2).await;
    assert!(few > 0);
    assert_eq!(lists(12).await, few);
}

#[tokio::test(start_paused = true)]
async fn status_waits_longer_for_emulated_machines_that_share_a_processor() {
    let mut one = CpuSet::new();
    one.set(sched_getcpu());
    sched_setaffinity(None, &one).unwrap();
    let cases = [
        (DriverKind::Qemu, 3, true),
        (DriverKind::Qemu, 2, false),
        (DriverKind::Container, 3, false),
    ];
    for (driver, machines, is_waited_for) in cases {
        let bench = Bench::new();
        let cluster = cluster_of(&bench, driver, machines).await;
        let manager = MachineId {
            cluster: cluster.record().name.clone(),
            machine: "manager1".parse().unwrap(),
        };
        // Its state and the list of nodes are two requests.
        bench.world.delay(&manager, Duration::from_secs(9));
        let status = status(&cluster, &CancellationToken::new()).await.unwrap();
        assert_eq!(status.is_as_desired(), is_waited_for, "{machines} of {driver}: {status:?}");
    }
}

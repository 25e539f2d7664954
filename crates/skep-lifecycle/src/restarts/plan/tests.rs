use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::restarts::workload::{
    compute_load,
    tests::{four, node, service, task},
};

fn names(names: &[&str]) -> Vec<MachineName> {
    names.iter().map(|name| name.parse().unwrap()).collect()
}

const ALL: [&str; 5] = ["manager1", "manager2", "manager3", "worker1", "worker2"];

fn waves_of(world: &SwarmLoad, machines: &[&str], how: RestartOptions) -> Vec<Vec<String>> {
    let machines = names(machines);
    let waves = plan_waves(world, &machines.iter().collect::<Vec<_>>(), how);
    waves.iter().map(|wave| wave.iter().map(ToString::to_string).collect()).collect()
}

fn said(world: &SwarmLoad, machines: &[&str], how: RestartOptions) -> Option<String> {
    let machines = names(machines);
    describe_restarts(world, &machines.iter().collect::<Vec<_>>(), how)
}

const CERTAIN: RestartOptions = RestartOptions { certain: true, drain: false };

/// One manager, and this number of workers.
fn workers_and_one_manager(workers: usize) -> (Vec<skep_swarm::Node>, Vec<String>) {
    let mut machines = vec!["manager1".to_owned()];
    machines.extend((1..=workers).map(|number| format!("worker{number}")));
    let nodes = machines.iter().map(|name| node(name, name == "manager1", true)).collect();
    (nodes, machines)
}

#[test]
fn without_a_swarm_all_are_restarted_at_once() {
    assert_eq!(waves_of(&SwarmLoad::None, &ALL, CERTAIN), [ALL.to_vec()]);
    assert_eq!(said(&SwarmLoad::None, &ALL, CERTAIN), None);
}

#[test]
fn where_no_tasks_run_all_are_restarted_at_once_and_the_quorum_stays() {
    let web = service("web", json!({"Replicated": {"Replicas": 2}}));
    // Ended tasks do not count, and neither do tasks on a node that is down.
    let mut nodes = four();
    nodes.push(node("worker3", false, false));
    let over = [task(1, "web", "worker1", "failed"), task(2, "web", "worker3", "running")];
    let three = compute_load(&nodes, std::slice::from_ref(&web), &over);
    assert_eq!(
        waves_of(&three, &ALL, CERTAIN),
        [&["manager1", "worker1", "worker2"][..], &["manager2"], &["manager3"]]
    );
    assert_eq!(said(&three, &ALL, CERTAIN), None);
    let one = ["manager1", "worker1", "worker2", "worker3"];
    assert_eq!(waves_of(&three, &one, CERTAIN), [one.to_vec()]);
}

#[test]
fn the_leader_is_the_last_manager() {
    let mut nodes = four();
    nodes[0].manager.as_mut().unwrap().leader = true;
    // A restarted manager is missing in the list of managers.
    nodes[1].manager = None;
    let idle = compute_load(&nodes, &[], &[]);
    let wanted = [&["manager2", "worker1", "worker2"][..], &["manager3"], &["manager1"]];
    assert_eq!(waves_of(&idle, &ALL, CERTAIN), wanted);
    let web = service("web", json!({"Replicated": {"Replicas": 1}}));
    let busy = compute_load(&nodes, &[web], &[task(1, "web", "manager2", "running")]);
    let wanted = [&["worker1", "worker2"][..], &["manager3"], &["manager2"], &["manager1"]];
    assert_eq!(waves_of(&busy, &ALL, CERTAIN), wanted);
}

#[test]
fn where_tasks_run_each_manager_is_in_another_group() {
    let web = service("web", json!({"Replicated": {"Replicas": 2}}));
    let job = service("job", json!({"ReplicatedJob": {}}));
    let tasks = [
        task(1, "web", "manager2", "running"),
        task(2, "web", "worker1", "running"),
        task(3, "job", "worker1", "running"),
    ];
    let world = compute_load(&four(), &[web, job], &tasks);
    let turns = waves_of(&world, &ALL, CERTAIN);
    let wanted = [&["worker2"][..], &["manager1", "worker1"], &["manager3"], &["manager2"]];
    assert_eq!(turns, wanted);
    let load = world.load("worker1").unwrap();
    assert_eq!(load.services, BTreeMap::from([(Id::new("web"), 2)]), "a job ends by itself");
    insta::assert_snapshot!(said(&world, &ALL, CERTAIN).unwrap(), @"the engines are restarted in this order: worker2, then manager1 and worker1 together, then manager3, then manager2; this interrupts 3 running tasks (1 of job, 2 of web)");
    insta::assert_snapshot!(said(&world, &ALL, RestartOptions { certain: false, drain: true }).unwrap(), @"the engines of manager2 and worker1 may be restarted, one machine after the other; 3 running tasks move to other nodes first (1 of job, 2 of web)");
}

#[test]
fn workers_are_restarted_beside_managers_but_not_while_a_leader_is_missing() {
    let mut nodes = four();
    nodes[0].manager.as_mut().unwrap().leader = true;
    let web = service("web", json!({"Global": {}}));
    let tasks: Vec<_> =
        ALL.iter().enumerate().map(|(at, name)| task(at, "web", name, "running")).collect();
    let world = compute_load(&nodes, &[web], &tasks);
    let wanted = [&["manager2"][..], &["manager3", "worker1", "worker2"], &["manager1"]];
    assert_eq!(waves_of(&world, &ALL, CERTAIN), wanted);
}

#[test]
fn workers_with_tasks_are_restarted_together_while_half_of_each_service_stays() {
    let (nodes, machines) = workers_and_one_manager(3);
    let machines: Vec<_> = machines.iter().map(String::as_str).collect();
    let web = service("web", json!({"Global": {}}));
    let everywhere: Vec<_> = machines
        .iter()
        .enumerate()
        .map(|(number, name)| task(number, "web", name, "running"))
        .collect();
    let world = compute_load(&nodes, &[web], &everywhere);
    let wanted = [&["manager1"][..], &["worker1", "worker2"], &["worker3"]];
    assert_eq!(waves_of(&world, &machines, CERTAIN), wanted);
    insta::assert_snapshot!(said(&world, &machines, CERTAIN).unwrap(), @"the engines are restarted in this order: manager1, then worker1 and worker2 together, then worker3; this interrupts 4 running tasks (4 of web)");
    insta::assert_snapshot!(said(&world, &machines, RestartOptions::default()).unwrap(), @"the engines may be restarted in this order: manager1, then worker1 and worker2 together, then worker3; this interrupts 4 running tasks (4 of web)");
    // The first one restarts alone, in case that none returns.
    let workers = &machines[1..];
    let wanted = [&["worker1"][..], &["worker2", "worker3"]];
    assert_eq!(waves_of(&world, workers, CERTAIN), wanted);
    insta::assert_snapshot!(said(&world, workers, CERTAIN).unwrap(), @"the engines are restarted in this order: worker1, then worker2 and worker3 together; this interrupts 3 running tasks (3 of web)");
    // The other nodes must remain available for the tasks.
    let drained = waves_of(&world, &machines, RestartOptions { drain: true, certain: true });
    assert!(drained.iter().all(|wave| wave.len() == 1), "{drained:?}");
}

/// A service of one task is interrupted in any case.
#[test]
fn services_of_one_task_each_hold_nothing_up() {
    let (nodes, machines) = workers_and_one_manager(4);
    let machines: Vec<_> = machines.iter().map(String::as_str).collect();
    let services = ["a", "b", "c", "d"].map(|name| service(name, json!({"Replicated": {}})));
    let tasks: Vec<_> = machines[1..]
        .iter()
        .zip(["a", "b", "c", "d"])
        .enumerate()
        .map(|(number, (machine, service))| task(number, service, machine, "running"))
        .collect();
    let world = compute_load(&nodes, &services, &tasks);
    let wanted = [&["manager1"][..], &["worker1", "worker2", "worker3", "worker4"]];
    assert_eq!(waves_of(&world, &machines, CERTAIN), wanted);
}

#[test]
fn engines_restart_one_by_one_if_no_manager_lists_the_tasks() {
    let world = SwarmLoad::Silent { reason: "no manager responds".into() };
    assert!(waves_of(&world, &ALL, CERTAIN).iter().all(|wave| wave.len() == 1));
    assert!(said(&world, &ALL, RestartOptions::default()).unwrap().contains("one by one"));
}

/// The numbers of managers and workers, and the tasks of three services as pairs of service and node.
fn swarms() -> impl Strategy<Value = (usize, usize, Vec<(usize, usize)>)> {
    (1..4usize, 0..7usize).prop_flat_map(|(managers, workers)| {
        let on = prop::collection::vec((0..3usize, 0..managers + workers), 0..20);
        (Just(managers), Just(workers), on)
    })
}

proptest! {
    /// Every machine is in one wave, no wave has two managers, and none stops a service that runs on several nodes.
    #[test]
    fn no_wave_takes_a_service_or_the_quorum(
        (managers, workers, on) in swarms(),
        drain: bool,
        certain: bool,
        chosen in prop::collection::vec(any::<bool>(), 10),
    ) {
        let name = |place: usize| match place.checked_sub(managers) {
            None => format!("manager{}", place + 1),
            Some(worker) => format!("worker{}", worker + 1),
        };
        let all: Vec<String> = (0..managers + workers).map(name).collect();
        let nodes: Vec<_> = all.iter().map(|name| node(name, name.starts_with('m'), true)).collect();
        let services = ["a", "b", "c"].map(|name| service(name, json!({"Global": {}})));
        let tasks: Vec<_> = on
            .iter()
            .enumerate()
            .map(|(number, &(service, place))| task(number, ["a", "b", "c"][service], &all[place], "running"))
            .collect();
        let machines: Vec<_> =
            all.iter().zip(chosen).filter(|(_, chosen)| *chosen).map(|(name, _)| name.as_str()).collect();
        let waves = waves_of(&compute_load(&nodes, &services, &tasks), &machines, RestartOptions { drain, certain });
        let mut everyone = waves.concat();
        everyone.sort_unstable();
        prop_assert_eq!(everyone, machines.clone());
        if tasks.is_empty() && managers == 1 {
            prop_assert!(waves.len() <= 1);
        }
        for (number, wave) in waves.iter().enumerate() {
            let among = |place: usize| wave.contains(&all[place]);
            prop_assert!(wave.iter().filter(|name| name.starts_with('m')).count() <= 1);
            for service in 0..3 {
                let runs = on.iter().filter(|(which, _)| *which == service);
                let runs: BTreeSet<usize> = runs.map(|(_, place)| *place).collect();
                let away = runs.iter().filter(|place| among(**place)).count();
                prop_assert!(runs.len() < 2 || away < runs.len());
                prop_assert!(away <= runs.len().div_ceil(2));
            }
            let busy = on.iter().any(|(_, place)| among(*place));
            if busy && (number == 0 || drain) {
                prop_assert_eq!(wave.len(), 1);
            }
        }
    }
}

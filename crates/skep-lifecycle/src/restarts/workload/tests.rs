use serde_json::{Value, json};

use super::*;

pub(in crate::restarts) fn node(name: &str, manager: bool, ready: bool) -> Node {
    let status = if ready { "ready" } else { "down" };
    let mut node = json!({
        "ID": format!("id-{name}"), "Version": {"Index": 1},
        "Spec": {"Role": if manager { "manager" } else { "worker" }, "Availability": "active"},
        "Description": {"Hostname": name},
        "Status": {"State": status, "Addr": "10.0.0.1"},
    });
    if manager {
        node["ManagerStatus"] = json!({"Reachability": "reachable", "Addr": "10.0.0.1:2377"});
    }
    serde_json::from_value(node).unwrap()
}

pub(in crate::restarts) fn service(name: &str, mode: Value) -> Service {
    let service = json!({"ID": name, "Spec": {"Name": name, "Mode": mode}});
    serde_json::from_value(service).unwrap()
}

pub(in crate::restarts) fn task(number: usize, service: &str, node: &str, state: &str) -> Task {
    serde_json::from_value(json!({
        "ID": format!("t{number}"), "ServiceID": service, "NodeID": format!("id-{node}"),
        "Status": {"State": state}, "DesiredState": "running",
    }))
    .unwrap()
}

#[test]
fn a_task_and_its_replacement_count_once() {
    let all = service("all", json!({"Global": {}}));
    let tasks = [1, 2].map(|number| task(number, "all", "manager1", "running"));
    let world = compute_load(&four(), &[all], &tasks);
    assert_eq!(world.load("manager1").unwrap().services[&Id::new("all")], 1);
}

pub(in crate::restarts) fn four() -> Vec<Node> {
    let mut nodes: Vec<_> =
        ["manager1", "manager2", "manager3"].map(|name| node(name, true, true)).into();
    nodes.extend(["worker1", "worker2"].map(|name| node(name, false, true)));
    nodes
}

#[test]
fn of_two_nodes_of_a_name_the_ready_one_counts() {
    let old = node("worker1", false, false);
    let new = Node { id: NodeId::new("new"), ..node("worker1", false, true) };
    for nodes in [[old.clone(), new.clone()], [new, old]] {
        let world = compute_load(&nodes, &[], &[]);
        assert_eq!(world.load("worker1").unwrap().node.as_str(), "new");
    }
}

/// Managers notice only after some seconds that a machine is off: its tasks no longer count.
#[test]
fn a_node_whose_machine_is_off_runs_nothing() {
    let web = service("web", json!({"Global": {}}));
    let tasks = [task(1, "web", "worker1", "running"), task(2, "web", "worker2", "running")];
    let mut world = compute_load(&four(), &[web], &tasks);
    assert_eq!(world.nodes_of(&Id::new("web")), 2);
    world.are_off([&"worker2".parse().unwrap()].into_iter());
    assert_eq!(world.nodes_of(&Id::new("web")), 1);
}

#[test]
fn what_a_missing_task_does_is_said() {
    let mut tasks = [
        task(1, "web", "worker1", "running"),
        task(2, "web", "worker2", "rejected"),
        task(3, "other", "worker2", "pending"),
    ];
    let web = Id::new("web");
    assert_eq!(describe_pending(&tasks, &web), ", one is rejected");
    tasks[1].status.err = "No such image".into();
    assert_eq!(describe_pending(&tasks, &web), ", one is rejected: No such image");
    // A task that was told to stop is not missing.
    tasks[1].desired_state = TaskState::Shutdown;
    assert_eq!(describe_pending(&tasks, &web), "");
}

use serde_json::json;

use super::*;

fn template(volumes: &[&str]) -> Value {
    let mounts: Vec<_> =
        volumes.iter().map(|name| json!({"Type": "volume", "Source": name})).collect();
    json!({"ContainerSpec": {"Image": "a", "Mounts": mounts}})
}

fn service(name: &str, replicas: u64, volumes: &[&str]) -> Service {
    let spec = json!({"Name": name, "Mode": {"Replicated": {"Replicas": replicas}}, "TaskTemplate": template(volumes)});
    serde_json::from_value(json!({"ID": name, "Spec": spec})).unwrap()
}

fn node(name: &str, pin: Option<&str>) -> Node {
    let labels = BTreeMap::from_iter(pin.map(|value| (format_pin("v"), value)));
    let spec = json!({"Role": "worker", "Availability": "active", "Labels": labels});
    let node = json!({"ID": name, "Spec": spec, "Description": {"Hostname": name}, "Status": {"State": "ready"}});
    serde_json::from_value(node).unwrap()
}

fn task(node: &str, desired: &str) -> Task {
    let status = json!({"State": desired, "ContainerStatus": {"ContainerID": "c"}});
    let task = json!({"ID": node, "ServiceID": "db", "NodeID": node, "DesiredState": desired, "Status": status, "Spec": template(&["v"])});
    serde_json::from_value(task).unwrap()
}

#[test]
fn services_that_share_volumes_are_one_group() {
    let services = [
        service("a", 1, &["x"]),
        service("b", 1, &["y"]),
        service("both", 0, &["x", "y"]),
        service("replicas", 2, &["z"]),
        service("others", 1, &["nfs", "slot-{{.Task.Slot}}"]),
    ];
    let groups = group_volumes(&services, &["nfs".to_owned()].into());
    let found: Vec<_> =
        groups.iter().map(|group| (group.format_volumes(), group.services.len())).collect();
    assert_eq!(found, [("x, y".to_owned(), 3), ("z".to_owned(), 1)]);
    assert!(uses_volume(&services[4].spec, "slot-2") && !uses_volume(&services[4].spec, "x"));
}

#[test]
fn a_one_off_command_is_in_no_group() {
    let mut run = service("run", 1, &["v"]);
    run.spec.labels.insert(crate::job_labels::RUN_LABEL.into(), "db".into());
    let groups = group_volumes(&[service("db", 1, &["v"]), run], &BTreeSet::new());
    assert_eq!(Vec::from_iter(groups[0].services.iter().map(|one| &one.spec.name)), ["db"]);
}

#[test]
fn a_label_counts_before_tasks_and_tasks_before_copies() {
    let group = group_volumes(&[service("db", 1, &["v"])], &BTreeSet::new()).remove(0);
    let copies = BTreeMap::from([("v".to_owned(), [Id::new("a"), Id::new("b")].into())]);
    let locate = |pins: [_; 2], tasks: &[Task]| {
        let nodes = [node("a", pins[0]), node("b", pins[1])];
        group.locate(&nodes, tasks, &copies).iter().map(|node| node.called()).collect::<String>()
    };
    assert_eq!(locate([None, None], &[]), "ab");
    assert_eq!(locate([None, None], &[task("b", "shutdown")]), "b");
    assert_eq!(locate([None, None], &[task("a", "running"), task("b", "shutdown")]), "a");
    assert_eq!(locate([None, Some(MOVING)], &[task("a", "running")]), "b");
    assert_eq!(locate([Some(HERE), Some(MOVING)], &[]), "a");
}

#[test]
fn a_new_node_satisfies_the_own_constraints_but_need_not_have_the_pin() {
    let mut db = service("db", 1, &["v"]);
    db.spec.task_template.placement.constraints =
        vec!["node.hostname!=a".into(), format_constraint("v")];
    let group = group_volumes(&[db], &BTreeSet::new()).remove(0);
    let nodes = [node("a", None), node("b", Some(HERE)), node("c", None)];
    assert_eq!(group.choose_node(&nodes, &[]).unwrap().hostname, "c");
    assert!(group.choose_node(&nodes[..1], &[]).is_none());
}

#[test]
fn a_new_volume_stays_where_its_task_is_starting() {
    let group = group_volumes(&[service("db", 1, &["v"])], &BTreeSet::new()).remove(0);
    let nodes = [node("a", None), node("b", None)];
    assert_eq!(group.choose_node(&nodes, &[task("b", "running")]).unwrap().hostname, "b");
    assert_eq!(group.choose_node(&nodes, &[task("b", "shutdown")]).unwrap().hostname, "a");
}

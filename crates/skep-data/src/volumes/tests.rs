use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_access::connect::nodes::SilentNode;
use skep_service::{
    api::{Container, Service, Task},
    pins::{HERE, add_constraint, format_pin},
    storage::{SCRATCH_LABEL, UNPINNED_LABEL},
};
use skep_swarm::Node;

use super::{contents::collect_data, moving::check_target, *};

const OLD: &str = "2026-01-01T00:00:00Z";
const NEW: &str = "2026-02-01T00:00:00+01:00";

fn volume(name: &str, created: &str) -> (String, Value) {
    (name.into(), json!({"Name": name, "Driver": "local", "CreatedAt": created}))
}

fn container(service: &str, state: &str, mounts: &[Value]) -> Container {
    let labels = json!({"com.docker.swarm.task.id": "t", "com.docker.swarm.service.name": service});
    serde_json::from_value(json!({"State": state, "Labels": labels, "Mounts": mounts})).unwrap()
}

fn mount(name: &str) -> Value {
    json!({"Type": "volume", "Name": name, "Destination": "/data", "RW": true})
}

fn bind(source: &str, is_written: bool) -> Value {
    json!({"Type": "bind", "Source": source, "Destination": "/mnt", "RW": is_written})
}

fn node(name: &str, pins: &[&str]) -> Node {
    let labels: BTreeMap<_, _> = pins.iter().map(|pin| (format_pin(pin), HERE)).collect();
    let spec = json!({"Role": "worker", "Availability": "active", "Labels": labels});
    let node = json!({"ID": name, "Spec": spec, "Description": {"Hostname": name}, "Status": {"State": "ready"}});
    serde_json::from_value(node).unwrap()
}

/// A service with the volume `db`. Without replicas it is global.
fn service(name: &str, replicas: Option<u64>, change: impl Fn(&mut Value)) -> Service {
    let mode =
        replicas.map_or(json!({"Global": {}}), |count| json!({"Replicated": {"Replicas": count}}));
    let template =
        json!({"ContainerSpec": {"Image": "a", "Mounts": [{"Type": "volume", "Source": "db"}]}});
    let mut spec = json!({"Name": name, "Mode": mode, "TaskTemplate": template});
    change(&mut spec);
    serde_json::from_value(json!({"ID": name, "Spec": spec})).unwrap()
}

fn task(service: &Service, node: &str, state: &str) -> Task {
    let status = json!({"State": state, "ContainerStatus": {"ContainerID": "c"}});
    let task =
        json!({"ServiceID": service.id, "NodeID": node, "DesiredState": state, "Status": status});
    Task { spec: service.spec.task_template.clone(), ..serde_json::from_value(task).unwrap() }
}

type Contents<'a> = (&'a [(String, Value)], &'a [Container]);

/// Returns the inventory of the nodes `a` and `b`. Without contents, `b` is silent.
fn take(
    a: Contents<'_>,
    b: Option<Contents<'_>>,
    services: &[Service],
    tasks: &[Task],
) -> Inventory {
    let read = |name: &str, (volumes, containers): Contents<'_>| {
        (NodeId::new(name), collect_data(name, volumes.iter().cloned().collect(), containers, &[]))
    };
    let silent =
        SilentNode { id: NodeId::new("b"), name: "b".into(), silence: Silence::Unreachable };
    Inventory::new(
        [read("a", a)].into_iter().chain(b.map(|b| read("b", b))).collect(),
        Vec::from_iter(b.is_none().then_some(silent)),
        vec![node("a", &[]), node("b", &[])],
        services.to_vec(),
        tasks.to_vec(),
    )
}

fn list_gaps(inventory: &Inventory, service: &Service) -> Vec<(String, bool)> {
    let gaps = inventory.list_gaps(service, std::slice::from_ref(service));
    gaps.into_iter().map(|gap| (gap.effect, gap.is_loss)).collect()
}

#[test]
fn data_is_whatever_a_task_has_mounted() {
    let anonymous = "0123456789abcdef".repeat(4);
    let with_device = |name: &str, device: &str| {
        (name.to_owned(), json!({"Driver": "local", "Options": {"device": device}}))
    };
    let volumes = [
        volume("db", OLD),
        volume(&anonymous, OLD),
        with_device("bound", "/srv/bound"),
        with_device("disk", "/dev/sdb1"),
        with_device("host", "/home/me/app/data"),
        with_device("memory", "tmpfs"),
        with_device("nfs", ":/export"),
        with_device("smb", "//server/share"),
        ("plugin".into(), json!({"Driver": "rclone"})),
    ];
    let mounts = [
        mount(&anonymous),
        bind("/srv/uploads", true),
        bind("/etc/app", false),
        bind("/var/run/docker.sock", true),
        bind("/home/me/app/src", true),
    ];
    let containers = [
        container("app", "created", &mounts),
        container("old", "exited", &[mount("db"), bind("/old", true)]),
    ];
    let found = collect_data("a", volumes.into(), &containers, &["/home/me/app".into()]);
    let stored = found.iter().filter(|data| data.is_stored());
    assert_eq!(
        Vec::from_iter(stored.map(|data| format!(
            "{:?} {data} [{}]",
            data.kind,
            data.format_services()
        ))),
        [
            "Directory directory /srv/uploads [app]",
            "Anonymous anonymous volume 0123456789ab at /data [app]",
            "Device volume bound []",
            "Named volume db []",
            "Device volume disk []",
        ]
    );
}

#[test]
fn a_silent_node_may_have_the_data_unless_a_task_or_a_pin_shows_where_it_is() {
    let services = [service("app", Some(1), |_| {})];
    let locate = |tasks: &[Task], nodes: &[Node]| {
        let inventory = take((&[volume("db", OLD)], &[]), None, &services, tasks);
        let found = inventory.locate(&inventory.group_volumes(&services)[0], nodes);
        found.map_or_else(ToString::to_string, |nodes| nodes[0].called().into())
    };
    let nodes = [node("a", &[]), node("b", &[])];
    assert_eq!(locate(&[], &nodes), "node b does not respond");
    assert_eq!(locate(&[task(&services[0], "a", "running")], &nodes), "a");
    assert_eq!(locate(&[], &[node("a", &[]), node("b", &["db"])]), "b");
}

#[test]
fn new_tasks_lack_the_data_that_other_nodes_have() {
    let app = service("app", Some(1), |_| {});
    let running = [container("app", "running", &[mount("db")])];
    let inventory = take(
        (&[volume("db", OLD)], &running),
        Some((&[], &[])),
        std::slice::from_ref(&app),
        &[task(&app, "a", "running")],
    );
    let decline = |spec: &mut Value| spec["Labels"][UNPINNED_LABEL] = "true".into();
    for (lacking, is_loss) in [
        (service("app", Some(2), |_| {}), true),
        (service("app", Some(1), decline), false),
        (service("app", None, |_| {}), false),
    ] {
        let effect = "app may start tasks on other nodes than a, without the data of volume db";
        let lacking = Service { id: app.id.clone(), ..lacking };
        assert_eq!(list_gaps(&inventory, &lacking), [(effect.into(), is_loss)]);
    }
    let constrain = |spec: &mut Value| {
        spec["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==a"]});
    };
    for safe in [
        service("web", Some(2), constrain),
        service("web", Some(2), |spec| add_constraint(spec, "db")),
        service("web", Some(0), |_| {}),
    ] {
        assert_eq!(list_gaps(&inventory, &safe), []);
    }
}

#[test]
fn a_second_task_lacks_the_data_even_if_every_node_has_a_copy() {
    let before = service("app", Some(1), |_| {});
    let copy = [volume("db", OLD)];
    let tasks = [task(&before, "a", "running")];
    let inventory = take((&copy, &[]), Some((&copy, &[])), &[before], &tasks);
    let gaps = list_gaps(&inventory, &service("app", Some(2), |_| {}));
    assert!(matches!(gaps[..], [(_, true)]), "{gaps:?}");
}

#[test]
fn replicas_on_two_copies_have_diverged() {
    let running = [container("app", "running", &[mount("db")])];
    let copy: Contents<'_> = (&[volume("db", OLD)], &running);
    let count = |app: Service| {
        let tasks = [task(&app, "a", "running"), task(&app, "b", "running")];
        let inventory = take(copy, Some(copy), &[app], &tasks);
        (inventory.list_diverged().len(), inventory.list_stray_copies().len())
    };
    assert_eq!(count(service("app", Some(2), |_| {})), (1, 0));
    assert_eq!(count(service("app", None, |_| {})), (0, 0));
    let scratch = |spec: &mut Value| {
        spec["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["Target"] = "/data".into();
        spec["Labels"][SCRATCH_LABEL] = "/data".into();
    };
    assert_eq!(count(service("app", Some(2), scratch)), (0, 0));
}

#[test]
fn the_oldest_anonymous_volume_of_a_single_task_is_adopted() {
    let [first, second] = ["e", "f"].map(|digit| digit.repeat(64));
    let adopt = |replicas| {
        let app = service("app", Some(replicas), |spec| {
            spec["TaskTemplate"]["ContainerSpec"] = json!({});
        });
        let [on_a, on_b] =
            [&second, &first].map(|name| [container("app", "running", &[mount(name)])]);
        let inventory =
            take((&[volume(&second, NEW)], &on_a), Some((&[volume(&first, OLD)], &on_b)), &[], &[]);
        inventory.plan_adoption(&app)
    };
    let adoption = adopt(1).unwrap();
    assert_eq!(adoption.volumes, [("/data".into(), first.clone())].into());
    assert_eq!(adoption.describe().0, "+ keep the files of app at /data as volume app.data on b");
    assert!(adopt(2).is_none());
}

#[test]
fn a_copy_is_stray_if_it_is_older_or_was_used_and_is_not_empty() {
    let app = service("app", Some(1), |_| {});
    let is_stray = |left: (String, Value), earlier: &str, containers: &[Container]| {
        let tasks = [task(&app, "a", "running"), task(&app, earlier, "shutdown")];
        let running = [container("app", "running", &[mount("db")])];
        let used = [volume("db", "2026-01-15T00:00:00Z")];
        let inventory = take(
            (&used, &running),
            Some((&[left], containers)),
            std::slice::from_ref(&app),
            &tasks,
        );
        inventory.list_stray_copies().iter().any(|stray| stray.left.node == "b")
    };
    let mut empty = volume("db", OLD);
    empty.1["UsageData"] = json!({"Size": 0});
    assert!(is_stray(volume("db", OLD), "a", &[]));
    assert!(is_stray(volume("db", NEW), "b", &[]));
    assert!(!is_stray(volume("db", NEW), "a", &[]));
    assert!(!is_stray(empty, "b", &[]));
    assert!(!is_stray(volume("db", OLD), "a", &[container("agent", "running", &[mount("db")])]));
}

#[test]
fn a_target_must_be_able_to_run_the_services_that_have_tasks() {
    let check = |replicas, node: &Node| {
        let app = service("app", Some(replicas), |spec| {
            spec["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname!=b"]});
            add_constraint(spec, "db");
        });
        let group = skep_service::pins::group_volumes(&[app], &BTreeSet::new()).remove(0);
        check_target(&group, node, &[]).map_err(|error| error.to_string())
    };
    let mut drained = node("a", &[]);
    drained.availability = skep_swarm::Availability::Drain;
    assert_eq!(check(1, &node("a", &[])), Ok(()));
    assert_eq!(check(0, &node("b", &[])), Ok(()));
    assert!(check(1, &node("b", &[])).unwrap_err().contains("constraint not satisfied"));
    assert!(check(1, &drained).unwrap_err().contains("cannot run on a: it is drained"));
}

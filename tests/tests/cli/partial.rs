//! Commands for several items that fail at a later one: exit code 5, after printing the completed ones.

use serde_json::{Value, json};
use skep_tests::{Lab, replay::Replay, stores::store_with_a_cluster};

use crate::{
    images::socket,
    swarms::{engine_at, info},
};

/// A response with an error.
fn refused() -> Value {
    json!({"message": "the disk is full"})
}

#[test]
fn services_of_a_swarm() {
    let lab = Lab::without_machines();
    let service = |name: &str| json!({"ID": name, "Spec": {"Name": name}});
    let answers = [
        ("GET /services", 200, json!([service("one"), service("two")])),
        ("DELETE /services/one", 200, json!(null)),
        ("DELETE /services/two", 500, refused()),
    ];
    let manager = engine_at(&lab.runtime().join("engine.sock"), &answers);
    let run = lab.bare(["down", "--services-only", "-y", "--engine", &manager.url()]);
    assert_eq!(run.exits(5).says("the disk is full").stdout, "one\n");
}

#[test]
fn snapshots_of_a_cluster() {
    let lab = store_with_a_cluster();
    let snapshot = lab.store().join("snapshots/lab/good");
    fs_err::create_dir_all(&snapshot).unwrap();
    let record = r#"{"schema": 1, "made": 1, "machines": ["manager1"], "running": []}"#;
    fs_err::write(snapshot.join("snapshot.json"), record).unwrap();
    assert_eq!(lab.bare(["snapshot", "rm", "good", "good"]).exits(5).stdout, "good\n");
    lab.bare(["snapshot", "rm", "good"]).exits(3).prints_nothing();
}

#[test]
fn images_of_machines() {
    let lab = store_with_a_cluster();
    let answers = [("DELETE /images/one", 200, json!([])), ("DELETE /images/two", 409, refused())];
    let _engine = engine_at(&socket(&lab, "manager1"), &answers);
    let remove = |images: &str| {
        let words = ["image", "rm", "--machine", "manager1"].into_iter().chain(images.split(' '));
        lab.bare(words)
    };
    assert_eq!(remove("one two").exits(5).says("the disk is full").stdout, "one\n");
    assert_eq!(remove("one three").exits(5).says("no machine has three").stdout, "one\n");
    remove("two one").exits(1).prints_nothing();
}

#[test]
fn machines_that_leave_a_swarm() {
    let lab = store_with_a_cluster();
    // No machine runs, according to the driver, so that no node list is needed.
    let host =
        engine_at(&lab.runtime().join("host.sock"), &[("GET /containers/json", 200, json!([]))]);
    let member = |machine: &str, status, answer| -> Replay {
        let answers =
            [("GET /info", 200, info("active", false)), ("POST /swarm/leave", status, answer)];
        engine_at(&socket(&lab, machine), &answers)
    };
    let _engines = [member("manager1", 200, json!(null)), member("worker1", 500, refused())];
    let run = lab.bare(["swarm", "leave", "manager1", "worker1"]).env("DOCKER_HOST", host.url());
    assert_eq!(run.exits(5).says("the disk is full").stdout, "manager1 left the swarm.\n");
}

//! Images in engines with different stores, which give the same image different IDs.

use std::path::Path;

use serde_json::{Value, json};
use skep_access::{Cluster, ClusterRecord, Home, MachineRecord, Settings};
use skep_context::Context;
use skep_engine::fake::FakeEngine;
use skep_machine::DriverKind;
use skep_model::Events;
use skep_store::StoreError;

use super::*;

impl Node {
    pub(super) fn of(engine: &Engine, store: ImageStore, images: Vec<ImageSummary>) -> Self {
        let architecture = "x86_64".into();
        Self { engine: engine.clone(), images, architecture, store, ids: HashMap::new() }
    }
}

/// Returns a cluster whose machines have these names.
fn cluster(store: &Path, names: &[&str]) -> Cluster {
    let mut record = ClusterRecord::new("demo".parse().unwrap(), DriverKind::Container);
    record.subnet = Some("192.168.99.0/24".parse().unwrap());
    for (place, name) in names.iter().enumerate() {
        record.machines.push(MachineRecord::new(name.parse().unwrap(), None, place, record.driver));
    }
    Cluster::new(&Home::open(Settings::of_test(store)).unwrap(), record)
}

fn image(id: &str, command: &str) -> Value {
    json!({"Id": id, "RepoTags": ["nginx:1"], "Architecture": "amd64", "Os": "linux",
        "RootFS": {"Layers": ["sha256:layer"]}, "Config": {"Cmd": [command]}})
}

/// Returns whether an engine with the image `machine` recognizes the host's, and its missing names.
async fn seen(host: &Value, machine: &Value) -> (bool, Vec<String>) {
    let cancel = CancellationToken::new();
    let script = [("GET /images/nginx:1/json", vec![(200, host.clone())])];
    let host = FakeEngine::start(script).await;
    let found = find_host_image(&host.engine, "nginx:1", &cancel).await.unwrap();
    let source = ImageSource::Host(Box::new(found));
    let path = format!("GET /images/{}/json", machine["Id"].as_str().unwrap());
    let fake = FakeEngine::start([(path, vec![(200, machine.clone())])]).await;
    let images = vec![serde_json::from_value(machine.clone()).unwrap()];
    let mut node = Node::of(&fake.engine, ImageStore::Classic, images);
    node.recognize(std::slice::from_ref(&source), &cancel).await.unwrap();
    let wanted = source.wanted().remove(0);
    let unnamed = node.unnamed(&wanted).into_iter().map(str::to_owned).collect();
    (node.has(&wanted), unnamed)
}

#[tokio::test]
async fn an_image_is_there_though_its_identifier_is_another() {
    let host = image("sha256:manifest", "nginx");
    assert_eq!(seen(&host, &image("sha256:config", "nginx")).await, (true, vec![]));
    assert_eq!(seen(&host, &host).await, (true, vec![]));
    // The same layers with another configuration.
    let (there, _) = seen(&host, &image("sha256:config", "sh")).await;
    assert!(!there);
}

#[tokio::test]
async fn a_machine_that_is_being_stopped_gets_no_image() {
    let directory = tempfile::tempdir().unwrap();
    let cancel = CancellationToken::new();
    let cluster = cluster(directory.path(), &["m1"]);
    let own = &cluster.record().machines[0];

    let nginx = image("sha256:a", "nginx");
    let fake = FakeEngine::with_empty_lists([
        ("GET /images/nginx:1/json", vec![(200, nginx.clone())]),
        ("GET /images/json", vec![(200, json!([nginx])), (200, json!([nginx]))]),
        ("GET /info", vec![(200, json!({"Architecture": "x86_64"})); 2]),
    ])
    .await;
    let socket = cluster.access(own).unwrap().engine;
    std::os::unix::fs::symlink(fake.engine.socket(), socket).unwrap();
    let found = find_host_image(&fake.engine, "nginx:1", &cancel).await.unwrap();
    let sources = [ImageSource::Host(Box::new(found))];
    let events = Events::none();
    let scope = Scope { cluster: &cluster, machines: &[], context: Context::new(&events, &cancel) };

    let stopping = locks::lock_machine(cluster.home(), &cluster.record().name, &own.name).unwrap();
    let busy = load(scope, &sources).await.unwrap().remove(0).result.unwrap_err();
    assert!(matches!(busy, ClusterError::Store(StoreError::Locked { .. })), "{busy}");
    drop(stopping);
    // Other commands that load images do not interfere.
    let _loading = locks::keep_machine(cluster.home(), &cluster.record().name, &own.name).unwrap();
    let there = load(scope, &sources).await.unwrap().remove(0).result.unwrap();
    assert_eq!(there[0].outcome, ImageOutcome::Present);
}

#[tokio::test]
async fn images_are_only_copied_to_nodes_that_can_run_them() {
    let directory = tempfile::tempdir().unwrap();
    let cancel = CancellationToken::new();
    let cluster = cluster(directory.path(), &["m1", "w1"]);
    let nginx = image("sha256:a", "nginx");
    let swarm = json!({"LocalNodeState": "active", "NodeID": "m1", "ControlAvailable": true});
    let service = json!({"ID": "s", "Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}}}});
    let manager = FakeEngine::start([
        ("GET /info", vec![(200, json!({"Architecture": "x86_64", "Swarm": swarm}))]),
        ("GET /services", vec![(200, json!([service]))]),
        ("GET /images/json", vec![(200, json!([nginx]))]),
        ("GET /images/nginx:1/json", vec![(200, nginx.clone())]),
    ])
    .await;
    let worker = FakeEngine::start([
        ("GET /info", vec![(200, json!({"Architecture": "aarch64"}))]),
        ("GET /images/json", vec![(200, json!([]))]),
    ])
    .await;
    for (machine, fake) in cluster.record().machines.iter().zip([&manager, &worker]) {
        let socket = cluster.access(machine).unwrap().engine;
        std::os::unix::fs::symlink(fake.engine.socket(), socket).unwrap();
    }
    copy_for_services(&cluster, &["w1".parse().unwrap()], Context::new(&Events::none(), &cancel))
        .await
        .unwrap();
    assert!(worker.requests().iter().all(|request| request.starts_with("GET ")));
}

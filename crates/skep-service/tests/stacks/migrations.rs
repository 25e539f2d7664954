//! What happens between the end of a migration and the deployment of its dependents.

use std::sync::mpsc;

use serde_json::{Value, json};
use skep_context::Context;
use skep_model::Events;
use skep_service::stack::{LoadOptions, ResolveImage, Step};
use tokio_util::sync::CancellationToken;

use super::{fake::Fake, load_workflow};

const FILE: &str = "services:
  migrate: {image: a}
  web: {image: a, depends_on: {migrate: {condition: service_completed_successfully}}}";

fn build_task(node: &str, network: &str, state: &str) -> Value {
    json!({"ID": "t", "Slot": 1, "NodeID": node, "Status": {"State": state},
        "Spec": {"Networks": [{"Target": network}]}})
}

/// Returns whether `web` waits for gossip after the migration has ended on the node `a`, in the network `own`.
async fn waits_for_gossip(nodes: &[&str], other_tasks: (u16, Value)) -> bool {
    let nodes = nodes.iter().map(|id| json!({"ID": id, "Status": {"State": "ready"}}));
    let migration = json!({"ID": "migrate", "Spec": {"Mode": {"Replicated": {"Replicas": 1}}}});
    let fake = Fake::start(&[
        ("POST /networks/create", &[(201, json!({"Id": "own"}))]),
        ("POST /services/create", &[(201, json!({"ID": "migrate"})), (201, json!({"ID": "web"}))]),
        ("GET /nodes", &[(200, nodes.collect())]),
        ("GET /services/migrate", &[(200, migration)]),
        ("GET /tasks migrate", &[(200, json!([build_task("a", "own", "complete")]))]),
        ("GET /tasks", &[other_tasks]),
    ])
    .await;
    let (project, workflow) = load_workflow(&[("a.yaml", FILE)], LoadOptions::default()).unwrap();
    let cancel = CancellationToken::new();
    let plan = fake.stacks.plan(&project, ResolveImage::Never, &cancel).await.unwrap();
    let (sender, log) = mpsc::channel();
    let event_sender = sender.clone();
    let events = Events::new(move |event| event_sender.send(format!("{event:?}")).unwrap());
    let tell = |step: &Step| sender.send(step.name.clone()).unwrap();
    let context = Context::new(&events, &cancel);
    fake.stacks.apply_in_order(&plan, &workflow, tell, context).await.unwrap();
    let log: Vec<_> = log.try_iter().collect();
    assert_eq!(log.last().unwrap(), "s_web");
    log.iter().any(|line| line.contains("waiting for the overlay network"))
}

#[tokio::test]
async fn dependents_wait_if_the_node_may_have_left_the_network() {
    let others = json!([
        build_task("b", "own", "running"),
        build_task("a", "other", "running"),
        build_task("a", "own", "failed")
    ]);
    assert!(waits_for_gossip(&["a", "b"], (200, others)).await);
    let unknown = json!({"message": "rpc error: the swarm does not have a leader"});
    assert!(waits_for_gossip(&["a", "b"], (500, unknown)).await);
}

#[tokio::test]
async fn dependents_do_not_wait_if_the_node_stays_or_is_alone() {
    assert!(
        !waits_for_gossip(&["a", "b"], (200, json!([build_task("a", "own", "running")]))).await
    );
    assert!(!waits_for_gossip(&["a"], (200, json!([]))).await);
}

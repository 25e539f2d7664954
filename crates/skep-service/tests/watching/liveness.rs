//! Nodes that do not respond, although their manager lists them as ready.

use serde_json::{Value, json};
use skep_context::Context;
use skep_model::Events;
use skep_service::{api::Id, converge::Convergence};
use tokio_util::sync::CancellationToken;

use super::{Answer, Fake, LONG, converge, frame, nodes, ok, service, task};

#[tokio::test]
async fn a_task_on_a_node_that_was_just_cut_off_does_not_count() {
    let nodes = |state: &str| {
        let mut nodes = nodes();
        nodes[0]["Status"]["State"] = json!(state);
        ok(nodes)
    };
    let there = task(1, "t1", "worker1", "running", "running", &json!({}));
    let moved = task(1, "t2", "worker2", "running", "running", &json!({}));
    let lost =
        frame(3, "", "", 9, "some logs could not be retrieved: node id-worker1 is not available");
    let script = vec![
        ("/services/s1", vec![service(1, &Value::Null)]),
        // Its manager takes it for ready until it has missed some heartbeats.
        ("/nodes", vec![nodes("ready"), nodes("down")]),
        ("/tasks", vec![ok(json!([]))]),
        ("/tasks up-to-date", vec![ok(json!([there, moved]))]),
        ("/tasks/t1/logs", vec![Answer::Bytes(lost), Answer::Silence]),
    ];
    let (outcome, events) = converge(script, LONG).await;
    assert_eq!(outcome, Convergence::Converged);
    let waited =
        events.iter().any(|event| format!("{event:?}").contains("worker1 does not answer"));
    assert!(waited, "{events:#?}");
}

#[tokio::test]
async fn a_node_without_a_connection_is_asked_less_often_than_its_manager() {
    let running = task(1, "t1", "worker1", "running", "running", &json!({}));
    let lost = frame(3, "", "", 9, "node id-worker1 is not available");
    let fake = Fake::start(vec![
        ("/services/s1", vec![service(1, &Value::Null)]),
        ("/nodes", vec![ok(nodes())]),
        ("/tasks", vec![ok(json!([running]))]),
        // The node would be late after 2 s.
        ("/swarm", vec![ok(json!({"Spec": {"Dispatcher": {"HeartbeatPeriod": 500_000_000}}}))]),
        ("/tasks/t1/logs", vec![Answer::Bytes(lost)]),
    ])
    .await;
    let events = Events::none();
    let cancel = CancellationToken::new();
    let context = Context::new(&events, &cancel).within(LONG);
    let outcome = fake.services.converge(&Id::new("s1"), context).await.unwrap();
    assert_eq!(outcome, Convergence::Converged);
    let logs = fake.asked().iter().filter(|request| request.contains("/logs")).count();
    assert!((1..=3).contains(&logs), "{logs} requests for the log");
}

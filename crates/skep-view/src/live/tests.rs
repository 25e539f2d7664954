use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use serde_json::json;
use skep_engine::fake::{Answer, FakeEngine};

use super::*;

async fn engine(node: &str, more: Option<(&str, Vec<Answer>)>) -> FakeEngine {
    let nodes =
        json!([{"ID": node, "Description": {"Hostname": node}, "Status": {"State": "ready"}}]);
    let script = [("GET /nodes", vec![Answer::Json(200, nodes)])].into_iter().chain(more);
    FakeEngine::with_empty_lists(script).await
}

#[tokio::test]
async fn a_lost_manager_is_replaced_with_an_event() {
    let fails = Answer::Json(503, json!({"message": "the swarm does not have a leader"}));
    let first =
        engine("one", Some(("GET /tasks", vec![Answer::Json(200, json!([])), fails]))).await;
    let second = engine("two", None).await;
    let asked = AtomicUsize::new(0);
    let find = async || match asked.fetch_add(1, Relaxed) {
        0 => Ok(Manager { engine: first.engine.clone(), name: "manager1".into() }),
        1 => Err("no manager is reachable".to_owned()),
        _ => Ok(Manager { engine: second.engine.clone(), name: "manager2".into() }),
    };
    let (live, cancel) = (Live::default(), CancellationToken::new());
    let mut changes = live.subscribe();
    let seen = async {
        let there = |seen: &Arc<Seen>| seen.picture.nodes.iter().any(|node| node.name == "two");
        let last = changes.wait_for(there).await.unwrap().clone();
        cancel.cancel();
        last
    };
    let keep = Box::pin(live.keep(find, || Timestamp::UNIX_EPOCH, &cancel));
    let ((), last) = tokio::time::timeout(RESPONSE_TIMEOUT * 2, async { tokio::join!(keep, seen) })
        .await
        .unwrap();
    let news: Vec<&str> = last.news.iter().map(|news| news.text.as_str()).collect();
    assert_eq!(
        news[..3],
        [
            "manager1 reports: the swarm does not have a leader; trying other managers",
            "no manager is reachable",
            "connected to manager2"
        ]
    );
    assert_eq!(
        (last.trouble.as_str(), last.manager.as_ref().unwrap().name.as_str()),
        ("", "manager2")
    );
}

#[tokio::test]
async fn managers_that_fail_in_turn_are_reported_once() {
    let fake = engine("one", None).await;
    let (live, at) = (Live::default(), Timestamp::UNIX_EPOCH);
    for _ in 0..3 {
        for name in ["manager1", "manager2"] {
            live.connected(&Manager { engine: fake.engine.clone(), name: name.into() }, at);
            live.disconnected(format!("{name} does not respond"), at);
        }
    }
    let seen = live.now();
    let news: Vec<&str> = seen.news.iter().map(|news| news.text.as_str()).collect();
    let expected = [
        "manager1 does not respond",
        "connected to manager2",
        "manager2 does not respond",
        "connected to manager1",
    ];
    assert_eq!(news, expected);
}

#[test]
fn nodes_keep_their_state_until_a_new_leader_has_heard_from_them() {
    let node = |state| crate::sample::node("worker1", "", "active", state);
    let mut now = [node("unknown")];
    keep_known_states(&mut now, &[]);
    assert_eq!(now[0].state, NodeState::Unknown);
    keep_known_states(&mut now, &[node("down")]);
    assert_eq!(now[0].state, NodeState::Down);
}

#[test]
fn settled_and_stuck_swarms_are_polled_rarely() {
    assert_eq!(poll_delay(Duration::ZERO, true), BUSY_INTERVAL);
    assert_eq!(poll_delay(SETTLE_PERIOD, true), IDLE_INTERVAL);
    assert_eq!(poll_delay(SETTLE_PERIOD, false), BUSY_INTERVAL);
    assert_eq!(poll_delay(STUCK_THRESHOLD, false), IDLE_INTERVAL);
}

use serde_json::{Value, json};

use super::*;

/// What is wrong with a service of one task at 00:01:00; each task is `state`, and the second at which it came to that.
fn trouble(update: &str, tasks: &[(&str, u8)]) -> String {
    let service = json!({"ID": "s", "Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 1}}},
        "UpdateStatus": {"State": update, "Message": "a task failed"}});
    let task = |(state, second): &(&str, u8)| -> Task {
        let desired = if *state == "failed" { "shutdown" } else { "running" };
        let status = json!({"State": state, "Timestamp": format!("2026-01-01T00:00:{second:02}Z")});
        let task: Value = json!({"ID": format!("{state}{second}"), "ServiceID": "s", "Slot": 1,
            "NodeID": "n", "DesiredState": desired, "Status": status});
        serde_json::from_value(task).unwrap()
    };
    let node = json!({"ID": "n", "Status": {"State": "ready"}});
    let nodes = [serde_json::from_value(node).unwrap()];
    let tasks: Vec<Task> = tasks.iter().map(task).collect();
    let service = serde_json::from_value(service).unwrap();
    let now = "2026-01-01T00:01:00Z".parse().unwrap();
    Trouble::of(&service, &tasks, &nodes, now)
        .map(|trouble| trouble.to_string())
        .unwrap_or_default()
}

#[test]
fn a_service_is_healthy_when_its_tasks_run_and_no_update_waits_for_anybody() {
    assert_eq!(trouble("", &[("running", 58)]), "");
    assert_eq!(trouble("completed", &[("running", 58)]), "");
    assert_eq!(trouble("", &[("starting", 58)]), "0 out of 1 tasks");
    assert_eq!(trouble("updating", &[("running", 58)]), "its update is in progress");
    assert_eq!(trouble("paused", &[("failed", 0), ("running", 1)]), "");
    assert_eq!(trouble("paused", &[("failed", 1)]), "its update is paused: a task failed");
    assert_eq!(trouble("rollback_paused", &[]), "its rollback is paused: a task failed");
}

#[test]
fn between_two_failures_a_service_is_not_healthy() {
    let restarted = "a task has failed and was just restarted";
    assert_eq!(trouble("", &[("failed", 52), ("running", 57)]), restarted);
    assert_eq!(trouble("", &[("failed", 40), ("running", 45)]), "");
}

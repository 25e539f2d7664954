//! Checks the containers that a backup has paused.
//!
//! An engine lists a paused container as unhealthy until its next check passes. It sends no event for that, so Swarm
//! neither replaces the task because of the pause, nor if the check never passes again (moby, `daemon/health.go`).

use std::{ops::ControlFlow, time::Duration};

use futures_util::future::join_all;
use serde_json::Value;
use skep_access::connect::nodes::NodeEngine;
use skep_context::{Context, Polled, deadline_after, poll_for, scaled};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A backup does not wait for a check that runs less often.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);

const HEALTH_TIMEOUT: Duration = Duration::from_secs(100);

/// The engine's default for the number of failed checks that make a container unhealthy.
const DEFAULT_RETRIES: u64 = 3;

/// Waits until containers are healthy, and warns of the others. The backup is correct either way.
pub(super) async fn check_resumed(containers: &[(NodeEngine, String)], context: Context<'_>) {
    let Context { events, cancel, .. } = context;
    if containers.is_empty() {
        return;
    }
    let step = events.step("", "checking the resumed containers");
    let deadline = deadline_after(scaled(HEALTH_TIMEOUT));
    let each = containers.iter().map(|(node, id)| async move {
        let path = &format!("/containers/{id}/json");
        let polled = poll_for("a resumed container", cancel, POLL_INTERVAL, deadline, || async {
            match node.engine.get_json(path, &[], cancel).await {
                Ok(container) => judge_health(&container),
                Err(error) => {
                    Err(format!("cannot check container {id:.12} after its pause: {error}"))
                }
            }
        });
        if let Err(problem) | Ok(Polled::Late(problem)) = polled.await {
            events.warn(&node.name, problem);
        }
    });
    join_all(Vec::from_iter(each)).await;
    step.done();
}

/// Returns an error for a problem that waiting does not solve.
fn judge_health(container: &Value) -> Result<ControlFlow<(), String>, String> {
    let name = container["Name"].as_str().unwrap_or_default().trim_start_matches('/');
    let state = &container["State"];
    let check = &container["Config"]["Healthcheck"];
    let interval = Duration::from_nanos(check["Interval"].as_u64().unwrap_or_default());
    let retries = check["Retries"].as_u64().filter(|count| *count > 0).unwrap_or(DEFAULT_RETRIES);
    let unhealthy =
        format!("{name} is not healthy after its pause; restart it if it does not recover");
    match state["Status"].as_str().unwrap_or_default() {
        "running" if state["Health"]["Status"] != "unhealthy" || interval > MAX_CHECK_INTERVAL => {
            Ok(ControlFlow::Break(()))
        }
        "running" if state["Health"]["FailingStreak"].as_u64() >= Some(retries) => Err(unhealthy),
        "running" => Ok(ControlFlow::Continue(unhealthy)),
        "paused" => Ok(ControlFlow::Continue(format!("{name} was paused again"))),
        "exited" if state["ExitCode"] == 0 => Ok(ControlFlow::Break(())),
        _ => Err(format!("{name} has stopped after its pause")),
    }
}

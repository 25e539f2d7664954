//! The requests that start a run. The scheduler and `skep service restart` both send them.

use serde_json::Value;
use skep_api::{Node, NodeState, Task};
use skep_engine::{Engine, EngineError};
use tokio_util::sync::CancellationToken;

/// Returns whether a task runs or waits for its start. A node that is down never reports the end of its tasks.
pub fn is_in_progress(task: &Task, nodes: &[Node]) -> bool {
    let is_down = |node: &Node| node.id == task.node_id && node.state == NodeState::Down;
    !task.status.state.is_over()
        && match task.node_id.as_str() {
            "" => !task.desired_state.is_over(),
            _ => !nodes.iter().any(is_down),
        }
}

/// How far a start is. A start begins with any update of the job, which removes the job's update status.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Progress {
    #[default]
    Updated,
    /// The request for a replica was sent, and may have arrived.
    Scaled,
    Started,
}

#[derive(Debug, PartialEq, Eq)]
enum Request {
    /// Makes the previous specification equal the current one.
    Repeat,
    /// With a replica, this starts the run. Without one, it deletes the tasks of earlier versions.
    RollBack,
    Scale,
}

/// Each request follows from the job's state, so a lost response does not start a second run.
fn choose_request(job: &Value, progress: Progress) -> Option<Request> {
    let has_replica = job["Spec"]["Mode"]["Replicated"]["Replicas"] != 0;
    match job["UpdateStatus"].as_object() {
        _ if has_replica && progress == Progress::Scaled => None,
        None if job["Spec"] == job["PreviousSpec"] => Some(Request::RollBack),
        None => Some(Request::Repeat),
        Some(_) if has_replica => None,
        Some(_) => Some(Request::Scale),
    }
}

/// Sends the next request of a start. `job` is the service as it was just read.
///
/// # Errors
/// As [`update_job`].
pub async fn advance_start(
    engine: &Engine,
    mut job: Value,
    progress: &mut Progress,
    cancel: &CancellationToken,
) -> Result<(), EngineError> {
    let mut query = None;
    match choose_request(&job, *progress) {
        None => {
            *progress = Progress::Started;
            return Ok(());
        }
        Some(Request::Repeat) => {}
        Some(Request::RollBack) => query = Some(("rollback", "previous")),
        Some(Request::Scale) => {
            *progress = Progress::Scaled;
            job["Spec"]["Mode"]["Replicated"]["Replicas"] = 1.into();
        }
    }
    update_job(engine, &job, query, cancel).await.map(drop)
}

/// Gives a service the `Spec` in `job`. Returns `false` if another client has changed the service since it was read.
///
/// # Errors
/// As [`Engine::post_json`].
pub async fn update_job(
    engine: &Engine,
    job: &Value,
    query: Option<(&str, &str)>,
    cancel: &CancellationToken,
) -> Result<bool, EngineError> {
    let path = format!("/services/{}/update", job["ID"].as_str().unwrap_or_default());
    let version = job["Version"]["Index"].to_string();
    let query = Vec::from_iter([("version", version.as_str())].into_iter().chain(query));
    match engine.post_json(&path, &query, &job["Spec"], cancel).await {
        Err(error) if error.api().is_some_and(|(_, text)| text.contains("out of sequence")) => {
            Ok(false)
        }
        sent => sent.map(|_| true),
    }
}

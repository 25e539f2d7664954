//! Saves another node through a temporary service. The node has no other way to the job, so its answer is in its log.

use std::{ops::ControlFlow, time::Duration};

use anyhow::{Context as _, Result, bail};
use futures_util::StreamExt as _;
use serde_json::{Value, json};
use skep_api::{Task, TaskState};
use skep_context::{deadline_after, pause};
use tokio::time::{Instant, timeout};

use super::{
    BACKUP_JOB,
    host::{Chunk, Host},
    node::{ORDER_VARIABLE, Order},
    records::Record,
};
use crate::{RUN_LABEL, TASK_PROGRAM, explain_task_error};

const NODE_SERVICE: &str = "skep-backup-node";

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A node may have to pull the image.
const START_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The limit for the silence of the managers, and for the log of a task that has ended.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn remove_service(host: &Host) -> Result<()> {
    Ok(host.remove(&format!("/services/{NODE_SERVICE}")).await.map(drop)?)
}

/// Returns the records of a node. `job` is the `ContainerSpec` of the job, whose image, secret and mounts the task gets.
pub(super) async fn save_remote_node(
    host: &Host,
    job: &Value,
    node: &str,
    order: &Order,
) -> Result<Vec<Record>> {
    let mut container = job.clone();
    container["Command"] = json!([TASK_PROGRAM, "backup-node"]);
    // Swarm expands `{{` in variables as a template. In JSON, it can only be in a string.
    let order = json!(order).to_string().replace("{{", r"{\u007b");
    container["Env"] = json!([format!("{ORDER_VARIABLE}={order}")]);
    let service = json!({
        "Name": NODE_SERVICE,
        "Labels": {RUN_LABEL: BACKUP_JOB},
        "TaskTemplate": {
            "ContainerSpec": container,
            "Placement": {"Constraints": [format!("node.id=={node}")]},
            "RestartPolicy": {"Condition": "none"},
            "LogDriver": {"Name": "local"},
        },
    });
    remove_service(host).await?;
    host.engine.post_json("/services/create", &[], &service, &host.cancel).await?;
    let answer = await_answer(host).await;
    remove_service(host).await.and(answer)
}

async fn await_answer(host: &Host) -> Result<Vec<Record>> {
    tokio::select! {
        Ok(records) = read_answer(host, true) => return Ok(records),
        ended = await_task(host) => ended?,
    }
    // The log of a running task can lose lines. Without following it, Swarm calls a node unavailable if the manager that
    // the node used before has died (moby/moby#35011).
    let read = timeout(ANSWER_TIMEOUT, read_answer(host, false)).await;
    read.unwrap_or_else(|late| Err(late.into())).context("its report is incomplete")
}

async fn read_answer(host: &Host, shows_progress: bool) -> Result<Vec<Record>> {
    let mut log = host.streams.follow_log(NODE_SERVICE);
    let mut answer = Vec::new();
    while let Some(chunk) = log.next().await {
        match chunk? {
            Chunk::Errors(line) if shows_progress => {
                host.log(String::from_utf8_lossy(&line).trim_end());
            }
            Chunk::Errors(_) => {}
            Chunk::Output(bytes) => {
                answer.extend_from_slice(&bytes);
                if let Some(records) = parse_answer(&answer) {
                    return Ok(records);
                }
            }
        }
    }
    bail!("its log has ended")
}

/// Returns `None` unless the text has all lines of [`format_answer`](super::node::format_answer).
fn parse_answer(text: &[u8]) -> Option<Vec<Record>> {
    let mut lines = text.trim_ascii_end().split(|byte| *byte == b'\n');
    let last: Value = serde_json::from_slice(lines.next_back()?).ok()?;
    let count = last["finished"].as_u64()?;
    let records: Vec<Record> = lines.map(serde_json::from_slice).collect::<Result<_, _>>().ok()?;
    (records.len() as u64 == count).then_some(records)
}

async fn await_task(host: &Host) -> Result<()> {
    let mut deadline = deadline_after(START_TIMEOUT);
    loop {
        let obstacle = match host.list::<Task>("/tasks", ("service", NODE_SERVICE)).await {
            Ok(tasks) => match judge_task(tasks.first())? {
                ControlFlow::Break(()) => return Ok(()),
                ControlFlow::Continue(obstacle) => obstacle,
            },
            Err(error) => Some(error.to_string()),
        };
        match obstacle {
            None => deadline = deadline_after(ANSWER_TIMEOUT),
            Some(obstacle) if Instant::now() >= deadline => {
                bail!("its task does not run: {obstacle}")
            }
            Some(_) => {}
        }
        pause(&host.cancel, POLL_INTERVAL).await;
    }
}

/// Continues with an obstacle, or with none while the task runs.
fn judge_task(task: Option<&Task>) -> Result<ControlFlow<(), Option<String>>> {
    let Some(Task { status, desired_state, .. }) = task else {
        return Ok(ControlFlow::Continue(Some("the swarm has not created it".into())));
    };
    match (&status.state, desired_state.is_over()) {
        (TaskState::Complete, _) => Ok(ControlFlow::Break(())),
        (TaskState::Running, false) => Ok(ControlFlow::Continue(None)),
        (TaskState::Running, true) => bail!("the node has gone down, or was drained"),
        (_, true) => bail!("its task has ended: {}", explain_task_error(&status.err)),
        (state, false) => {
            Ok(ControlFlow::Continue(Some(format!("{} {}", state.as_str(), status.err))))
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{super::node::format_answer, *};

    proptest! {
        #[test]
        fn any_answer_only_counts_with_all_its_lines(texts in prop::collection::vec(r"(?s).{0,9}", 0..4), lost: prop::sample::Index) {
            let answer = format_answer(&Vec::from_iter(texts.iter().cloned().map(Record::Error)));
            prop_assert_eq!(parse_answer(answer.as_bytes()).map(|all| all.len()), Some(texts.len()));
            let mut lines = Vec::from_iter(answer.split_inclusive('\n'));
            lines.remove(lost.index(lines.len()));
            prop_assert!(parse_answer(lines.concat().as_bytes()).is_none());
        }
    }
}

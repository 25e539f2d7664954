//! Checks whether nodes respond. A manager considers a disconnected node ready, and its tasks
//! running, until it has missed three heartbeats: about 15 s, three times as long as tasks are
//! watched.
//!
//! A manager forwards only one kind of request to a node: that for a task's log. So this requests a
//! log without any lines.

use std::{collections::HashMap, time::Duration};

use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use skep_context::scaled;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, Task, TaskState},
    error::ServiceError,
    logs::{LogQuery, Silence},
};

/// Timeout for a node's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum number of parallel queries.
const AT_ONCE: usize = 24;

/// The default interval of heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// Missed heartbeats until a node is down, plus one for delays. Source: SwarmKit,
/// `manager/dispatcher/dispatcher.go`, `defaultGracePeriodMultiplier`.
const MISSED: u32 = 4;

/// The shortest pause before an unresponsive node is queried again.
const MIN_QUERY_INTERVAL: Duration = Duration::from_secs(1);

/// Unresponsive nodes.
#[derive(Debug, Default)]
pub(crate) struct SilentNodes(HashMap<Id, FailedQueries>);

/// When the first and the last query without a response began.
#[derive(Debug, Clone, Copy)]
struct FailedQueries {
    first: Instant,
    last: Instant,
}

impl FailedQueries {
    /// The pauses double, because each query can crash the leader's engine. SwarmKit closes a request for a node that it
    /// calls unavailable while it is still encoding that request for the node, and then panics.
    fn is_due(self) -> bool {
        self.last.elapsed() >= scaled(MIN_QUERY_INTERVAL).max(self.last - self.first)
    }
}

/// Whether a node did not respond, or its manager has lost the connection to it. Source: SwarmKit,
/// `manager/logbroker/broker.go`.
fn is_away(wrong: &Silence) -> bool {
    match wrong {
        Silence::NoAnswer => true,
        Silence::Engine(said) => said.contains("is not available"),
        _ => false,
    }
}

impl Services {
    /// Queries the nodes of running tasks, and returns one that does not respond. A node that its
    /// manager still considers ready long after the heartbeat timeout is only slow.
    pub(crate) async fn silent_node(
        &self,
        silent: &mut SilentNodes,
        tasks: impl Iterator<Item = &Task>,
        cancel: &CancellationToken,
    ) -> Result<Option<Id>, ServiceError> {
        let running = tasks.filter(|task| task.status.state == TaskState::Running);
        let one_of_each: HashMap<&Id, &Id> =
            running.map(|task| (&task.node_id, &task.id)).collect();
        let query = LogQuery { since: None, tail: Some(0) };
        let mut now = silent.0.clone();
        now.retain(|node, failed| one_of_each.contains_key(node) && !failed.is_due());
        let due = one_of_each.into_iter().filter(|(node, _)| !now.contains_key(*node));
        let asked = due.map(|(node, task)| {
            let query = &query;
            let begun = Instant::now();
            async move {
                let (_, wrong) =
                    self.task_log(task, query, scaled(RESPONSE_TIMEOUT), cancel).await?;
                Ok((node.clone(), begun, wrong.is_some_and(|wrong| is_away(&wrong))))
            }
        });
        // A stream of the iterator itself would keep this future on its thread.
        let asked: Vec<_> = asked.collect();
        let mut asked = stream::iter(asked).buffer_unordered(AT_ONCE);
        while let Some(answer) = asked.next().await {
            let (node, begun, is_silent) = answer.map_err(ServiceError::of("ask the nodes"))?;
            if is_silent {
                let first = silent.0.get(&node).map_or(begun, |failed| failed.first);
                now.insert(node, FailedQueries { first, last: begun });
            }
        }
        silent.0 = now;
        if silent.0.is_empty() {
            return Ok(None);
        }
        let patience = MISSED * self.heartbeat(cancel).await;
        let mut late = silent.0.iter().filter(|(_, failed)| failed.first.elapsed() < patience);
        Ok(late.next().map(|(node, _)| node.clone()))
    }

    /// The interval of the nodes' heartbeats.
    async fn heartbeat(&self, cancel: &CancellationToken) -> Duration {
        // Swarm's default is the best guess.
        let swarm = self.engine.get_json::<Value>("/swarm", &[], cancel).await.unwrap_or_default();
        let period = swarm.pointer("/Spec/Dispatcher/HeartbeatPeriod").and_then(Value::as_u64);
        period.filter(|period| *period > 0).map_or(HEARTBEAT_INTERVAL, Duration::from_nanos)
    }
}

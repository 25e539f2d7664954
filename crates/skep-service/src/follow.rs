//! Follows the tasks of a service, as a stream.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use futures_util::{Stream, stream};
use skep_context::{pause, scaled};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, Node, TaskState},
    cause::task_name,
    converge::{OUTAGE_TIMEOUT, may_pass},
    error::ServiceError,
    find::hostname_of,
};

/// Interval between polls. Tasks have no events.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// A new state of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskChange {
    /// The task's name: `web.3`.
    pub task: String,
    pub id: Id,
    /// The name of its node; empty if it has none yet.
    pub node: String,
    pub state: TaskState,
    /// The task's error; empty if it has none.
    pub error: String,
}

impl Services {
    /// Follows the tasks of a service: first their current states, then each change. The stream ends when the service is
    /// removed, and after an error. Drop it to stop earlier.
    pub fn follow(
        &self,
        service: &str,
    ) -> impl Stream<Item = Result<TaskChange, ServiceError>> + Send + Unpin + use<> {
        let follower = Follower {
            services: self.clone(),
            name: service.to_owned(),
            id: None,
            seen: HashMap::new(),
            changes: VecDeque::new(),
            ended: false,
        };
        Box::pin(stream::unfold(follower, async |mut follower| {
            let change = follower.next().await?;
            Some((change, follower))
        }))
    }
}

struct Follower {
    services: Services,
    name: String,
    /// The service's ID, once it was found.
    id: Option<Id>,
    /// The state of each task.
    seen: HashMap<Id, TaskState>,
    changes: VecDeque<TaskChange>,
    ended: bool,
}

impl Follower {
    async fn next(&mut self) -> Option<Result<TaskChange, ServiceError>> {
        // Dropping the stream ends its requests.
        let cancel = CancellationToken::new();
        let mut heard = Instant::now();
        loop {
            if let Some(change) = self.changes.pop_front() {
                return Some(Ok(change));
            }
            if self.ended {
                return None;
            }
            if self.id.is_some() {
                pause(&cancel, scaled(POLL_INTERVAL)).await;
            }
            match self.poll(&cancel).await {
                Ok(()) => heard = Instant::now(),
                // The swarm may be electing a leader.
                Err(error) if may_pass(&error) && heard.elapsed() < scaled(OUTAGE_TIMEOUT) => {
                    pause(&cancel, scaled(POLL_INTERVAL)).await;
                }
                Err(error) => {
                    self.ended = true;
                    return Some(Err(error));
                }
            }
        }
    }

    async fn poll(&mut self, cancel: &CancellationToken) -> Result<(), ServiceError> {
        let service = match &self.id {
            None => self.services.service(&self.name, cancel).await?,
            Some(id) => match self.services.existing(id, cancel).await? {
                Some(service) => service,
                None => {
                    self.ended = true;
                    return Ok(());
                }
            },
        };
        let own = [("service", service.id.as_str())];
        let mut tasks = self.services.tasks(&own, cancel).await?;
        self.id = Some(service.id.clone());
        tasks.retain(|task| self.seen.get(&task.id) != Some(&task.status.state));
        if tasks.is_empty() {
            return Ok(());
        }
        tasks.sort_by_key(|task| (task.created_at, task.slot));
        let nodes: Vec<Node> = self.services.nodes(cancel).await?;
        for task in tasks {
            self.seen.insert(task.id.clone(), task.status.state.clone());
            self.changes.push_back(TaskChange {
                task: task_name(&service, &task),
                node: hostname_of(&nodes, &task.node_id).to_owned(),
                id: task.id,
                state: task.status.state,
                error: task.status.err,
            });
        }
        Ok(())
    }
}

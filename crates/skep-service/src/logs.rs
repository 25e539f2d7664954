//! Logs of a service's tasks.
//!
//! A log without `follow` is fetched per task, so that an unresponsive node only costs its own part
//! and can be named. The parts are merged by their timestamps, which come from the nodes' clocks. A
//! followed log is one stream of the engine, which adds new tasks automatically.
//!
//! Source: Docker Engine API, `ServiceLogs`, `TaskLogs`; the service's `details` carry the task and
//! the node.

mod entry;
mod frame;
mod merge;
pub mod since;

use std::{
    collections::{BTreeSet, HashSet},
    time::Duration,
};

use skep_context::scaled;
use skep_engine::EngineError;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

pub use self::{entry::Entry, frame::Stream};
use self::{frame::Frames, merge::TaskLog};
use crate::{
    Services,
    api::{Id, Node, NodeState, Service, Task},
    error::ServiceError,
};

/// Maximum silence of a log without `follow`. An engine waits forever for a node that it does not
/// consider down yet.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval for checking the nodes while a log is followed.
const NODE_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The service or task whose log is read.
#[derive(Debug, Clone)]
pub enum LogSource {
    /// A service with all its tasks, including ended ones.
    Service(Box<Service>, Vec<Task>),
    /// A task with its service.
    Task(Box<Task>, Box<Service>),
}

impl LogSource {
    /// The service.
    pub fn service(&self) -> &Service {
        match self {
            LogSource::Service(service, _) | LogSource::Task(_, service) => service,
        }
    }

    /// All tasks of the service, or the one task.
    pub fn tasks(&self) -> &[Task] {
        match self {
            LogSource::Service(_, tasks) => tasks,
            LogSource::Task(task, _) => std::slice::from_ref(task),
        }
    }

    /// Whether the tasks use a terminal: then there is only one stream, and lines do not name their
    /// task.
    pub fn has_terminal(&self) -> bool {
        let spec = match self {
            LogSource::Service(service, _) => &service.spec.task_template,
            LogSource::Task(task, _) => &task.spec,
        };
        spec.container_spec.rest.get("TTY").and_then(serde_json::Value::as_bool) == Some(true)
    }

    fn path(&self) -> String {
        match self {
            LogSource::Service(service, _) => format!("/services/{}/logs", service.id),
            LogSource::Task(task, _) => format!("/tasks/{}/logs", task.id),
        }
    }
}

/// Selects a part of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogQuery {
    /// Start time: seconds since 1970, with up to nine decimal places.
    pub since: Option<String>,
    /// Number of last lines per task; `None` for all.
    pub tail: Option<u64>,
}

impl LogQuery {
    fn parameters<'a>(&'a self, tail: &'a str, follow: bool) -> Vec<(&'static str, &'a str)> {
        let mut all = vec![("stdout", "true"), ("stderr", "true")];
        all.extend(self.since.as_deref().map(|since| ("since", since)));
        all.push(("tail", tail));
        if follow {
            all.push(("follow", "true"));
        }
        all
    }

    fn tail(&self) -> String {
        self.tail.map_or_else(|| "all".to_owned(), |tail| tail.to_string())
    }
}

/// Tasks whose log is missing or incomplete.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Missing {
    pub node: String,
    pub tasks: BTreeSet<Id>,
    pub reason: Silence,
}

/// Why a log is missing or incomplete.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
pub enum Silence {
    #[error("it is no longer a node of the swarm")]
    NoNode,
    /// The task's node is not ready. Contains the node's state.
    #[error("it is {0}")]
    Down(String),
    #[error("it does not respond")]
    NoAnswer,
    /// The engine's message.
    #[error("{0}")]
    Engine(String),
    /// Not a valid log line.
    #[error("the engine sent `{0}`")]
    Unknown(String),
}

impl From<&EngineError> for Silence {
    fn from(error: &EngineError) -> Self {
        let message = error.api().map(|(_, message)| message.to_owned());
        Self::Engine(message.unwrap_or_else(|| error.to_string()))
    }
}

/// Result of reading a log.
#[derive(Debug, Clone)]
pub enum LogItem {
    Entry(Entry),
    /// New tasks, whose entries follow.
    Tasks(Vec<Task>),
    /// Raw bytes of a terminal's log.
    Bytes(Vec<u8>),
    Missing(Missing),
}

impl Services {
    /// Finds a service, or else a task.
    ///
    /// # Errors
    /// [`ServiceError::NoLog`], [`ServiceError::Ambiguous`], [`ServiceError::Engine`].
    pub async fn log_source(
        &self,
        text: &str,
        cancel: &CancellationToken,
    ) -> Result<LogSource, ServiceError> {
        match self.service(text, cancel).await {
            Ok(service) => {
                let filters = [("service", service.id.as_str())];
                let tasks = self.tasks(&filters, cancel).await?;
                Ok(LogSource::Service(Box::new(service), tasks))
            }
            Err(ServiceError::Unknown { .. }) => {
                let tasks = self.tasks(&[], cancel).await?;
                let begin = |task: &&Task| task.id.as_str().starts_with(text);
                let mut found = tasks.iter().filter(begin);
                let unknown = || ServiceError::NoLog { name: text.to_owned() };
                let (Some(task), None) = (found.next(), found.next()) else {
                    return Err(unknown());
                };
                let service = self.service(task.service_id.as_str(), cancel).await?;
                Ok(LogSource::Task(Box::new(task.clone()), Box::new(service)))
            }
            Err(error) => Err(error),
        }
    }

    /// As [`Services::merge_log`], but keeps the whole log in memory.
    ///
    /// # Errors
    /// As [`Services::merge_log`].
    pub async fn log(
        &self,
        source: &LogSource,
        query: &LogQuery,
        cancel: &CancellationToken,
    ) -> Result<Vec<LogItem>, ServiceError> {
        let mut items = Vec::new();
        self.merge_log(source, query, cancel, |item| items.push(item)).await?;
        Ok(items)
    }

    /// Streams a followed log, or a terminal's. It ends when the engine ends it; without `follow`,
    /// also after a long silence.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn follow_log(
        &self,
        source: &LogSource,
        query: &LogQuery,
        (follow, times, details): (bool, bool, bool),
        cancel: &CancellationToken,
        mut sink: impl FnMut(LogItem),
    ) -> Result<(), ServiceError> {
        let wrong = ServiceError::of;
        let terminal = source.has_terminal();
        let tail = query.tail();
        let mut parameters = query.parameters(&tail, follow);
        // `Entry` needs lines with times and details. Bytes of a terminal are passed on unchanged.
        if !terminal || times {
            parameters.push(("timestamps", "true"));
        }
        if !terminal || details {
            parameters.push(("details", "true"));
        }
        let mut watch = DownWatch::default();
        watch.check_nodes(self, source, cancel, &mut sink).await?;
        let path = source.path();
        let stream = self.engine.get_stream(&path, &parameters, cancel).await;
        let mut stream = stream.map_err(wrong("read the logs"))?;
        let mut frames = Frames::default();
        let (mut heard, mut looked) = (Instant::now(), Instant::now());
        let mut known: HashSet<Id> = source.tasks().iter().map(|task| task.id.clone()).collect();
        loop {
            let piece = timeout(NODE_CHECK_INTERVAL, stream.next()).await;
            // Check nodes even while other tasks write.
            if looked.elapsed() >= NODE_CHECK_INTERVAL {
                watch.check_nodes(self, source, cancel, &mut sink).await?;
                looked = Instant::now();
            }
            let Ok(piece) = piece else {
                if !follow && heard.elapsed() >= scaled(SILENCE_TIMEOUT) {
                    return Ok(());
                }
                continue;
            };
            let Some(piece) = piece.map_err(wrong("read the logs"))? else { return Ok(()) };
            heard = Instant::now();
            if terminal {
                sink(LogItem::Bytes(piece.to_vec()));
                continue;
            }
            frames.push(&piece);
            while let Some((stream, frame)) = frames.next() {
                match parse_frame(stream, frame) {
                    Ok(entry) => {
                        // The engine adds new tasks to the stream; their names are queried once.
                        if known.insert(entry.task.clone()) {
                            let service = source.service().id.as_str();
                            let tasks = self.tasks(&[("service", service)], cancel).await?;
                            known.extend(tasks.iter().map(|task| task.id.clone()));
                            sink(LogItem::Tasks(tasks));
                        }
                        sink(LogItem::Entry(entry));
                    }
                    Err(reason) => sink(LogItem::Missing(Missing {
                        node: String::new(),
                        tasks: BTreeSet::new(),
                        reason,
                    })),
                }
            }
        }
    }

    /// The log of one task, and the error that ended it.
    pub(crate) async fn task_log(
        &self,
        task: &Id,
        query: &LogQuery,
        silence: Duration,
        cancel: &CancellationToken,
    ) -> Result<(Vec<Entry>, Option<Silence>), EngineError> {
        let mut log = TaskLog::open(self, task, query, silence, cancel).await?;
        let mut entries = Vec::new();
        while let Some(entry) = log.next().await? {
            entries.push(entry);
        }
        Ok((entries, log.wrong))
    }
}

/// A frame's content: an entry, or why the engine stopped.
fn parse_frame(stream: Stream, frame: &[u8]) -> Result<Entry, Silence> {
    let text = || String::from_utf8_lossy(frame).trim().to_owned();
    if stream == Stream::Engine {
        return Err(Silence::Engine(text()));
    }
    Entry::read(stream, frame).ok_or_else(|| Silence::Unknown(text()))
}

/// Why a node cannot be queried; `None` if it can.
fn unreachable_reason(nodes: &[Node], id: &Id) -> Option<Silence> {
    match nodes.iter().find(|node| node.id == *id) {
        None => Some(Silence::NoNode),
        Some(node) if node.state == NodeState::Ready => None,
        Some(node) => Some(Silence::Down(node.state.to_string())),
    }
}

/// Reports unavailable nodes with tasks of the log, each once.
#[derive(Default)]
struct DownWatch {
    said: HashSet<Id>,
}

impl DownWatch {
    async fn check_nodes(
        &mut self,
        services: &Services,
        source: &LogSource,
        cancel: &CancellationToken,
        sink: &mut impl FnMut(LogItem),
    ) -> Result<(), ServiceError> {
        let nodes = services.nodes(cancel).await?;
        for node in &nodes {
            let Some(reason) = unreachable_reason(&nodes, &node.id) else {
                self.said.remove(&node.id);
                continue;
            };
            let here = source.tasks().iter().filter(|task| task.node_id == node.id);
            let tasks: BTreeSet<Id> = here.map(|task| task.id.clone()).collect();
            if !tasks.is_empty() && self.said.insert(node.id.clone()) {
                let node = node.hostname.clone();
                sink(LogItem::Missing(Missing { node, tasks, reason }));
            }
        }
        Ok(())
    }
}

//! Merges the logs of several tasks by time while they arrive.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap, HashSet},
    time::Duration,
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use skep_engine::{EngineError, EngineStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{
    Entry, LogItem, LogQuery, LogSource, Missing, SILENCE_TIMEOUT, Silence, frame::Frames,
    parse_frame, unreachable_reason,
};
use crate::{
    Services,
    api::{Id, Task},
    error::ServiceError,
    find::hostname_of,
};

/// Maximum number of logs to open in parallel.
const AT_ONCE: usize = 24;

/// Tolerated difference between the nodes' clocks.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(10);

/// The log of one task, read entry by entry.
pub(super) struct TaskLog {
    /// `None` after the end.
    stream: Option<EngineStream>,
    frames: Frames,
    silence: Duration,
    /// Why the log is missing or incomplete.
    pub(super) wrong: Option<Silence>,
}

impl TaskLog {
    /// Opens the log of a task, which may stay silent for `silence`.
    ///
    /// # Errors
    /// On cancellation only; other errors are in [`TaskLog::wrong`].
    pub(super) async fn open(
        services: &Services,
        task: &Id,
        query: &LogQuery,
        silence: Duration,
        cancel: &CancellationToken,
    ) -> Result<Self, EngineError> {
        let tail = query.tail();
        let mut parameters = query.parameters(&tail, false);
        parameters.extend([("timestamps", "true"), ("details", "true")]);
        let path = format!("/tasks/{task}/logs");
        let open = services.engine.get_stream(&path, &parameters, cancel);
        let (stream, wrong) = match timeout(silence, open).await {
            Err(_) => (None, Some(Silence::NoAnswer)),
            Ok(Err(error @ EngineError::Cancelled { .. })) => return Err(error),
            Ok(Err(error)) => (None, Some(Silence::from(&error))),
            Ok(Ok(stream)) => (Some(stream), None),
        };
        Ok(Self { stream, frames: Frames::default(), silence, wrong })
    }

    /// The next entry, or `None` at the end.
    ///
    /// # Errors
    /// As [`TaskLog::open`].
    pub(super) async fn next(&mut self) -> Result<Option<Entry>, EngineError> {
        loop {
            while let Some((stream, frame)) = self.frames.next() {
                match parse_frame(stream, frame) {
                    Ok(entry) => return Ok(Some(entry)),
                    Err(reason) => self.wrong = Some(reason),
                }
            }
            let Some(stream) = &mut self.stream else { return Ok(None) };
            let ended = match timeout(self.silence, stream.next()).await {
                Ok(Ok(Some(piece))) => {
                    self.frames.push(&piece);
                    continue;
                }
                Ok(Ok(None)) => None,
                Ok(Err(error @ EngineError::Cancelled { .. })) => return Err(error),
                Ok(Err(error)) => Some(Silence::from(&error)),
                Err(_) => Some(Silence::NoAnswer),
            };
            self.wrong = ended.or(self.wrong.take());
            self.stream = None;
        }
    }
}

impl Services {
    /// Reads a log without following it, and passes entries to `sink` sorted by time, then the missing parts. Memory
    /// does not grow with the log.
    ///
    /// # Errors
    /// [`ServiceError::Engine`] if the nodes cannot be listed, or on cancellation. Errors of single tasks are
    /// [`LogItem::Missing`].
    pub async fn merge_log(
        &self,
        source: &LogSource,
        query: &LogQuery,
        cancel: &CancellationToken,
        mut sink: impl FnMut(LogItem),
    ) -> Result<(), ServiceError> {
        let nodes = self.nodes(cancel).await?;
        let failed = || ServiceError::of("read the logs");
        let mut missing: BTreeMap<(String, Silence), BTreeSet<Id>> = BTreeMap::new();
        let mut miss = |task: &Task, reason| {
            let key = (hostname_of(&nodes, &task.node_id).to_owned(), reason);
            missing.entry(key).or_default().insert(task.id.clone());
        };
        // A task's log is opened when the merged time reaches the task's creation. So a long
        // history of tasks does not need one connection per task. Before the first entry there is no
        // time, and the oldest logs are opened.
        let mut later: Vec<(String, &Task)> = Vec::new();
        for task in source.tasks().iter().filter(|task| !task.node_id.as_str().is_empty()) {
            match unreachable_reason(&nodes, &task.node_id) {
                Some(reason) => miss(task, reason),
                None => later.push((earliest_entry_time(task), task)),
            }
        }
        later.sort_by(|a, b| b.0.cmp(&a.0));
        let mut silent: HashSet<&Id> = HashSet::new();
        let mut open: Vec<(&Task, TaskLog, Option<Entry>)> = Vec::new();
        let mut heads: BinaryHeap<Reverse<(String, usize)>> = BinaryHeap::new();
        loop {
            let due = match heads.peek() {
                Some(Reverse((now, _))) => {
                    later.iter().rev().take_while(|(from, _)| from <= now).count()
                }
                None => later.len().min(AT_ONCE),
            };
            if due > 0 {
                let tasks =
                    later.split_off(later.len() - due).into_iter().rev().map(|(_, task)| task);
                // Each task on a silent node would cost another timeout.
                let (skipped, tasks): (Vec<_>, Vec<_>) =
                    tasks.partition(|task| silent.contains(&task.node_id));
                skipped.into_iter().for_each(|task| miss(task, Silence::NoAnswer));
                let logs = tasks.into_iter().map(async |task| {
                    let mut log = TaskLog::open(
                        self,
                        &task.id,
                        query,
                        skep_context::scaled(SILENCE_TIMEOUT),
                        cancel,
                    )
                    .await?;
                    let first = log.next().await?;
                    Ok::<_, EngineError>((task, log, first))
                });
                let logs = stream::iter(logs.collect::<Vec<_>>()).buffered(AT_ONCE);
                let logs: Vec<_> = logs.try_collect().await.map_err(failed())?;
                for (task, log, first) in logs {
                    match &first {
                        Some(entry) => heads.push(Reverse((entry.at.clone(), open.len()))),
                        None => {
                            if log.wrong == Some(Silence::NoAnswer) {
                                silent.insert(&task.node_id);
                            }
                        }
                    }
                    open.push((task, log, first));
                }
                continue;
            }
            let Some(Reverse((_, index))) = heads.pop() else { break };
            let (_, log, head) = &mut open[index];
            if let Some(entry) = head.take() {
                sink(LogItem::Entry(entry));
            }
            *head = log.next().await.map_err(failed())?;
            if let Some(entry) = head {
                heads.push(Reverse((entry.at.clone(), index)));
            }
        }
        for (task, log, _) in open {
            log.wrong.into_iter().for_each(|reason| miss(task, reason));
        }
        for ((node, reason), tasks) in missing {
            sink(LogItem::Missing(Missing { node, tasks, reason }));
        }
        Ok(())
    }
}

/// The earliest time that an entry of a task can have, in the format of [`Entry::at`].
fn earliest_entry_time(task: &Task) -> String {
    task.created_at
        .and_then(|at| at.checked_sub(MAX_CLOCK_SKEW).ok())
        .map_or_else(String::new, |at| format!("{at:.9}"))
}

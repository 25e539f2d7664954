//! Logs of services and tasks.

use std::collections::HashMap;

use jiff::Timestamp;
use serde::Serialize;
use skep_api::{Id, Service, Task};
use skep_engine::Engine;
use skep_service::{
    ServiceError, Services,
    logs::{Entry, LogItem, LogQuery, Stream},
};
use tokio_util::sync::CancellationToken;

use crate::picture::task_name;

/// A line of a log, or a note about the log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct LogLine {
    /// Time in RFC 3339; empty if unknown.
    pub at: String,
    /// `web.3`; empty for notes.
    pub task: String,
    /// Without the line break. Can contain control sequences: sanitize the text for terminals.
    pub text: String,
    pub is_error: bool,
}

impl LogLine {
    /// A note about the log.
    pub fn note(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }
}

/// Follows the log of a service or task, starting with the last `past` lines of each task. Returns
/// when the engine closes the log.
///
/// # Errors
/// [`ServiceError`] if `source` does not exist or the engine does not respond.
pub async fn follow(
    manager: &Engine,
    source: &str,
    past: u64,
    cancel: &CancellationToken,
    sink: impl FnMut(LogLine),
) -> Result<(), ServiceError> {
    stream_lines(manager, source, &LogQuery { since: None, tail: Some(past) }, cancel, sink).await
}

/// Like [`follow`], but without lines from before `since`.
///
/// # Errors
/// As [`follow`].
pub async fn resume(
    manager: &Engine,
    source: &str,
    since: Timestamp,
    past: u64,
    cancel: &CancellationToken,
    sink: impl FnMut(LogLine),
) -> Result<(), ServiceError> {
    let since = format!("{}.{:09}", since.as_second(), since.subsec_nanosecond());
    stream_lines(manager, source, &LogQuery { since: Some(since), tail: Some(past) }, cancel, sink)
        .await
}

async fn stream_lines(
    manager: &Engine,
    source: &str,
    query: &LogQuery,
    cancel: &CancellationToken,
    mut sink: impl FnMut(LogLine),
) -> Result<(), ServiceError> {
    let services = Services::new(manager);
    let source = services.log_source(source, cancel).await?;
    let mut names = TaskNames { service: source.service(), tasks: HashMap::new() };
    names.learn(source.tasks());
    let sink = |item: LogItem| names.read(item).into_iter().for_each(&mut sink);
    // Times and details are only optional for terminals, whose lines they would become part of.
    services.follow_log(&source, query, (true, false, false), cancel, sink).await
}

/// Names of tasks, by ID.
struct TaskNames<'a> {
    service: &'a Service,
    tasks: HashMap<Id, String>,
}

impl TaskNames<'_> {
    fn learn(&mut self, tasks: &[Task]) {
        let named = tasks.iter().map(|task| (task.id.clone(), task_name(self.service, task)));
        self.tasks.extend(named);
    }

    fn read(&mut self, item: LogItem) -> Vec<LogLine> {
        match item {
            LogItem::Tasks(tasks) => {
                self.learn(&tasks);
                Vec::new()
            }
            LogItem::Entry(Entry { at, stream, task, text, .. }) => vec![LogLine {
                at,
                task: self.tasks.get(&task).unwrap_or(&self.service.spec.name).clone(),
                text: String::from_utf8_lossy(&text).trim_end_matches(['\r', '\n']).to_owned(),
                is_error: stream == Stream::Stderr,
            }],
            LogItem::Bytes(bytes) => {
                let task = &self.service.spec.name;
                let line = |text: &str| LogLine {
                    task: task.clone(),
                    text: text.to_owned(),
                    ..LogLine::default()
                };
                String::from_utf8_lossy(&bytes).lines().map(line).collect()
            }
            LogItem::Missing(missing) => {
                let (tasks, node) = (missing.tasks.len(), missing.node);
                let s = if tasks == 1 { "" } else { "s" };
                vec![LogLine::note(format!("{tasks} task{s} on {node}: {}", missing.reason))]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_engine::fake::{Answer, FakeEngine};

    use super::*;

    #[tokio::test]
    async fn a_terminals_log_has_lines_without_details() {
        let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"TTY": true}}});
        let script = [
            ("GET /services", vec![Answer::Json(200, json!([{"ID": "s1", "Spec": spec}]))]),
            ("GET /services/s1/logs", vec![Answer::Bytes(b"one\r\ntwo\r\n".to_vec())]),
        ];
        let fake = FakeEngine::with_empty_lists(script).await;
        let (mut texts, cancel) = (Vec::new(), CancellationToken::new());
        let sink = |line: LogLine| texts.push(line.text);
        follow(&fake.engine, "web", 9, &cancel, sink).await.unwrap();
        assert_eq!(texts, ["one", "two"]);
        assert!(!fake.requests().iter().any(|request| request.contains("details")));
        let since = Timestamp::from_second(7).unwrap();
        resume(&fake.engine, "web", since, 9, &cancel, drop).await.unwrap();
        assert!(fake.requests().iter().any(|request| request.contains("since=7.000000000")));
    }
}

//! The output of tasks, with docker's prefix on each line: `web.1.TASK@NODE    | line`.

use std::{collections::HashMap, io::Write};

use skep_context::Context;
use skep_service::{
    api::{Id, Mode, Node, Task},
    logs::{Entry, LogItem, LogSource, Missing, Stream},
};

use crate::visible;

/// Colors of the prefixes, assigned to the tasks in turn.
const COLORS: [u8; 6] = [36, 33, 32, 35, 34, 31];

/// The prefix of each line, with the options of `docker service logs`.
#[derive(Debug, Clone, Copy, Default)]
pub struct LogFormat {
    /// Whether lines begin with their time.
    pub timestamps: bool,
    /// Whether the task and the node are omitted.
    pub raw: bool,
    /// Whether the attributes of the logging driver are shown.
    pub details: bool,
    /// Whether task IDs are omitted.
    pub no_task_ids: bool,
    /// Whether task IDs have their full length.
    pub no_trunc: bool,
    /// Whether services and nodes are shown by their IDs.
    pub no_resolve: bool,
    /// Whether each task's prefix has a color.
    pub colors: bool,
}

/// The destination of one stream of a log.
#[derive(Debug)]
pub struct LogOutput<W> {
    pub writer: W,
    /// On a terminal, control characters are escaped. Others receive the log unchanged.
    pub is_terminal: bool,
}

/// Writes the entries of a log as they arrive.
#[derive(Debug)]
pub struct LogWriter<'a, Out, Err> {
    context: Context<'a>,
    format: LogFormat,
    stdout: Out,
    stderr: Err,
    service: String,
    /// Slots by task. New tasks may start while a log is followed.
    slots: HashMap<Id, u64>,
    nodes: HashMap<&'a Id, &'a str>,
    width: usize,
    task_colors: HashMap<Id, u8>,
    /// The task with an unfinished line, by stream.
    open: HashMap<Stream, Id>,
    /// The streams that are terminals. Others receive the log unchanged.
    escaped: HashMap<Stream, visible::Log>,
    /// Standard output is closed.
    closed: bool,
}

impl<'a, Out: Write, Err: Write> LogWriter<'a, Out, Err> {
    /// A writer for the log of `source`, with a destination for each of the tasks' streams.
    ///
    /// Missing parts of the log are warnings in `context`. It is canceled when `stdout` is closed.
    pub fn new(
        source: &LogSource,
        nodes: &'a [Node],
        format: LogFormat,
        stdout: LogOutput<Out>,
        stderr: LogOutput<Err>,
        context: Context<'a>,
    ) -> Self {
        let service = source.service();
        let name =
            if format.no_resolve { service.id.to_string() } else { service.spec.name.clone() };
        let name = visible::line(&name).into_owned();
        let widest = match (source, &service.spec.mode) {
            (LogSource::Task(task, _), _) => task.slot,
            (LogSource::Service(..), Mode::Replicated { replicas }) => replicas.unwrap_or(1),
            (LogSource::Service(..), _) => 0,
        };
        let slots = source.tasks().iter().map(|task: &Task| (task.id.clone(), task.slot)).collect();
        let nodes = nodes.iter().map(|node| (&node.id, node.hostname.as_str())).collect();
        let streams = [
            (Stream::Stdout, stdout.is_terminal),
            (Stream::Engine, stdout.is_terminal),
            (Stream::Stderr, stderr.is_terminal),
        ];
        let terminals = streams.into_iter().filter(|(_, is_terminal)| *is_terminal);
        Self {
            context,
            format,
            stdout: stdout.writer,
            stderr: stderr.writer,
            service: name,
            slots,
            nodes,
            width: count_digits(widest),
            task_colors: HashMap::new(),
            open: HashMap::new(),
            escaped: terminals.map(|(stream, _)| (stream, visible::Log::default())).collect(),
            closed: false,
        }
    }

    /// Whether the destination of standard output is closed, as by `| head`.
    pub fn is_closed(&self) -> bool {
        self.closed
    }

    /// Writes the next part of the log.
    pub fn write_item(&mut self, item: &LogItem) {
        match item {
            LogItem::Entry(entry) => self.write_entry(entry),
            LogItem::Tasks(tasks) => {
                self.slots.extend(tasks.iter().map(|task| (task.id.clone(), task.slot)));
            }
            LogItem::Bytes(bytes) => self.write(Stream::Stdout, bytes),
            LogItem::Missing(missing) => self.warn_of_missing(missing),
        }
    }

    fn write_entry(&mut self, entry: &Entry) {
        let line = self.format_line(entry);
        self.write(entry.stream, &line);
    }

    fn format_line(&mut self, entry: &Entry) -> Vec<u8> {
        let mut line = Vec::new();
        // The rest of a long line gets no new prefix, unless another task wrote in between.
        match self.open.get(&entry.stream) {
            Some(task) if *task == entry.task => {}
            before => {
                if before.is_some() {
                    line.push(b'\n');
                }
                line.extend_from_slice(self.format_prefix(entry).as_bytes());
            }
        }
        line.extend_from_slice(&entry.text);
        if entry.ends_line() {
            self.open.remove(&entry.stream);
        } else {
            self.open.insert(entry.stream, entry.task.clone());
        }
        line
    }

    /// `2026-01-02T13:23:37.000000000Z web.1.abcdefghijkl@worker1    | a=b `
    fn format_prefix(&mut self, entry: &Entry) -> String {
        let mut text = String::new();
        if self.format.timestamps {
            text += &format!("{} ", entry.at);
        }
        if !self.format.raw {
            let name = self.format_task_name(entry);
            let pad = self.width.saturating_sub(count_digits(self.slot(&entry.task)));
            let whose = format!("{name}{:pad$}    | ", "");
            if self.format.colors {
                let next = COLORS[self.task_colors.len() % COLORS.len()];
                let color = *self.task_colors.entry(entry.task.clone()).or_insert(next);
                text += &format!("\x1b[{color}m{whose}\x1b[0m");
            } else {
                text += &whose;
            }
        }
        if self.format.details {
            let pairs: Vec<String> =
                entry.details.iter().map(|(name, value)| format!("{name}={value}")).collect();
            text += &format!("{} ", visible::line(&pairs.join(",")));
        }
        text
    }

    fn slot(&self, task: &Id) -> u64 {
        self.slots.get(task).copied().unwrap_or_default()
    }

    fn format_task_name(&self, entry: &Entry) -> String {
        let mut name = format!("{}.{}", self.service, self.slot(&entry.task));
        if !self.format.no_task_ids {
            let id = if self.format.no_trunc { entry.task.as_str() } else { entry.task.short() };
            name += &format!(".{id}");
        }
        let node = if self.format.no_resolve { None } else { self.nodes.get(&entry.node).copied() };
        format!("{name}@{}", visible::line(node.unwrap_or(entry.node.as_str())))
    }

    fn warn_of_missing(&self, missing: &Missing) {
        let names: Vec<String> = missing
            .tasks
            .iter()
            .map(|task| format!("{}.{}.{}", self.service, self.slot(task), task.short()))
            .collect();
        let text = if names.is_empty() {
            missing.reason.to_string()
        } else {
            format!("{}; the log of {} is missing or incomplete", missing.reason, names.join(", "))
        };
        self.context.events.warn(&missing.node, text);
    }

    /// Ends unfinished lines.
    pub fn finish(&mut self) {
        for stream in std::mem::take(&mut self.open).into_keys() {
            self.write(stream, b"\n");
        }
        let held: Vec<_> =
            self.escaped.iter_mut().map(|(stream, log)| (*stream, log.rest())).collect();
        // The rest is not valid UTF-8: print it instead of holding it back.
        self.escaped.clear();
        held.into_iter().for_each(|(stream, rest)| self.write(stream, &rest));
    }

    fn write(&mut self, stream: Stream, bytes: &[u8]) {
        let escaped = self.escaped.get_mut(&stream).map(|log| log.piece(bytes));
        let bytes = escaped.as_deref().unwrap_or(bytes);
        let written = match stream {
            Stream::Stderr => self.stderr.write_all(bytes).and_then(|()| self.stderr.flush()),
            Stream::Stdout | Stream::Engine if self.closed => Ok(()),
            Stream::Stdout | Stream::Engine => {
                self.stdout.write_all(bytes).and_then(|()| self.stdout.flush())
            }
        };
        if written.is_err() && stream != Stream::Stderr {
            // Stop following when the pipe is closed (`| head`).
            self.closed = true;
            self.context.cancel.cancel();
        }
    }
}

fn count_digits(number: u64) -> usize {
    number.to_string().len()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_model::Events;
    use skep_service::api::Service;
    use tokio_util::sync::CancellationToken;

    use super::*;

    const FIRST: &str = "aaaaaaaaaaaaaaaaaaaaaaaaa";
    const TENTH: &str = "bbbbbbbbbbbbbbbbbbbbbbbbb";

    /// The output for entries in a format.
    fn written(format: LogFormat, entries: &[Entry]) -> String {
        let service: Service = serde_json::from_value(json!({"ID": "sssssssssssssssssssssssss",
            "Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 10}}}}))
        .unwrap();
        let task = |id: &str, slot: u64| -> Task {
            serde_json::from_value(json!({"ID": id, "Slot": slot})).unwrap()
        };
        let source = LogSource::Service(Box::new(service), vec![task(FIRST, 1), task(TENTH, 10)]);
        let nodes: Vec<Node> =
            serde_json::from_value(json!([{"ID": "n1", "Description": {"Hostname": "worker1"}}]))
                .unwrap();
        let (events, cancel, mut all) = (Events::none(), CancellationToken::new(), Vec::new());
        let stdout = LogOutput { writer: &mut all, is_terminal: false };
        let stderr = LogOutput { writer: std::io::sink(), is_terminal: false };
        let context = Context::new(&events, &cancel);
        let mut writer = LogWriter::new(&source, &nodes, format, stdout, stderr, context);
        entries.iter().for_each(|entry| writer.write_entry(entry));
        String::from_utf8(all).unwrap()
    }

    fn without_task_ids() -> LogFormat {
        LogFormat { no_task_ids: true, ..LogFormat::default() }
    }

    fn entry(task: &str, node: &str, text: &str) -> Entry {
        Entry {
            at: "2026-01-02T03:04:05.000000006Z".into(),
            stream: Stream::Stdout,
            node: Id::new(node),
            task: Id::new(task),
            details: vec![("a".into(), "b".into()), ("c".into(), "d".into())],
            text: text.into(),
        }
    }

    #[test]
    fn a_line_begins_as_dockers() {
        let entries = [entry(FIRST, "n1", "one\n"), entry(TENTH, "gone", "two\n")];
        insta::assert_snapshot!(written(LogFormat::default(), &entries), @r"
        web.1.aaaaaaaaaaaa@worker1     | one
        web.10.bbbbbbbbbbbb@gone    | two
        ");
        let format = LogFormat { timestamps: true, details: true, ..without_task_ids() };
        insta::assert_snapshot!(written(format, &entries), @r"
        2026-01-02T03:04:05.000000006Z web.1@worker1     | a=b,c=d one
        2026-01-02T03:04:05.000000006Z web.10@gone    | a=b,c=d two
        ");
        let format = LogFormat { no_resolve: true, no_trunc: true, ..LogFormat::default() };
        insta::assert_snapshot!(written(format, &entries[..1]), @"sssssssssssssssssssssssss.1.aaaaaaaaaaaaaaaaaaaaaaaaa@n1     | one");
        let format = LogFormat { raw: true, ..LogFormat::default() };
        insta::assert_snapshot!(written(format, &entries), @r"
        one
        two
        ");
    }

    #[test]
    fn a_long_line_stays_one_unless_another_task_comes_between() {
        let parts = [entry(FIRST, "n1", "one "), entry(FIRST, "n1", "two\n")];
        assert_eq!(written(without_task_ids(), &parts), "web.1@worker1     | one two\n");
        let between =
            [entry(FIRST, "n1", "one "), entry(TENTH, "n1", "ten\n"), entry(FIRST, "n1", "two\n")];
        assert_eq!(
            written(without_task_ids(), &between),
            "web.1@worker1     | one \nweb.10@worker1    | ten\nweb.1@worker1     | two\n"
        );
    }
}

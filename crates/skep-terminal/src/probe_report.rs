//! A probe's report, as text and JSON.

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

use serde_json::{Value as Json, json};
use skep_service::{
    api::UpdateState,
    probe::{Line, Tally, Value, Watched},
};

use crate::table::Table;

/// The responses of a service on every node.
#[derive(Debug)]
pub struct ProbeReport {
    pub service: String,
    /// The response header whose values are counted.
    pub header: String,
    /// The results, one per node.
    pub lines: Vec<Line>,
    /// For a probe that watched the service: its duration, and the reason for its end.
    pub watched: Option<Watched>,
    /// Why nodes did not respond, each in one line.
    pub problems: Vec<String>,
}

impl ProbeReport {
    fn tallies(&self) -> impl Iterator<Item = &Tally> {
        self.lines.iter().filter_map(|line| line.tally.as_ref())
    }

    fn sent(&self) -> u64 {
        self.tallies().map(|tally| tally.sent).sum()
    }

    fn lost(&self) -> u64 {
        self.tallies().map(Tally::lost).sum()
    }

    fn losses(&self) -> Option<(Duration, Duration)> {
        let first = self.tallies().filter_map(|tally| tally.first_loss).min()?;
        Some((first, self.tallies().filter_map(|tally| tally.last_loss).max()?))
    }

    /// The header's values, in the order of their first appearance.
    fn values(&self) -> Vec<(String, Value)> {
        let mut whole = Tally::default();
        self.tallies().for_each(|tally| whole.merge(tally.clone()));
        let mut values: Vec<_> = whole.values.into_iter().collect();
        values.sort_by_key(|(_, value)| value.first);
        values
    }

    /// The table and, after watching, the summary below it.
    pub fn to_text(&self) -> String {
        let header = self.header.to_uppercase();
        let columns = ["NODE", "ANSWERS", "P50", "P90", "P99", "MAX", &header, "TASKS", "LOST"];
        let mut table = Table::new(columns);
        for line in &self.lines {
            table.row(format_cells(line));
        }
        let mut text = table.to_string();
        let Some(watched) = &self.watched else { return text };
        let mut table = Table::new([&header as &str, "FIRST", "LAST", "ANSWERS"]);
        for (value, seen) in self.values() {
            let name = if value.is_empty() { "(none)".into() } else { value };
            table.row([
                name,
                format_seconds(seen.first),
                format_seconds(seen.last),
                seen.count.to_string(),
            ]);
        }
        // Writing to a string cannot fail.
        let _ = write!(text, "\n{table}\nlost {} of {} requests", self.lost(), self.sent());
        if let Some((first, last)) = self.losses() {
            let _ =
                write!(text, ", between {} and {}", format_seconds(first), format_seconds(last));
        }
        let _ = write!(text, ", in {}", format_seconds(watched.time));
        if let Some(update) = watched.update() {
            let _ = write!(text, "; update: {}", update.as_str().replace('_', " "));
        }
        text + "\n"
    }

    /// The report as a JSON object.
    pub fn to_json(&self) -> Json {
        let mut document = json!({
            "service": self.service,
            "header": self.header,
            "sent": self.sent(),
            "lost": self.lost(),
            "nodes": self.lines.iter().map(line_to_json).collect::<Vec<_>>(),
            "problems": self.problems,
        });
        if let Some(watched) = &self.watched {
            let values = self.values().into_iter().map(|(value, seen)| {
                json!({"value": value, "answers": seen.count, "first": seen.first.as_secs_f64(), "last": seen.last.as_secs_f64()})
            });
            document["watched"] = json!({
                "seconds": watched.time.as_secs_f64(),
                "update": watched.update().map(UpdateState::as_str),
                "first_loss": self.losses().map(|(first, _)| first.as_secs_f64()),
                "last_loss": self.losses().map(|(_, last)| last.as_secs_f64()),
                "values": values.collect::<Vec<_>>(),
            });
        }
        document
    }

    /// Describes why the probe failed. `None` if all nodes with the published port responded as
    /// expected, and nothing was lost while watching.
    pub fn describe_failure(&self) -> Option<String> {
        let silent: Vec<_> = self.lines.iter().filter(|line| line.is_silent()).collect();
        let should = self.lines.iter().filter(|line| line.place.port.is_some()).count();
        let unexpected: u64 = self.tallies().map(Tally::unexpected).sum();
        let message = if should == 0 {
            format!("no node runs a task of {} with a published port", self.service)
        } else if !silent.is_empty() {
            let names: Vec<_> = silent.iter().map(|line| line.place.node.as_str()).collect();
            let (of, verb) = (silent.len(), if silent.len() == 1 { "does" } else { "do" });
            format!(
                "{of} of {should} nodes {verb} not respond for {}: {}",
                self.service,
                names.join(", ")
            )
        } else if unexpected > 0 {
            format!("{unexpected} of {} responses were unexpected", self.sent())
        } else if self.watched.is_some() && self.lost() > 0 {
            format!("{} of {} requests were lost", self.lost(), self.sent())
        } else {
            return None;
        };
        Some(message)
    }
}

fn format_cells(line: &Line) -> [String; 9] {
    let dash = || "-".to_owned();
    let node = line.place.node.clone();
    let Some(tally) = &line.tally else {
        let note = if line.closed.is_some() { "not reached from here" } else { "no task here" };
        return [node, dash(), dash(), dash(), dash(), dash(), dash(), dash(), note.into()];
    };
    let latency = tally.latency();
    let time = |pick: fn(&skep_service::probe::Percentiles) -> Duration| {
        latency.as_ref().map_or_else(dash, |latency| format_millis(pick(latency)))
    };
    let values = tally.values.iter().map(|(value, seen)| {
        let name = if value.is_empty() { "(none)" } else { value };
        format!("{name} {}", seen.count)
    });
    let losses = tally.losses.iter().map(|(loss, count)| format!("{loss} {count}"));
    let tasks = line.tasks.iter().map(|(task, count)| format!("{task} {count}"));
    [
        node,
        format!("{}/{}", tally.answered, tally.sent),
        time(|latency| latency.p50),
        time(|latency| latency.p90),
        time(|latency| latency.p99),
        time(|latency| latency.max),
        join_or_dash(values),
        join_or_dash(tasks),
        join_or_dash(losses),
    ]
}

fn line_to_json(line: &Line) -> Json {
    let mut document =
        json!({"node": line.place.node, "port": line.place.port, "tasks": line.tasks});
    if let Some(tally) = &line.tally {
        let millis = |time: Duration| time.as_micros() as f64 / 1000.0;
        let latency = tally.latency().map(|latency| {
            json!({"p50": millis(latency.p50), "p90": millis(latency.p90), "p99": millis(latency.p99), "max": millis(latency.max)})
        });
        let values: BTreeMap<_, _> =
            tally.values.iter().map(|(value, seen)| (value, seen.count)).collect();
        let losses: BTreeMap<_, _> =
            tally.losses.iter().map(|(loss, count)| (loss.to_string(), count)).collect();
        document["sent"] = tally.sent.into();
        document["answered"] = tally.answered.into();
        document["latency_ms"] = json!(latency);
        document["values"] = json!(values);
        document["lost"] = json!(losses);
    }
    document
}

fn join_or_dash(parts: impl Iterator<Item = String>) -> String {
    let text = parts.collect::<Vec<_>>().join(", ");
    if text.is_empty() { "-".into() } else { text }
}

fn format_seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

fn format_millis(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1000.0)
}

#[cfg(test)]
mod tests {
    use skep_service::probe::{Loss, NodePort};

    use super::*;

    fn value(count: u64, first: u64, last: u64) -> Value {
        Value { count, first: Duration::from_secs(first), last: Duration::from_secs(last) }
    }

    fn line(node: &str, port: Option<u16>, tally: Option<Tally>) -> Line {
        let place = NodePort { node: node.into(), address: "192.0.2.1".into(), port };
        Line { place, tally, closed: None, tasks: BTreeMap::new() }
    }

    fn report() -> ProbeReport {
        let mut good = Tally { sent: 100, answered: 99, ..Tally::default() };
        good.values.insert("nginx/1.22.1".into(), value(60, 0, 9));
        good.values.insert("nginx/1.26.3".into(), value(39, 5, 12));
        good.losses.insert(Loss::Reset, 1);
        (good.first_loss, good.last_loss) =
            (Some(Duration::from_secs(5)), Some(Duration::from_secs(5)));
        let mut bad = Tally { sent: 5, ..Tally::default() };
        bad.losses.insert(Loss::Refused, 5);
        let mut first = line("manager1", Some(8080), Some(good));
        first.tasks = BTreeMap::from([("web.1".into(), 50), ("web.2".into(), 49)]);
        ProbeReport {
            service: "web".into(),
            header: "Server".into(),
            lines: vec![first, line("worker1", Some(8080), Some(bad)), line("worker2", None, None)],
            watched: None,
            problems: vec!["worker1: nothing listens on port 8080".into()],
        }
    }

    #[test]
    fn a_node_that_does_not_answer_is_told_with_its_cause() {
        let report = report();
        insta::assert_snapshot!(report.to_text());
        insta::assert_snapshot!(report.describe_failure().unwrap(), @"1 of 2 nodes does not respond for web: worker1");
        insta::assert_snapshot!(format!("{:#}", report.to_json()));
    }

    #[test]
    fn what_was_lost_while_watching_is_the_last_line() {
        let mut report = report();
        report.lines.truncate(1);
        report.problems.clear();
        assert!(
            report.describe_failure().is_none(),
            "one loss in a hundred is reported, but not a failure"
        );
        report.watched = Some(Watched {
            time: Duration::from_secs(12),
            ended: Some(Ok(UpdateState::RollbackCompleted)),
        });
        insta::assert_snapshot!(report.to_text());
        assert_eq!(report.describe_failure().unwrap(), "1 of 100 requests were lost");
    }
}

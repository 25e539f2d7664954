//! The records of a run. Its report is a config, so that the status of the backups needs neither the target nor its password.

use std::collections::BTreeSet;

use anyhow::Result;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use skep_api::NAMESPACE_LABEL;

use super::{
    BACKUP_STACK, REPORT_LABEL,
    host::Host,
    records::{Record, format_records},
};

/// What a run has saved so far, and what has failed.
pub(super) struct Records<'a> {
    host: &'a Host,
    pub(super) all: Vec<Record>,
}

impl<'a> Records<'a> {
    pub(super) fn new(host: &'a Host) -> Self {
        Self { host, all: Vec::new() }
    }

    /// Records and logs the error of an `action`, if it has failed. The run continues with the rest.
    pub(super) fn add_failure<T>(&mut self, action: &str, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.add_error(format!("cannot {action}: {error:#}"))).ok()
    }

    pub(super) fn add_error(&mut self, text: String) {
        self.host.say(&text);
        self.all.push(Record::Error(text));
    }

    pub(super) fn has_errors(&self) -> bool {
        self.all.iter().any(Record::is_error)
    }
}

/// The reports of earlier runs.
pub(super) struct Reports {
    configs: Vec<Value>,
    /// The records of the last one, unless it was for another target.
    pub(super) last: Vec<Record>,
}

impl Reports {
    pub(super) async fn read(host: &Host, target: &str) -> Result<Self> {
        let configs: Vec<Value> = host.list("/configs", ("label", REPORT_LABEL)).await?;
        let newest = configs.iter().max_by_key(|config| config["Version"]["Index"].as_u64());
        let data = newest.and_then(|config| STANDARD.decode(config["Spec"]["Data"].as_str()?).ok());
        let text = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
        let head: Value =
            serde_json::from_str(text.lines().next().unwrap_or_default()).unwrap_or_default();
        let lines = text.lines().filter(|_| head["run"]["target"] == target);
        Ok(Self { last: lines.flat_map(serde_json::from_str).collect(), configs })
    }

    /// Replaces them with the report of the `task` that began at `time`.
    pub(super) async fn replace(
        &self,
        records: &Records<'_>,
        task: &str,
        target: &str,
        time: i64,
    ) -> Result<()> {
        let host = records.host;
        let head = json!({"run": {"task": task, "target": target, "time": time}});
        let text =
            format!("{head}\n{}", format_records(&merge_records(&records.all, &self.last, time)));
        let config = json!({
            "Name": format!("skep-backup-report.{time}.{task}"),
            "Labels": {REPORT_LABEL: "", NAMESPACE_LABEL: BACKUP_STACK},
            "Data": STANDARD.encode(text),
        });
        host.engine.post_json("/configs/create", &[], &config, &host.cancel).await?;
        for id in self.configs.iter().filter_map(|config| config["ID"].as_str()) {
            host.remove(&format!("/configs/{id}")).await?;
        }
        Ok(())
    }
}

/// Returns the records of a report. Snapshots without an index do not count, and after an error the report keeps the
/// `earlier` records of what this run has not saved.
fn merge_records(own: &[Record], earlier: &[Record], time: i64) -> Vec<Record> {
    let has_index = own.iter().any(|record| matches!(record, Record::Index { .. }));
    let mut merged = Vec::from_iter(own.iter().filter(|one| has_index || one.is_error()).cloned());
    if own.iter().any(Record::is_error) {
        let is_kept = |one: &&Record| {
            matches!(one, Record::Volume(_) | Record::Image(_) | Record::Succeeded(_))
        };
        merged.extend(earlier.iter().filter(is_kept).cloned());
    } else {
        merged.push(Record::Succeeded(time));
    }
    let mut seen = BTreeSet::new();
    merged.retain(|record| match record {
        Record::Volume(volume) => seen.insert(json!([volume.node, volume.name]).to_string()),
        other => seen.insert(json!(other).to_string()),
    });
    merged
}

#[cfg(test)]
mod tests {
    use super::{super::records::parse_records, *};

    #[test]
    fn a_failed_run_keeps_the_last_snapshot_of_each_volume() {
        let volume = |name, time| {
            format!(
                r#"{{"volume":{{"node":"n","name":"{name}","time":{time},"snapshot":"s","dump_of":null,"labels":null}}}}"#
            )
        };
        let [a1, b1, a2] = [volume("a", 1), volume("b", 1), volume("a", 2)];
        let index = r#"{"index":{"snapshot":"i"}}"#;
        let error = r#"{"error":"e"}"#;
        let parse = |lines: &[&str]| parse_records(lines.concat().as_bytes()).unwrap();
        let earlier = parse(&[&a1, &b1, index, r#"{"succeeded":1}"#]);
        for (own, expected) in [
            (&[&*a2, index][..], &[&*a2, index, r#"{"succeeded":2}"#][..]),
            (&[&a2, error, index], &[&a2, error, index, &b1, r#"{"succeeded":1}"#]),
            (&[&a2, error], &[error, &a1, &b1, r#"{"succeeded":1}"#]),
        ] {
            let merged = merge_records(&parse(own), &earlier, 2);
            assert_eq!(Vec::from_iter(format_records(&merged).lines()), expected);
        }
    }
}

//! Compares the results of both programs for a command.

use std::{collections::BTreeSet, fmt};

use serde_json::{Map, Value, json};

use super::{Line, Outcome, Twins};

/// The comparison of two results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Same,
    BothRefuse,
    /// An intentional difference: a row of `docs/differences.md` begins with this text.
    Documented(&'static str),
    Undocumented(String),
}

/// Intentional differences: words of the command, and the beginning of the row in
/// `docs/differences.md`.
pub const DIFFERENCES: &[(&[&str], &str)] = &[
    (&["--log-opt"], "`--log-opt` without `--log-driver`"),
    (&["--health-start-interval"], "`--health-start-interval` and `--max-concurrent`"),
    (&["--max-concurrent"], "`--health-start-interval` and `--max-concurrent`"),
    (&["--rollback-failure-action rollback"], "`--rollback-failure-action rollback`"),
    (&["--publish 0", "--publish-add 0"], "Publishes the container's port 0"),
    (
        &[
            "--name a --name=",
            "--name two --name=one",
            "--name=one --name t",
            "--name=one --name=one",
        ],
        "`--name` given twice",
    ),
    (&["--publish-rm"], "`--publish-rm` that matches nothing"),
    (&["--constraint-add", "--group-add"], "`--constraint-add` and `--group-add`"),
    (&["update -d --no-resolve-image --endpoint-mode DNSRR"], "`--endpoint-mode DNSRR`"),
    (&["--placement-pref-add", "--replicas-max-per-node"], FORCED),
];

/// The row for updates that skep forces. They must not differ otherwise.
const FORCED: &str = "A lower `--replicas-max-per-node`";

impl Twins {
    /// Compares two results. The engine rejects the services of commands in `refused`.
    pub fn verdict(&self, refused: &BTreeSet<String>) -> Verdict {
        let line = self.line.to_string();
        let difference = match (&self.docker, &self.skep) {
            (Outcome::Sent(docker), Outcome::Sent(skep)) => {
                let (docker, skep) = (normalize_spec(docker), normalize_spec(skep));
                if docker == skep {
                    return Verdict::Same;
                }
                let mut found = Vec::new();
                collect_differences(&mut found, "", &docker, &skep);
                found.join("; ")
            }
            (Outcome::Refused(_), Outcome::Refused(_)) => return Verdict::BothRefuse,
            (Outcome::Sent(_), Outcome::Refused(_)) if refused.contains(&line) => {
                return Verdict::BothRefuse;
            }
            (Outcome::Sent(_), Outcome::Refused(why)) => format!("skep refuses: {}", first(why)),
            (Outcome::Refused(why), Outcome::Sent(_)) => format!("docker refuses: {}", first(why)),
        };
        let is_forced = difference == ".TaskTemplate.ForceUpdate: null and 1.0";
        let is_known = |(words, row): &&(&[&str], &str)| {
            words.iter().any(|words| line.contains(words)) && (*row != FORCED || is_forced)
        };
        match DIFFERENCES.iter().find(is_known) {
            Some((_, row)) => Verdict::Documented(row),
            None => Verdict::Undocumented(difference),
        }
    }
}

fn first(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}

/// Normalizes a service's JSON as an engine does: removes empty and default values, and sorts
/// lists whose order does not matter to docker.
fn normalize_spec(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            let fields = map.iter().map(|(key, value)| (key.clone(), normalize_spec(value)));
            let fields = fields.filter(|(key, value)| !is_default(map, key, value));
            Value::Object(fields.collect())
        }
        Value::Array(list) => {
            let mut list: Vec<_> = list.iter().map(normalize_spec).collect();
            let is_variable = |text: &Value| text.as_str().is_some_and(|text| text.contains('='));
            if list.iter().all(Value::is_object) || list.iter().any(is_variable) {
                list.sort_by_key(Value::to_string);
            }
            list.into()
        }
        // 1 and 1.0 are equal.
        Value::Number(number) => json!(number.as_f64()),
        other => other.clone(),
    }
}

/// Fields for which zero differs from no value.
const POINTERS: [&str; 7] = [
    "Init",
    "Replicas",
    "MaxConcurrent",
    "TotalCompletions",
    "StopGracePeriod",
    "MaxAttempts",
    "Window",
];

fn is_default(map: &Map<String, Value>, key: &str, value: &Value) -> bool {
    // The default restart delay is five seconds.
    let is_pointer =
        || POINTERS.contains(&key) || (key == "Delay" && map.contains_key("Condition"));
    match value {
        Value::Null => true,
        Value::Bool(yes) => !yes && !is_pointer(),
        Value::Number(number) => number.as_f64() == Some(0.0) && !is_pointer(),
        Value::String(text) => match key {
            "Condition" => text.is_empty() || text == "any",
            "FailureAction" => text.is_empty() || text == "pause",
            "Order" => text.is_empty() || text == "stop-first",
            "Mode" => text.is_empty() || text == "vip",
            _ => text.is_empty(),
        },
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
    }
}

fn collect_differences(found: &mut Vec<String>, path: &str, docker: &Value, skep: &Value) {
    let (Value::Object(theirs), Value::Object(ours)) = (docker, skep) else {
        found.push(format!("{path}: {docker} and {skep}"));
        return;
    };
    for key in theirs.keys().chain(ours.keys()).collect::<BTreeSet<_>>() {
        if docker[key] != skep[key] {
            collect_differences(found, &format!("{path}.{key}"), &docker[key], &skep[key]);
        }
    }
}

/// Counts of the results, and undocumented differences.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counts {
    pub same: usize,
    pub both_refuse: usize,
    pub documented: usize,
    /// Each with its command.
    pub undocumented: Vec<String>,
}

impl Counts {
    pub(super) fn add(&mut self, line: &Line, verdict: Verdict) {
        match verdict {
            Verdict::Same => self.same += 1,
            Verdict::BothRefuse => self.both_refuse += 1,
            Verdict::Documented(_) => self.documented += 1,
            Verdict::Undocumented(difference) => {
                self.undocumented.push(format!("{line}\n    {difference}"));
            }
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { same, both_refuse, documented, undocumented } = self;
        let all = same + both_refuse + documented + undocumented.len();
        write!(
            f,
            "{all} lines: {same} same, {both_refuse} refused by both, {documented} documented, {} undocumented",
            undocumented.len()
        )
    }
}

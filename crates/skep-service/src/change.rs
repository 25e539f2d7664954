//! The differences between two `ServiceSpec`s, without the engine's defaults.

use std::{collections::BTreeMap, fmt};

use serde_json::{Map, Value, json};

use crate::{
    job_labels::forget_runs,
    mask::{conceal_value, has_encrypted_values, mask_value},
};

/// The label with the image of a service's previous version, whose own name for it has moved to another one.
pub const PREVIOUS_IMAGE_LABEL: &str = "skep.previous-image";

/// The label of a service whose update settings skep has chosen for one quick update.
pub(crate) const QUICK_LABEL: &str = "skep.quick-update";

/// Labels that plans ignore. Services that an earlier release has deployed can have the second one.
const IGNORED_LABELS: [&str; 2] = [PREVIOUS_IMAGE_LABEL, "skep.https.monitored"];

/// The fields of a container with variables or arguments.
const VALUE_FIELDS: [&str; 6] = [
    "Env",
    "Command",
    "Args",
    "Healthcheck.Test",
    "Labels.skep.backup.dump",
    "Labels.skep.backup.restore",
];

/// The lists of a container's files, each with the key of an object's name, and the object's kind.
const FILES: [(&str, &str, &str); 2] =
    [("Secrets", "SecretName", "secret"), ("Configs", "ConfigName", "config")];

/// The field shown when only a paused update resumes.
pub const PAUSED: &str = "UpdateStatus.State";

/// A changed field.
#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    /// `TaskTemplate.ContainerSpec.Image`
    pub field: String,
    /// The old value; `None` if missing.
    pub old: Option<Value>,
    /// The new value; `None` if removed.
    pub new: Option<Value>,
}

impl Change {
    /// The changed entries if both values are lists of strings, else the whole change. Variables
    /// and hosts are matched by name, words of a command by position.
    pub fn entries(&self) -> Vec<Change> {
        let texts = |value: &Option<Value>| -> Option<Vec<String>> {
            let list = value.as_ref()?.as_array()?;
            list.iter().map(|one| one.as_str().map(str::to_owned)).collect()
        };
        let (Some(old), Some(new)) = (texts(&self.old), texts(&self.new)) else {
            return vec![self.clone()];
        };
        let is_command = self.field.ends_with("Args") || self.field.ends_with("Command");
        let pairs = if is_command { by_place(&old, &new) } else { by_name(&old, &new) };
        let entry = |(old, new): (Option<&String>, Option<&String>)| Change {
            field: self.field.clone(),
            old: old.map(|text| text.as_str().into()),
            new: new.map(|text| text.as_str().into()),
        };
        let entries: Vec<_> =
            pairs.into_iter().filter(|(old, new)| old != new).map(entry).collect();
        // Only the order differs.
        if entries.is_empty() { vec![self.clone()] } else { entries }
    }

    /// Conceals variables and arguments, because no rule can tell which of them are secret.
    #[must_use]
    pub fn without_values(self) -> Self {
        let field = self.field.strip_prefix("TaskTemplate.ContainerSpec.").unwrap_or_default();
        if VALUE_FIELDS.contains(&field) { self.conceal() } else { self }
    }

    fn conceal(self) -> Self {
        let old = self
            .old
            .as_ref()
            .map(|old| conceal_value(&self.field, old, self.new.as_ref(), "(old)"));
        let new = self
            .new
            .as_ref()
            .map(|new| conceal_value(&self.field, new, self.old.as_ref(), "(new)"));
        Self { old, new, ..self }
    }

    /// The change with its secrets masked, as it is displayed. Take the [entries](Self::entries)
    /// first, because masked ones may be equal.
    #[must_use]
    pub fn masked(&self) -> Change {
        let mask = |value: &Option<Value>| value.as_ref().map(|one| mask_value(&self.field, one));
        Change { field: self.field.clone(), old: mask(&self.old), new: mask(&self.new) }
    }
}

impl fmt::Display for Change {
    /// `~ TaskTemplate.ContainerSpec.Image: "web:1" → "web:2"`; `+` for added, `-` for removed
    /// values. Secrets are masked, and long texts truncated around the first difference.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (list, _, kind) in FILES {
            let file = self.field.strip_prefix(&format!("TaskTemplate.ContainerSpec.{list}["));
            if let Some(file) = file.and_then(|file| file.strip_suffix(']')) {
                return write!(f, "~ {kind} {file} changed");
            }
        }
        let Change { field, old, new } = self.masked();
        let sign = match (&old, &new) {
            (None, Some(_)) => '+',
            (Some(_), None) => '-',
            _ => '~',
        };
        write!(f, "{sign} {field}: ")?;
        match (&old, &new) {
            (Some(old), Some(new)) => {
                let (old, new) = (old.to_string(), new.to_string());
                let same = old.chars().zip(new.chars()).take_while(|(old, new)| old == new);
                let same = same.count();
                write!(
                    f,
                    "{} → {}",
                    Truncation { text: &old, same },
                    Truncation { text: &new, same }
                )
            }
            (one, other) => {
                let value = one.as_ref().or(other.as_ref()).cloned().unwrap_or_default();
                write!(f, "{}", Truncation { text: &value.to_string(), same: 0 })
            }
        }
    }
}

type Pairs<'a> = Vec<(Option<&'a String>, Option<&'a String>)>;

fn by_place<'a>(old: &'a [String], new: &'a [String]) -> Pairs<'a> {
    (0..old.len().max(new.len())).map(|index| (old.get(index), new.get(index))).collect()
}

fn by_name<'a>(old: &'a [String], new: &'a [String]) -> Pairs<'a> {
    // The part that identifies an entry: `NAME` of `NAME=VALUE`, else the whole text, also for
    // hosts (`ADDRESS NAME`).
    let name = |text: &'a str| text.split('=').next().unwrap_or(text);
    let gone = old.iter().filter(|one| !new.contains(one));
    let mut added: Vec<_> = new.iter().filter(|one| !old.contains(one)).collect();
    let mut pairs: Pairs<'a> = Vec::new();
    for one in gone {
        let index = added.iter().position(|other| name(other) == name(one));
        pairs.push((Some(one), index.map(|index| added.remove(index))));
    }
    pairs.extend(added.into_iter().map(|one| (None, Some(one))));
    pairs
}

/// Maximum length of a text that is not truncated, in characters.
const LONGEST: usize = 80;

/// Number of characters before the first difference in truncated texts.
const BEFORE: usize = 20;

/// Truncates a text whose first `same` characters are unchanged.
struct Truncation<'a> {
    text: &'a str,
    same: usize,
}

impl fmt::Display for Truncation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let length = self.text.chars().count();
        let skipped = if length > LONGEST { self.same.saturating_sub(BEFORE) } else { 0 };
        let shown: String = self.text.chars().skip(skipped).take(LONGEST).collect();
        let begin = if skipped > 0 { "…" } else { "" };
        let end = if length - skipped > LONGEST { "…" } else { "" };
        write!(f, "{begin}{shown}{end}")
    }
}

/// The differences, in the order of fields. They have no texts of a service with values from encrypted files.
pub(crate) fn diff_specs(old: &Value, new: &Value) -> Vec<Change> {
    let is_secret = has_encrypted_values(old) || has_encrypted_values(new);
    let (mut left, mut right) = (BTreeMap::new(), BTreeMap::new());
    let [mut old, new] = [old, new].map(|spec| {
        let mut spec = normalize_spec("", spec);
        forget_runs(&mut spec);
        spec
    });
    let replaced = take_replaced_files(&mut old, &new);
    flatten_fields("", &old, &mut left);
    flatten_fields("", &new, &mut right);
    let mut fields: Vec<_> = left.keys().chain(right.keys()).cloned().collect();
    fields.sort();
    fields.dedup();
    fields.retain(|field| {
        field.strip_prefix("Labels.").is_none_or(|one| !IGNORED_LABELS.contains(&one))
    });
    let change = |field: String| {
        let (old, new) = (left.get(&field).cloned(), right.get(&field).cloned());
        let change = (old != new).then_some(Change { field, old, new })?;
        Some(if is_secret { change.conceal() } else { change })
    };
    fields.into_iter().filter_map(change).chain(replaced).collect()
}

/// Returns one change for each file that comes from another secret or config now, and applies it to `old`.
fn take_replaced_files(old: &mut Value, new: &Value) -> Vec<Change> {
    let mut changes = Vec::new();
    for (list, key, _) in FILES {
        let path = format!("/TaskTemplate/ContainerSpec/{list}");
        for own in old.pointer_mut(&path).and_then(Value::as_array_mut).into_iter().flatten() {
            let Some(file) = own["File"]["Name"].as_str() else { continue };
            let mut others = new.pointer(&path).and_then(Value::as_array).into_iter().flatten();
            if let Some(other) = others
                .find(|other| other["File"]["Name"] == file)
                .filter(|other| other[key] != own[key])
            {
                let field = format!("TaskTemplate.ContainerSpec.{list}[{file}]");
                let old = Some(std::mem::replace(&mut own[key], other[key].clone()));
                changes.push(Change { field, old, new: Some(other[key].clone()) });
            }
        }
    }
    changes
}

/// Makes an update replace all tasks.
pub(crate) fn force_update(spec: &mut Value) {
    let count = &mut spec["TaskTemplate"]["ForceUpdate"];
    *count = (count.as_u64().unwrap_or_default() + 1).into();
}

/// Whether an update changes the distribution of tasks, but would replace none. If only the placement differs, Swarm keeps
/// all tasks that satisfy its constraints (swarmkit, `IsTaskDirty`).
pub(crate) fn is_ignored_placement(changes: &[Change]) -> bool {
    let mut of_tasks = changes.iter().filter(|one| one.field.starts_with("TaskTemplate."));
    let limit = |value: &Option<Value>| value.as_ref().and_then(Value::as_u64).unwrap_or(u64::MAX);
    let moves_tasks = |one: &Change| match one.field.strip_prefix("TaskTemplate.Placement.") {
        Some("MaxReplicas") => limit(&one.new) < limit(&one.old),
        Some(field) => field.starts_with("Preferences") && one.new.is_some(),
        None => false,
    };
    of_tasks.clone().all(|one| one.field.starts_with("TaskTemplate.Placement."))
        && of_tasks.any(moves_tasks)
}

/// A spec without empty values, the engine's defaults, and IDs of secrets and configs, whose names
/// remain.
fn normalize_spec(field: &str, value: &Value) -> Value {
    match value {
        // Without a number of replicas, the engine uses 1. For jobs, each of the two numbers
        // defaults to the other.
        Value::Object(map) if field == "Replicated" && !map.contains_key("Replicas") => {
            json!({"Replicas": 1})
        }
        Value::Object(map) if field == "ReplicatedJob" => {
            let given = |key: &str| map.get(key).filter(|count| !count.is_null()).cloned();
            let at_once = given("MaxConcurrent").unwrap_or_else(|| 1.into());
            let total = given("TotalCompletions").unwrap_or_else(|| at_once.clone());
            json!({"MaxConcurrent": at_once, "TotalCompletions": total})
        }
        // Their keys are user-defined, and empty values are significant.
        Value::Object(_) if matches!(field, "Labels" | "Options" | "Sysctls" | "DriverOpts") => {
            value.clone()
        }
        Value::Object(map) => {
            let kept = map.iter().filter_map(|(key, value)| {
                let value = normalize_spec(key, value);
                (!says_nothing(field, key, &value)).then(|| (key.clone(), value))
            });
            Value::Object(kept.collect::<Map<_, _>>())
        }
        Value::Array(list) => {
            let mut list: Vec<Value> = list.iter().map(|value| normalize_spec("", value)).collect();
            // docker sends the files of a secret in random order.
            if matches!(field, "Secrets" | "Configs") {
                list.sort_by_cached_key(|file| format!("{} {}", file["File"]["Name"], file));
            }
            Value::Array(list)
        }
        // Engines return 1.0 as 1.
        Value::Number(number) if number.is_f64() => {
            let shortest = number.as_f64().map(|number| number.to_string());
            shortest.and_then(|text| text.parse().ok()).unwrap_or_else(|| value.clone())
        }
        other => other.clone(),
    }
}

/// Defaults are those of moby's `daemon/cluster/convert`.
fn says_nothing(parent: &str, key: &str, value: &Value) -> bool {
    // Fields in which zero or false differs from no value.
    if matches!(
        (parent, key),
        (_, "Replicas" | "MaxConcurrent" | "TotalCompletions" | "Init" | "StopGracePeriod")
            | ("UpdateConfig" | "RollbackConfig", "Parallelism")
            | ("RestartPolicy", "Delay")
    ) {
        return value.is_null();
    }
    // The service mode, which is an empty object.
    if parent == "Mode" {
        return value.is_null();
    }
    let default = match (parent, key) {
        (_, "SecretID" | "ConfigID") | ("CredentialSpec", "Config") => return true,
        // A Docker Desktop option, which swarms do not store.
        (_, "Consistency") => return true,
        ("ContainerSpec", "Isolation") => "default",
        ("TaskTemplate", "Runtime") => "container",
        ("EndpointSpec", "Mode") => "vip",
        ("UpdateConfig" | "RollbackConfig", "FailureAction") => "pause",
        ("UpdateConfig" | "RollbackConfig", "Order") => "stop-first",
        ("RestartPolicy", "Condition") => "any",
        _ => "",
    };
    match value {
        Value::Null => true,
        Value::Bool(yes) => !yes,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty() || text == default,
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
    }
}

/// Flattens a value to one entry per field. List members are identified by their name.
fn flatten_fields(field: &str, value: &Value, out: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(map) if !map.is_empty() => {
            for (key, value) in map {
                let dot = if field.is_empty() { "" } else { "." };
                flatten_fields(&format!("{field}{dot}{key}"), value, out);
            }
        }
        Value::Array(list) if list.iter().any(Value::is_object) => {
            for (index, value) in list.iter().enumerate() {
                let named = ["Target", "SecretName", "ConfigName", "Name", "TargetPort"];
                let name = named.iter().find_map(|key| match value.get(*key)? {
                    Value::String(name) => Some(name.clone()),
                    other => Some(other.to_string()),
                });
                let mut place = format!("{field}[{}]", name.unwrap_or_else(|| index.to_string()));
                // Duplicates: the same secret in two files, a port published twice.
                let inside = |place: &str, out: &BTreeMap<String, Value>| {
                    out.keys().any(|known| known.starts_with(place))
                };
                if inside(&place, out) {
                    place = format!("{field}[{index}]");
                }
                flatten_fields(&place, value, out);
            }
        }
        _ if field.is_empty() => {}
        other => {
            out.insert(field.to_owned(), other.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encrypted_values_on_either_side_hide_the_texts_of_both() {
        let spec = |value: &str, label: &str| {
            let container = json!({"Labels": {label: "true"}, "Args": [value], "Env": ["A=hunter", format!("B={value}")]});
            json!({"Labels": {"a": value}, "TaskTemplate": {"ContainerSpec": container}})
        };
        let encrypted = spec("hunter1=", crate::mask::ENCRYPTED_LABEL);
        let plain = spec("hunter2=", "other");
        for changes in [diff_specs(&encrypted, &plain), diff_specs(&plain, &encrypted)] {
            assert!(!format!("{changes:?}").contains("hunter"), "{changes:?}");
            let variables = changes.iter().find(|one| one.field.ends_with("Env")).unwrap();
            let lines = Vec::from_iter(variables.entries().iter().map(Change::to_string));
            assert_eq!(lines, [r#"~ TaskTemplate.ContainerSpec.Env: "B=…(old)" → "B=…(new)""#]);
        }
    }

    #[test]
    fn the_engines_defaults_are_not_changes() {
        let asked = json!({"Mode": {"Replicated": {"Replicas": 2}}, "TaskTemplate": {
            "ContainerSpec": {"Image": "a", "Privileges": {"CredentialSpec": null}},
            "Resources": {}, "Placement": {}}, "UpdateConfig": {"Parallelism": 1, "Order": ""},
            "EndpointSpec": {}});
        let kept = json!({"Mode": {"Replicated": {"Replicas": 2}}, "TaskTemplate": {
            "ContainerSpec": {"Image": "a", "Isolation": "default"}, "Runtime": "container",
            "ForceUpdate": 0}, "UpdateConfig": {"Parallelism": 1, "Order": "stop-first",
            "FailureAction": "pause", "MaxFailureRatio": 0}, "EndpointSpec": {"Mode": "vip"}});
        assert_eq!(diff_specs(&kept, &asked), []);
    }

    #[test]
    fn nothing_zero_and_false_are_told_apart_where_it_matters() {
        let mode = |mode| json!({"Mode": mode});
        let replicas = |count| mode(json!({"Replicated": {"Replicas": count}}));
        assert_eq!(diff_specs(&replicas(0), &replicas(1)).len(), 1);
        assert_eq!(diff_specs(&replicas(1), &mode(json!({"Replicated": {}}))), []);
        assert_eq!(diff_specs(&mode(json!({"Global": {}})), &replicas(1)).len(), 2);
        let init = |init| json!({"ContainerSpec": {"Init": init}});
        assert_eq!(diff_specs(&init(json!(null)), &init(json!(false))).len(), 1);
    }

    #[test]
    fn what_means_something_though_it_is_empty_is_a_change() {
        let labels = |labels| json!({"Labels": labels});
        assert_eq!(diff_specs(&labels(json!({})), &labels(json!({"a": ""}))).len(), 1);
        let update = |count| json!({"UpdateConfig": {"Parallelism": count}});
        assert_eq!(diff_specs(&update(json!(null)), &update(json!(0))).len(), 1);
        let restart = |delay| json!({"RestartPolicy": {"Delay": delay}});
        assert_eq!(diff_specs(&restart(json!(null)), &restart(json!(0))).len(), 1);
    }

    #[test]
    fn files_of_secrets_are_in_no_order() {
        let file = |name: &str| json!({"File": {"Name": name}, "SecretName": "s"});
        let secrets = |names: [&str; 2]| json!({"Secrets": names.map(file)});
        assert_eq!(diff_specs(&secrets(["a", "b"]), &secrets(["b", "a"])), []);
        assert_eq!(diff_specs(&secrets(["a", "b"]), &secrets(["c", "a"])).len(), 1);
    }

    #[test]
    fn the_entry_that_differs_is_shown() {
        let shown = |field: &str, old: Value, new: Value| {
            let change = Change { field: field.into(), old: Some(old), new: Some(new) };
            change.entries().iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
        };
        let long = "x".repeat(90);
        let address = format!("ADDRESS={long}");
        insta::assert_snapshot!(
            [
                shown("Env", json!([address, "N=1", "OLD=1"]), json!([address, "N=2", "NEW=1"])),
                shown("Args", json!(["sleep", "1d", "-v"]), json!(["sleep", "2d"])),
                shown("Hosts", json!(["10.0.0.1 a", "10.0.0.2 b"]), json!(["10.0.0.1 a"])),
                shown("Groups", json!(["1", "2"]), json!(["2", "1"])),
                shown("Image", json!(format!("{long}:1")), json!(format!("{long}:2"))),
                shown("User", json!("0"), json!("1000")),
            ]
            .join("\n")
        );
    }

    #[test]
    fn secrets_are_masked_before_a_text_is_cut() {
        let env = |url: &str| Some(json!(["A=1", "KEY=a", format!("URL=https://a:{url}@host/")]));
        let change = |old, new| Change { field: "Env".into(), old, new };
        let changed = change(env("old"), env(&"x".repeat(90))).entries();
        let shown: Vec<_> = changed.iter().map(ToString::to_string).collect();
        assert_eq!(shown, [r#"~ Env: "URL=https://…@host/" → "URL=https://…@host/""#]);
        let added = change(None, env(&"x".repeat(90))).to_string();
        assert_eq!(added, r#"+ Env: ["A=1","KEY=…","URL=https://…@host/"]"#);
    }

    #[test]
    fn a_change_says_which_field() {
        let port = |port| json!({"Ports": [{"TargetPort": 80, "PublishedPort": port}]});
        let found = diff_specs(&port(8080), &port(8081));
        assert_eq!(
            found,
            [Change {
                field: "Ports[80].PublishedPort".into(),
                old: Some(8080.into()),
                new: Some(8081.into()),
            }]
        );
    }
}

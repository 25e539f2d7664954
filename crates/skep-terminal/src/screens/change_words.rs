//! The changed fields of a service in words: `new image`, `variable PORT changed`.

use serde_json::Value;
use skep_service::{
    readiness::TASK_DIRECTORY,
    stack::{Change, PAUSED},
};

/// The most columns of a plan's line.
pub(crate) const MAX_WIDTH: usize = 100;

/// The label that repeats the image of a stack's service.
const IMAGE_LABEL: &str = "Labels.com.docker.stack.image";

/// Fields that stand for everything below them, and their names. Others are named by their last key.
const NOUNS: [(&str, &str); 23] = [
    ("Args", "command"),
    ("Command", "entrypoint"),
    ("Dir", "working directory"),
    ("Healthcheck", "health check"),
    ("Hosts", "extra hosts"),
    ("DNSConfig", "DNS settings"),
    ("Privileges", "security options"),
    ("CapabilityAdd", "capabilities"),
    ("CapabilityDrop", "capabilities"),
    ("Sysctls", "sysctls"),
    ("Ulimits", "ulimits"),
    ("LogDriver", "logging"),
    ("Networks", "networks"),
    ("RestartPolicy", "restart policy"),
    ("Resources.Limits.MemoryBytes", "memory limit"),
    ("Resources.Limits.NanoCPUs", "CPU limit"),
    ("Resources.Reservations", "reservations"),
    ("Resources", "limits"),
    ("Placement", "placement"),
    ("UpdateConfig", "update settings"),
    ("RollbackConfig", "rollback settings"),
    ("EndpointSpec.Mode", "endpoint mode"),
    ("Mode", "number of tasks"),
];

/// Lists whose members have names, and the noun for a member.
const MEMBERS: [(&str, &str); 4] = [
    ("Mounts[", "mount"),
    ("Secrets[", "secret"),
    ("Configs[", "config"),
    ("EndpointSpec.Ports[", "port"),
];

/// Describes changes, each thing once. Names no values except images and replicas, and therefore no secrets.
pub fn describe_changes(changes: &[Change]) -> Vec<String> {
    let mut things: Vec<(String, &str)> = Vec::new();
    for (noun, verb) in changes.iter().flat_map(|change| list_things(change, changes)) {
        match things.iter_mut().find(|(known, _)| *known == noun) {
            Some((_, known)) if *known == "changed" => *known = verb,
            Some(_) => {}
            None => things.push((noun, verb)),
        }
    }
    things.into_iter().map(|(noun, verb)| format!("{noun} {verb}").trim_end().into()).collect()
}

/// Returns the things that a change is about, each with a verb, which may be empty.
fn list_things(change: &Change, all: &[Change]) -> Vec<(String, &'static str)> {
    let Change { field, old, new } = change;
    let short = field.strip_prefix("TaskTemplate.").unwrap_or(field);
    let short = short.strip_prefix("ContainerSpec.").unwrap_or(short);
    let verb = choose_verb(old.is_some(), new.is_some());
    let thing = match (short, old, new) {
        ("Env", ..) => return list_variables(change),
        (IMAGE_LABEL, ..) if all.iter().any(|one| one.field.ends_with("ContainerSpec.Image")) => {
            return Vec::new();
        }
        // The label with the host names has another key in a route with a path or with rules.
        _ if is_about_hosts(change)
            && all.iter().any(|one| is_about_hosts(one) && (&one.new, &one.old) == (old, new)) =>
        {
            return Vec::new();
        }
        // The service's own check takes the place of the automatic one.
        _ if short.contains(TASK_DIRECTORY)
            && new.is_none()
            && all
                .iter()
                .any(|one| one.field.ends_with("Healthcheck.Test") && one.new.is_some()) =>
        {
            return Vec::new();
        }
        ("Image", ..) => (describe_image(change), ""),
        ("Mode.Replicated.Replicas", Some(old), Some(new)) => {
            (format!("replicas {old} → {new}"), "")
        }
        ("ForceUpdate", ..) => ("restart".into(), ""),
        (PAUSED, ..) => ("paused update".into(), "resumed"),
        _ if change.is_pin() => ("pinned to the node of its data".into(), ""),
        _ => name_field(short, verb),
    };
    vec![thing]
}

fn is_about_hosts(change: &Change) -> bool {
    change.field.starts_with("Labels.skep.https.") && change.field.ends_with("hosts")
}

fn name_field(field: &str, verb: &'static str) -> (String, &'static str) {
    if let Some(label) = field.strip_prefix("Labels.") {
        return (format!("label {label}"), verb);
    }
    for (list, noun) in MEMBERS {
        let Some(rest) = field.strip_prefix(list) else { continue };
        let (name, key) = rest.rsplit_once(']').unwrap_or((rest, ""));
        // A member that comes or goes has the key of its name. Other keys come and go in one that stays.
        let is_whole = [".Target", ".TargetPort", ".SecretName", ".ConfigName"].contains(&key);
        let noun =
            if name == TASK_DIRECTORY { "health check".into() } else { format!("{noun} {name}") };
        return (noun, if is_whole { verb } else { "changed" });
    }
    let is_below = |name: &str| {
        field.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    match NOUNS.iter().find(|(name, _)| is_below(name)) {
        Some((_, noun)) => ((*noun).into(), "changed"),
        None => (split_words(field.rsplit('.').next().unwrap_or(field)), "changed"),
    }
}

fn choose_verb(was_there: bool, is_there: bool) -> &'static str {
    match (was_there, is_there) {
        (false, true) => "added",
        (true, false) => "removed",
        _ => "changed",
    }
}

fn list_variables(Change { old, new, .. }: &Change) -> Vec<(String, &'static str)> {
    fn list(value: Option<&Value>) -> Vec<&str> {
        value.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).collect()
    }
    fn name(variable: &str) -> &str {
        variable.split_once('=').map_or(variable, |(name, _)| name)
    }
    let (old, new) = (list(old.as_ref()), list(new.as_ref()));
    let differing = new.iter().chain(&old).filter(|one| old.contains(one) != new.contains(one));
    let describe = |variable: &&str| {
        let is_in = |all: &[&str]| all.iter().any(|one| name(one) == name(variable));
        (format!("variable {}", name(variable)), choose_verb(is_in(&old), is_in(&new)))
    };
    let things: Vec<_> = differing.map(describe).collect();
    if things.is_empty() { vec![("order of variables".into(), "changed")] } else { things }
}

/// Names the new image, unless only its content is new: digests, and the names that skep derives from them, say nothing.
fn describe_image(Change { old, new, .. }: &Change) -> String {
    fn name(image: Option<&Value>) -> &str {
        let image = image.and_then(Value::as_str).unwrap_or_default();
        image.split_once('@').map_or(image, |(name, _)| name)
    }
    match name(new.as_ref()) {
        new if new == name(old.as_ref()) || new.starts_with("localhost:0/") => "new image".into(),
        new => format!("new image {new}"),
    }
}

/// `StopGracePeriod` becomes `stop grace period`, and `TTY` `tty`.
fn split_words(key: &str) -> String {
    let mut words = String::new();
    let mut follows_lower = false;
    for letter in key.chars() {
        if letter.is_uppercase() && follows_lower {
            words.push(' ');
        }
        follows_lower = letter.is_lowercase();
        words.extend(letter.to_lowercase());
    }
    words
}

/// Breaks a line at spaces, if possible after a comma, and indents the continuations. A word is never broken.
pub(crate) fn wrap_line(line: &str, width: usize) -> Vec<String> {
    let depth = line.len() - line.trim_start().len();
    let mut lines = Vec::new();
    let mut current = " ".repeat(depth);
    let pieces = line.trim_start().split_inclusive(", ").flat_map(|piece| {
        match depth + 4 + piece.chars().count() > width {
            true => piece.split_inclusive(' ').collect(),
            false => vec![piece],
        }
    });
    for piece in pieces {
        let is_full = current.chars().count() + piece.trim_end().chars().count() > width;
        if is_full && !current.trim().is_empty() {
            lines.push(current.trim_end().to_owned());
            current = " ".repeat(depth + 4);
        }
        current += piece;
    }
    lines.push(current);
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Fields that begin with a dot are the container's.
    fn describe(changes: &[(&str, Value, Value)]) -> String {
        let change = |(field, old, new): &(&str, Value, Value)| Change {
            field: match field.starts_with('.') {
                true => format!("TaskTemplate.ContainerSpec{field}"),
                false => (*field).into(),
            },
            old: Some(old.clone()).filter(|value| !value.is_null()),
            new: Some(new.clone()).filter(|value| !value.is_null()),
        };
        describe_changes(&Vec::from_iter(changes.iter().map(change))).join(", ")
    }

    #[test]
    fn an_image_is_named_only_if_its_name_says_something() {
        for (old, new, expected) in [
            ("localhost:0/web:01", "localhost:0/web:next", "new image"),
            ("web:1@sha256:01", "web:1@sha256:02", "new image"),
            ("web:1@sha256:01", "web:2@sha256:02", "new image web:2"),
        ] {
            let both = [IMAGE_LABEL, ".Image"].map(|field| (field, json!(old), json!(new)));
            assert_eq!(describe(&both), expected);
        }
    }

    #[test]
    fn variables_are_named_without_their_values() {
        let variables = |old, new| describe(&[(".Env", old, new)]);
        assert_eq!(
            variables(json!(["A=1", "PORT=1", "OLD"]), json!(["A=1", "PORT=2", "NEW=a=b"])),
            "variable PORT changed, variable NEW added, variable OLD removed"
        );
        assert_eq!(variables(json!(null), json!(["A=1"])), "variable A added");
        assert_eq!(variables(json!(["A", "B"]), json!(["B", "A"])), "order of variables changed");
    }

    #[test]
    fn the_mount_of_the_automatic_check_is_part_of_that_check() {
        let fields = [".Healthcheck.Test", ".Mounts[/.skep-health].Target"];
        assert_eq!(
            describe(&fields.map(|one| (one, json!(null), json!("x")))),
            "health check added"
        );
        let replaced = [(fields[0], json!("x"), json!("y")), (fields[1], json!("x"), json!(null))];
        assert_eq!(describe(&replaced), "health check changed");
    }

    #[test]
    fn the_fields_of_one_thing_are_one_change() {
        let added = |field| (field, json!(null), json!("x"));
        let pin = json!(["node.labels.skep.volume.db==here"]);
        let changes = [
            added(".Mounts[/data].Source"),
            added(".Mounts[/data].Target"),
            added(".Mounts[/data].Type"),
            added(".Mounts[/site].ReadOnly"),
            (".Secrets[token]", json!("a"), json!("a.2")),
            added(".Healthcheck.Interval"),
            added(".Healthcheck.Test"),
            added(".StopGracePeriod"),
            ("EndpointSpec.Ports[80].TargetPort", json!(80), json!(null)),
            added("Labels.a.b"),
            ("Mode.Replicated.Replicas", json!(1), json!(3)),
            ("TaskTemplate.Placement.Constraints", json!(null), pin),
        ];
        assert_eq!(
            describe(&changes),
            "mount /data added, mount /site changed, secret token changed, health check changed, \
             stop grace period changed, port 80 removed, label a.b added, replicas 1 → 3, pinned \
             to the node of its data"
        );
    }
}

//! Limits that a swarm's managers enforce for services, networks, secrets and configs. Managers reject an object at
//! its creation, when half of a stack may exist already; this module checks them first.
//!
//! Source: swarmkit `manager/controlapi` (`service.go`, `common.go`) and `manager/constraint`.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{
    Kind,
    api::{EndpointMode, EndpointSpec, Mount, PublishedPort, raw_spec},
    spec::{image, is_job},
};

/// A value in a service's specification that managers reject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// The key in a Compose file, relative to the service: `healthcheck.interval`.
    pub(crate) key: &'static str,
    /// The invalid entry, if there are several: one constraint, one target.
    pub(crate) value: String,
    pub(crate) problem: String,
    pub(crate) fix: &'static str,
}

fn new_refusal(key: &'static str, value: &str, problem: String, fix: &'static str) -> Refusal {
    Refusal { key, value: value.into(), problem, fix }
}

/// All values in a `ServiceSpec` that managers reject.
pub(crate) fn find_refusals(spec: &Value) -> Vec<Refusal> {
    let task = &spec["TaskTemplate"];
    let container = &task["ContainerSpec"];
    let mut found = Vec::new();
    found.extend(check_image(container));
    found.extend(check_templates(container));
    found.extend(
        raw_spec::read_placement(spec).constraints.iter().filter_map(|one| check_constraint(one)),
    );
    found.extend(check_resources(&task["Resources"]));
    found.extend(check_health(&container["Healthcheck"]));
    for (key, what) in [("volumes", "Mounts"), ("secrets", "Secrets"), ("configs", "Configs")] {
        found.extend(check_duplicate_targets(key, &container[what]));
    }
    found.extend(check_endpoint(&raw_spec::read_endpoint(spec)));
    if is_job(spec) && !spec["UpdateConfig"].is_null() {
        let problem = "jobs do not support rolling updates".into();
        found.push(new_refusal("deploy.update_config", "", problem, "remove it"));
    }
    found
}

fn list_members(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn check_image(container: &Value) -> Option<Refusal> {
    let name = container["Image"].as_str().unwrap_or_default();
    let problem = || format!("invalid image name `{name}`");
    (!image::is_name(name)).then(|| new_refusal("image", "", problem(), "write NAME:TAG"))
}

/// Go templates that a swarm cannot evaluate, which it checks when a service is created.
fn check_templates(container: &Value) -> impl Iterator<Item = Refusal> {
    let variables = list_members(&container["Env"]).filter_map(|one| one.as_str()?.split_once('='));
    let variables = variables.map(|(_, value)| ("environment", value));
    let mounts = Mount::list(container).flat_map(|mount| [mount.source, mount.target]);
    let mounts = mounts.map(|path| ("volumes", path));
    let hostname = container["Hostname"].as_str().map(|name| ("hostname", name));
    variables.chain(mounts).chain(hostname).filter_map(|(key, text)| {
        let problem = template_problem(text)?;
        let fix = "supported fields are .Service.Name, .Node.Hostname, .Task.Slot and similar";
        Some(new_refusal(key, text, problem, fix))
    })
}

fn template_problem(text: &str) -> Option<String> {
    const FIELDS: [&str; 14] = [
        ".",
        ".Service",
        ".Service.ID",
        ".Service.Name",
        ".Service.Labels",
        ".Node",
        ".Node.ID",
        ".Node.Hostname",
        ".Node.Platform",
        ".Node.Platform.Architecture",
        ".Node.Platform.OS",
        ".Task.ID",
        ".Task.Name",
        ".Task.Slot",
    ];
    // Any other single word is an unknown function.
    const WORDS: [&str; 6] = ["else", "end", "break", "continue", "true", "false"];
    let mut rest = text;
    while let Some((_, action)) = rest.split_once("{{") {
        let Some((action, after)) = action.split_once("}}") else {
            return Some(format!("`{{{{` is not closed in `{text}`"));
        };
        // Skip templates with strings, variables or blocks, because a dot can have any meaning in
        // them.
        if action.contains(['"', '`', '$']) || action.contains("with") || action.contains("range") {
            return None;
        }
        let name = action.trim_matches([' ', '-']);
        let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if is_name && !WORDS.contains(&name) {
            return Some(format!("unknown function `{name}` in `{text}`"));
        }
        let mut words = action.split([' ', '(', ')', '|']).filter(|word| word.starts_with('.'));
        if let Some(word) = words.find(|word| !FIELDS.contains(word)) {
            return Some(format!("unknown field `{word}` in `{text}`"));
        }
        rest = after;
    }
    None
}

/// `node.labels.zone == a`
fn check_constraint(text: &str) -> Option<Refusal> {
    let key = |text: &str| {
        let inner = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let first = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
        first && text.len() > 1 && text.bytes().all(inner)
    };
    let value = |text: &str| {
        let inner = |c: char| c.is_ascii_alphanumeric() || r":-_ .*()?+[]\^$|/".contains(c);
        !text.is_empty() && text.chars().all(inner)
    };
    let both = text.split_once("==").or_else(|| text.split_once("!="));
    if both.is_some_and(|(one, other)| key(one.trim()) && value(other.trim())) {
        return None;
    }
    let problem = format!("invalid constraint `{text}`");
    Some(new_refusal(
        "deploy.placement.constraints",
        text,
        problem,
        "write KEY==VALUE or KEY!=VALUE",
    ))
}

fn check_resources(resources: &Value) -> impl Iterator<Item = Refusal> {
    // The swarm's minimum: a thousandth of a processor, and 4 MiB.
    const CPU: (&str, i64, &str) = ("NanoCPUs", 1_000_000, "0.001 processors");
    const MEMORY: (&str, i64, &str) = ("MemoryBytes", 4 << 20, "4M");
    let amounts = [
        ("deploy.resources.limits.cpus", "Limits", CPU),
        ("deploy.resources.limits.memory", "Limits", MEMORY),
        ("deploy.resources.reservations.cpus", "Reservations", CPU),
        ("deploy.resources.reservations.memory", "Reservations", MEMORY),
    ];
    amounts.into_iter().filter_map(|(key, kind, (amount, least, words))| {
        let given = resources[kind][amount].as_i64()?;
        let is_less = given != 0 && given < least;
        let problem = || format!("the minimum is {words}");
        is_less.then(|| new_refusal(key, "", problem(), "use a higher value, or remove it"))
    })
}

fn check_health(check: &Value) -> impl Iterator<Item = Refusal> {
    let times = [
        ("healthcheck.interval", "Interval"),
        ("healthcheck.timeout", "Timeout"),
        ("healthcheck.start_period", "StartPeriod"),
        ("healthcheck.start_interval", "StartInterval"),
    ];
    times.into_iter().filter_map(|(key, time)| {
        let given = check[time].as_i64()?;
        let problem = || "health check times must be at least 1ms".into();
        (1..1_000_000).contains(&given).then(|| new_refusal(key, "", problem(), "use 1ms or more"))
    })
}

/// Mounts with the same target.
fn check_duplicate_targets(key: &'static str, list: &Value) -> impl Iterator<Item = Refusal> {
    let mut seen = BTreeSet::new();
    let targets = list_members(list)
        .filter_map(|one| one["Target"].as_str().or(one["File"]["Name"].as_str()));
    let again: Vec<_> = targets.filter(|target| !seen.insert(*target)).collect();
    again.into_iter().map(move |target| {
        let problem = format!("duplicate target `{target}` in the container");
        new_refusal(key, target, problem, "use a different `target` for each")
    })
}

fn check_endpoint(endpoint: &EndpointSpec) -> Vec<Refusal> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::new();
    for port @ PublishedPort { published_port: published, protocol, .. } in &endpoint.ports {
        if endpoint.mode == EndpointMode::Dnsrr && port.is_mesh() {
            let problem = "a service in dnsrr mode cannot publish ports in the routing mesh";
            let fix = "publish them with `mode: host`, or remove `endpoint_mode`";
            found.push(new_refusal("deploy.endpoint_mode", "", problem.into(), fix));
            break;
        }
        if *published != 0 && !seen.insert((published, protocol)) {
            let problem = format!("port {published}/{protocol} is published twice");
            found.push(new_refusal("ports", &published.to_string(), problem, "use another port"));
        }
    }
    found
}

/// Why a name is invalid in a swarm; `None` if it is valid.
pub(crate) fn name_problem(kind: Kind, name: &str) -> Option<String> {
    let is_file = matches!(kind, Kind::Secret | Kind::Config);
    let (most, signs) = if is_file { (64, "-_.") } else { (63, "-_") };
    if name.len() > most {
        let length = name.len();
        return Some(format!(
            "the {kind} name `{name}` has {length} characters; the limit is {most}"
        ));
    }
    let plain = |c: char| c.is_ascii_alphanumeric();
    let inner = |c: char| plain(c) || signs.contains(c);
    let is_right = name.starts_with(plain) && name.ends_with(plain) && name.chars().all(inner);
    (!is_right).then(|| {
        let signs = if is_file { "`-`, `_` and `.`" } else { "`-` and `_`" };
        format!("invalid {kind} name `{name}`: use letters and digits, with {signs} between them")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn refused(spec: &Value) -> String {
        let line = |one: Refusal| format!("{} [{}] {}\n", one.key, one.value, one.problem);
        find_refusals(spec).into_iter().map(line).collect()
    }

    #[test]
    fn everything_is_told_at_once() {
        let port =
            |port, mode| json!({"PublishedPort": port, "Protocol": "tcp", "PublishMode": mode});
        let spec = json!({"TaskTemplate": {
            "ContainerSpec": {
                "Image": "busybox:",
                "Healthcheck": {"Interval": 500_000, "Timeout": 0, "StartPeriod": 1_000_000, "StartInterval": 1},
                "Mounts": [{"Target": "/a"}, {"Target": "/b"}, {"Target": "/a"}],
                "Secrets": [{"File": {"Name": "s"}}, {"File": {"Name": "s"}}],
                "Configs": [{"File": {"Name": "s"}}, {"Runtime": {}}, {"Runtime": {}}],
            },
            "Placement": {"Constraints": ["a=b", "node.role == worker", "node.labels.x!=a b", "x==1", "ab==", "ab==ü"]},
            "Resources": {"Limits": {"NanoCPUs": 1, "MemoryBytes": 4_194_303}, "Reservations": {"NanoCPUs": 0, "MemoryBytes": 4_194_304}}},
            "Mode": {"GlobalJob": {}}, "UpdateConfig": {"Parallelism": 1},
            "EndpointSpec": {"Ports": [port(80, "host"), port(80, "host"), port(0, "ingress"), port(0, "ingress")]}});
        insta::assert_snapshot!(refused(&spec));
        let mut dnsrr = json!({"TaskTemplate": {"ContainerSpec": {"Image": "a"}},
            "EndpointSpec": {"Mode": "dnsrr", "Ports": [port(80, "ingress")]}});
        assert!(refused(&dnsrr).starts_with("deploy.endpoint_mode"));
        dnsrr["EndpointSpec"]["Ports"][0]["PublishMode"] = "host".into();
        assert_eq!(refused(&dnsrr), "");
    }

    #[test]
    fn templates_are_those_of_a_swarm() {
        for text in [
            "a",
            "}}",
            "{{.Node.Hostname}}-{{ .Task.Slot }}",
            "{{if eq .Task.Slot `1`}}a{{end}}",
            "{{with .Node}}{{.ID}}{{end}}",
            "{{if .Task.Slot}}a{{else}}b{{- end -}}",
            "{{printf \"%s\" .Service.Name}}",
        ] {
            assert_eq!(template_problem(text), None, "{text}");
        }
        for text in [
            "{{",
            "{{.Node.Hostname}",
            "{{.Foo}}",
            "{{.Task.Slot}}{{.Service.Labels.a}}",
            "{{message}}",
            "{{.Task.Slot}} {{ user_name }}",
        ] {
            assert!(template_problem(text).is_some(), "{text}");
        }
    }

    #[test]
    fn names_have_a_length_and_signs() {
        let right = |kind, name: &str| name_problem(kind, name).is_none();
        for kind in [Kind::Service, Kind::Network] {
            assert!(right(kind, "s_a-b") && right(kind, &"x".repeat(63)));
            for name in ["", "a.b", "a-", "_a", "a b", "ä", &"x".repeat(64)] {
                assert!(!right(kind, name), "{name}");
            }
        }
        for kind in [Kind::Secret, Kind::Config] {
            assert!(right(kind, "s_a.b") && right(kind, &"x".repeat(64)));
            assert!(!right(kind, "a.") && !right(kind, &"x".repeat(65)));
        }
    }
}

//! The automatic health check of services with a host name: its place in a `ServiceSpec`, and its results.
//!
//! The check only decides when a new task gets requests. It never lets Swarm stop a task: one that exits with 0 before it
//! was healthy counts as running for a moment, and Swarm then stops its predecessor (moby,
//! `daemon/cluster/executor/container/controller.go`).

use serde_json::{Value, json};

use crate::{
    api::{Id, Node, Service, Task, raw_spec},
    placement::is_eligible,
    routes::Route,
};

/// The directory of a node that has the check's program. Stored specifications name it, so a program with other
/// arguments needs another directory, and this one must still be installed for them.
pub const NODE_DIRECTORY: &str = "/var/lib/skep-health/1";

/// The label of a service that lacks the check, because the program was unavailable for a node.
#[doc(hidden)]
pub const UNCHECKED_LABEL: &str = "skep.unchecked";

/// Prints the line `health-program` if no cleanup job has deleted a part of the program.
#[doc(hidden)]
pub const FIND_PROGRAM: &str = "
(cd /var/lib/skep-health/1 && ls start loader sh check) >/dev/null 2>&1 && echo health-program || :
";

/// The same directory in a container.
pub const TASK_DIRECTORY: &str = "/.skep-health";

const HEALTH_PATH_LABEL: &str = "skep.https.health-path";

const PREFIX_LABEL: &str = "skep.https.path";

const SECOND: u64 = 1_000_000_000;

/// Returns the command that runs the program in `directory`, without its arguments. The words after the first are for the
/// check of earlier releases, which was a script. Other words would replace the tasks of each service.
pub fn format_command(directory: &str) -> Vec<String> {
    let words = ["@/start", "SHELL=sh", "@/loader", "--library-path", "@", "@/sh", "@/check"];
    words.map(|word| word.replace('@', directory)).into()
}

/// Adds the check to a `ServiceSpec`. Engines before 25 have no separate interval for starting tasks.
pub fn add_check(spec: &mut Value, route: &Route, has_start_interval: bool) {
    let label = |key| spec["Labels"][key].as_str();
    let (path, accepted) = match label(HEALTH_PATH_LABEL) {
        Some(path) => (path, "2xx"),
        None => (label(PREFIX_LABEL).unwrap_or("/"), "below-500"),
    };
    let mut test = vec!["CMD".to_owned()];
    test.extend(format_command(TASK_DIRECTORY));
    test.extend([
        route.hosts[0].clone(),
        route.port.to_string(),
        encode_path(path),
        accepted.into(),
    ]);
    let mut check =
        json!({"Test": test, "Interval": 2 * SECOND, "Timeout": 30 * SECOND, "Retries": i32::MAX});
    if has_start_interval {
        check["Interval"] = (60 * SECOND).into();
        check["StartPeriod"] = (600 * SECOND).into();
        // An update waits this long for each task in turn.
        check["StartInterval"] = (SECOND / 5).into();
    }
    raw_spec::remove_mounts(spec, |mount| mount.target == TASK_DIRECTORY);
    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
    container["Healthcheck"] = check;
    let mut mounts = container["Mounts"].as_array().cloned().unwrap_or_default();
    mounts.push(
        json!({"Type": "bind", "Source": NODE_DIRECTORY, "Target": TASK_DIRECTORY, "ReadOnly": true}),
    );
    container["Mounts"] = mounts.into();
}

/// Returns a path that is one word of a request line. Any client can set labels.
fn encode_path(path: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_graphic() {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    format!("/{}", String::from_iter(path.strip_prefix('/').unwrap_or(path).bytes().map(encode)))
}

/// Returns whether the tasks of a `ServiceSpec` only start on nodes that have the program.
pub fn needs_program(spec: &Value) -> bool {
    raw_spec::list_mounts(spec).any(|mount| mount.source == NODE_DIRECTORY)
}

/// Returns the nodes that can get a task which needs the program.
#[doc(hidden)]
pub fn list_checking_nodes(services: &[Service], nodes: &[Node]) -> Vec<Id> {
    let binds_program = |service: &&Service| {
        service
            .spec
            .task_template
            .container_spec
            .mounts()
            .any(|mount| mount.source == NODE_DIRECTORY)
    };
    let is_checking = |node: &&Node| {
        services.iter().filter(binds_program).any(|service| is_eligible(service, node))
    };
    nodes.iter().filter(is_checking).map(|node| node.id.clone()).collect()
}

/// Returns whether a `Healthcheck` is the automatic one.
pub fn is_automatic(check: &Value) -> bool {
    check["Test"][1].as_str().is_some_and(|program| program.starts_with(TASK_DIRECTORY))
}

pub(crate) fn is_checked(task: &Task) -> bool {
    task.spec.container_spec.rest.get("Healthcheck").is_some_and(is_automatic)
}

/// Why a task has failed the check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) kind: FindingKind,
    /// A clause about the task: `it listens on port 8000 instead of 80`.
    pub(crate) text: String,
}

/// The meanings of the program's exit codes, which `skep_node::health` defines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FindingKind {
    /// Every application looks like this while it starts.
    Starting,
    /// The task has another port or status, as a few applications do while they start.
    Suspect,
    /// The task listens on its port, but not on all addresses.
    Unreachable,
}

impl Finding {
    /// Reads the last result from `GET /containers/ID/json`, unless the check has passed or the container has ended.
    pub(crate) fn of_container(container: &Value) -> Option<Self> {
        let state = Some(&container["State"]).filter(|state| state["Running"] == true)?;
        let last = state["Health"]["Log"].as_array()?.last()?;
        let output = last["Output"].as_str()?.trim().lines().last().unwrap_or_default();
        let (kind, text) = match last["ExitCode"].as_i64()? {
            0 => return None,
            10 => (FindingKind::Starting, output.into()),
            11 => (FindingKind::Suspect, output.into()),
            12 => (FindingKind::Unreachable, output.into()),
            code => (
                FindingKind::Suspect,
                format!("the automatic health check cannot run (exit code {code}): {output}"),
            ),
        };
        Some(Self { kind, text })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn labels_choose_the_request_and_a_second_addition_changes_nothing() {
        let route = Route::of_spec(&json!({"Name": "web", "Labels":
            {"skep.https.hosts": "a.example,b.example", "skep.https.port": "81"}}))
        .unwrap();
        for (labels, path, accepted) in [
            (json!({}), "/", "below-500"),
            (json!({PREFIX_LABEL: "/api"}), "/api", "below-500"),
            (json!({PREFIX_LABEL: "/api", HEALTH_PATH_LABEL: "/ü p?a"}), "/%C3%BC%20p?a", "2xx"),
        ] {
            let mut spec = json!({"Labels": labels});
            add_check(&mut spec, &route, true);
            let once = spec.clone();
            add_check(&mut spec, &route, true);
            assert_eq!(spec, once);
            let check = &spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"];
            assert!(is_automatic(check) && needs_program(&spec));
            assert_eq!(check["Test"].as_array().unwrap()[8..], ["a.example", "81", path, accepted]);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn no_label_ends_the_request_line(label in "[a/ \r\n\0é%]{0,8}") {
            let path = encode_path(&label);
            prop_assert!(path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic()));
        }
    }
}

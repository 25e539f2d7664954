//! Inspects a cluster: nodes from skep, containers from the host's engine, and the start time of
//! an engine.

use std::{collections::BTreeMap, time::Duration, time::Instant};

use serde_json::Value;
use skep_tests::{Lab, Ran, Run, host};

/// A node of the swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) id: String,
    pub(crate) state: String,
    pub(crate) availability: String,
    pub(crate) manager: Option<String>,
}

/// The nodes by hostname.
///
/// # Panics
/// If two have the same name.
#[track_caller]
pub(crate) fn nodes(lab: &Lab) -> BTreeMap<String, Node> {
    nodes_in(&lab.skep("node ls --format json").succeeds())
}

#[track_caller]
pub(crate) fn nodes_in(ran: &Ran) -> BTreeMap<String, Node> {
    let document: Value = serde_json::from_str(&ran.stdout).unwrap();
    assert_eq!(document["schema"], 1);
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let mut nodes = BTreeMap::new();
    for node in document["nodes"].as_array().unwrap() {
        let seen = Node {
            id: text(&node["id"]).unwrap(),
            state: text(&node["state"]).unwrap(),
            availability: text(&node["availability"]).unwrap(),
            manager: text(&node["manager"]),
        };
        let name = text(&node["hostname"]).unwrap();
        assert!(nodes.insert(name, seen).is_none(), "two nodes have one name: {ran}");
    }
    nodes
}

/// Asserts that these nodes exist, that all are ready, and that all managers are reachable.
#[track_caller]
pub(crate) fn all_ready(lab: &Lab, names: &[&str]) -> BTreeMap<String, Node> {
    let nodes = nodes(lab);
    assert_eq!(nodes.keys().collect::<Vec<_>>(), names, "{nodes:?}");
    assert!(nodes.values().all(|node| node.state == "ready"), "{nodes:?}");
    let mut managers = nodes.values().filter_map(|node| node.manager.as_deref());
    assert!(managers.all(|status| matches!(status, "leader" | "reachable")), "{nodes:?}");
    nodes
}

/// IDs of nodes by name.
pub(crate) fn ids(nodes: &BTreeMap<String, Node>) -> BTreeMap<&str, &str> {
    nodes.iter().map(|(name, node)| (name.as_str(), node.id.as_str())).collect()
}

/// IDs of a lab's containers by name.
#[track_caller]
pub(crate) fn containers(lab: &Lab) -> BTreeMap<String, String> {
    let label = lab.label().unwrap();
    let found = host::labelled(&label);
    let names = found.iter().filter_map(|line| line.strip_prefix("container "));
    names.map(|name| (name.to_owned(), host::inspect("container", name, "{{.Id}}"))).collect()
}

/// The name of a machine's container, found by its labels.
#[track_caller]
pub(crate) fn container(lab: &Lab, machine: &str) -> String {
    let label = format!("label={}", lab.label().unwrap());
    let machine = format!("label=skep.machine={machine}");
    let words = ["ps", "--all", "--filter", &label, "--filter", &machine];
    let found = host::docker(words).args(["--format", "{{.Names}}"]).succeeds();
    assert_eq!(found.lines().len(), 1, "{found}");
    found.text().to_owned()
}

/// The start time of a machine's engine in the kernel's units: it changes with a restart.
#[track_caller]
pub(crate) fn engine_start(lab: &Lab, machine: &str) -> String {
    let script = "pid=$(cat /run/docker.pid) && echo $pid && cut -d' ' -f22 /proc/$pid/stat";
    let ran = inside(lab, machine, script).succeeds();
    assert_eq!(ran.lines().len(), 2, "{ran}");
    ran.stdout
}

/// Runs a script in a machine's shell.
pub(crate) fn inside(lab: &Lab, machine: &str, script: &str) -> Run {
    lab.bare(["machine", "ssh", machine, script])
}

/// The poll interval. Constant polling would keep the machine busy.
const PAUSE: Duration = Duration::from_millis(250);

const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until the result is available.
#[track_caller]
pub(crate) fn until<T>(what: &str, ask: impl FnMut() -> Option<T>) -> T {
    until_within(TIMEOUT, what, ask)
}

/// As [`until`], with a longer time limit.
#[track_caller]
pub(crate) fn until_within<T>(
    patience: Duration,
    what: &str,
    mut ask: impl FnMut() -> Option<T>,
) -> T {
    poll(patience, || ask().ok_or_else(|| what.to_owned()))
}

/// Repeats a command until its standard error has this text. A failure shows its last output.
#[track_caller]
pub(crate) fn until_says(lab: &Lab, words: &str, text: &str) {
    poll(TIMEOUT, || {
        let ran = lab.skep(words).ends();
        if ran.stderr.contains(text) { Ok(()) } else { Err(format!("{text:?} in {ran}")) }
    });
}

/// Polls until `ask` succeeds. Its error names what is missing.
#[track_caller]
fn poll<T>(patience: Duration, mut ask: impl FnMut() -> Result<T, String>) -> T {
    let begin = Instant::now();
    loop {
        let missing = match ask() {
            Ok(answer) => return answer,
            Err(missing) => missing,
        };
        assert!(begin.elapsed() < patience, "within {patience:?} it did not come: {missing}");
        std::thread::park_timeout(PAUSE);
    }
}

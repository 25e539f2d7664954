//! The services of simulated swarms: replicated ones, whose tasks are spread over the active nodes.
//!
//! A task ends with its engine, or when its node is drained. The leader replaces it once it knows, and never moves a
//! task that runs.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};
use tokio::time::Instant;

use super::{FakeSwarms, Node, Reply, State, error_reply};

/// Time until the replacement of a failed task starts: the delay of the default restart policy.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// Time until a task runs on its node.
const START_TIME: Duration = Duration::from_secs(2);

/// What runs in a swarm.
#[derive(Debug, Default)]
pub(super) struct Workload {
    /// The JSON of services and networks, by their kind in the API's paths.
    objects: BTreeMap<String, Vec<Value>>,
    tasks: Vec<Task>,
    issued: usize,
}

#[derive(Debug)]
struct Task {
    id: String,
    service: Value,
    slot: u64,
    node: Option<String>,
    /// Its state as the managers know it.
    state: &'static str,
    /// When it runs, if it has a node by then.
    due: Instant,
    /// Whether its engine has stopped, which the managers learn later.
    has_ended: bool,
}

impl Task {
    fn is_desired(&self) -> bool {
        !matches!(self.state, "shutdown" | "failed")
    }

    fn is_on(&self, node: &Node) -> bool {
        self.node.as_ref() == Some(&node.id)
    }

    fn json(&self) -> Value {
        json!({
            "ID": self.id,
            "ServiceID": self.service["ID"],
            "Spec": self.service["Spec"]["TaskTemplate"],
            "Slot": self.slot,
            "NodeID": self.node.as_deref().unwrap_or_default(),
            "Status": { "State": self.state },
            "DesiredState": if self.is_desired() { "running" } else { "shutdown" },
        })
    }
}

impl FakeSwarms {
    /// The number of nodes on which each service really runs, which its managers may not know.
    pub fn count_nodes_of_services(&self) -> BTreeMap<String, usize> {
        let mut state = self.lock();
        state.settle();
        let mut counts = BTreeMap::new();
        for cluster in &state.swarms {
            for service in cluster.workload.objects.get("services").into_iter().flatten() {
                let runs = |task: &&Task| {
                    task.service["ID"] == service["ID"]
                        && task.state == "running"
                        && !task.has_ended
                };
                let tasks = cluster.workload.tasks.iter().filter(runs);
                let is_used =
                    |node: &&Node| state.runs(node) && tasks.clone().any(|task| task.is_on(node));
                let name = service["Spec"]["Name"].as_str().unwrap_or_default().to_owned();
                *counts.entry(name).or_default() += cluster.nodes.iter().filter(is_used).count();
            }
        }
        counts
    }
}

impl State {
    /// Ends the tasks of an engine that stops.
    pub(super) fn end_tasks(&mut self, host: &str) {
        for cluster in &mut self.swarms {
            for node in cluster.nodes.iter().filter(|node| node.host == host) {
                let own = cluster.workload.tasks.iter_mut().filter(|task| task.is_on(node));
                own.for_each(|task| task.has_ended = true);
            }
        }
    }

    /// Does the work of a swarm's leader: replaces tasks, assigns them to nodes, and notes that they run.
    pub(super) fn schedule(&mut self, place: usize, now: Instant) {
        let mut workload = std::mem::take(&mut self.swarms[place].workload);
        let nodes = &self.swarms[place].nodes;
        for task in
            workload.tasks.iter_mut().filter(|task| task.is_desired() && task.node.is_some())
        {
            task.state = match nodes.iter().find(|node| task.is_on(node)) {
                None => "shutdown",
                Some(node) if self.is_down(node) || node.spec["Availability"] == "drain" => {
                    "shutdown"
                }
                Some(node) if !self.runs(node) => task.state,
                Some(_) if task.has_ended => "failed",
                Some(_) if now >= task.due => "running",
                Some(_) => task.state,
            };
        }
        // An update replaces one task at a time.
        for service in workload.objects.get("services").into_iter().flatten() {
            let own = workload
                .tasks
                .iter_mut()
                .filter(|task| task.service["ID"] == service["ID"] && task.is_desired());
            let (running, others): (Vec<_>, Vec<_>) = own.partition(|task| task.state == "running");
            let outdated =
                running.into_iter().find(|task| task.service["Version"] != service["Version"]);
            if let Some(task) = outdated.filter(|_| others.is_empty()) {
                task.state = "shutdown";
            }
        }
        workload.fill_slots(now);
        for at in 0..workload.tasks.len() {
            let (tasks, task) = (&workload.tasks, &workload.tasks[at]);
            if task.node.is_some() {
                continue;
            }
            let load = |node: &&Node| {
                let own = tasks.iter().filter(|other| other.is_desired() && other.is_on(node));
                let siblings =
                    own.clone().filter(|other| other.service["ID"] == task.service["ID"]);
                (siblings.count(), own.count())
            };
            let is_eligible =
                |node: &&Node| self.runs(node) && node.spec["Availability"] == "active";
            if let Some(node) = nodes.iter().filter(is_eligible).min_by_key(load) {
                let task = &mut workload.tasks[at];
                (task.node, task.state) = (Some(node.id.clone()), "starting");
                task.due = task.due.max(now + START_TIME);
            }
        }
        self.swarms[place].workload = workload;
    }
}

impl Workload {
    fn issue(&mut self, kind: char) -> String {
        self.issued += 1;
        format!("{kind}{:0>24}", self.issued)
    }

    /// Creates a task for each slot without one. Each slot keeps one former task.
    fn fill_slots(&mut self, now: Instant) {
        let mut empty = Vec::new();
        for service in self.objects.get("services").into_iter().flatten() {
            for slot in 1..=service["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64().unwrap_or(1)
            {
                let is_own =
                    |task: &&Task| task.slot == slot && task.service["ID"] == service["ID"];
                let last = self.tasks.iter().rfind(is_own);
                if last.is_none_or(|task| !task.is_desired()) {
                    let has_failed = last.is_some_and(|task| task.state == "failed");
                    let delay = if has_failed { RESTART_DELAY } else { Duration::ZERO };
                    empty.push((service.clone(), slot, now + delay + START_TIME));
                }
            }
        }
        for (service, slot, due) in empty {
            let is_own = |task: &Task| task.slot == slot && task.service["ID"] == service["ID"];
            if self.tasks.iter().filter(|task| is_own(task)).count() > 1 {
                let oldest = self.tasks.iter().position(is_own);
                oldest.map(|at| self.tasks.remove(at));
            }
            let (id, state) = (self.issue('t'), "pending");
            self.tasks.push(Task { id, service, slot, node: None, state, due, has_ended: false });
        }
    }

    /// Answers a request about tasks, services or networks; `None` for other requests.
    pub(super) fn answer(&mut self, words: &[&str], query: &str, body: &Value) -> Option<Reply> {
        Some(match *words {
            ["GET", "tasks"] => (200, filter(self.tasks.iter().map(Task::json), query)),
            ["GET", kind @ ("services" | "networks")] => {
                (200, filter(self.objects.get(kind).into_iter().flatten().cloned(), query))
            }
            ["POST", "services", "create"] => {
                let id = self.issue('v');
                self.create(
                    "services",
                    json!({ "ID": id, "Version": { "Index": 1 }, "Spec": body }),
                )
            }
            ["POST", "services", id, "update"] => {
                let service =
                    self.objects.get_mut("services")?.iter_mut().find(|one| one["ID"] == id)?;
                service["Version"]["Index"] = (service["Version"]["Index"].as_u64()? + 1).into();
                service["Spec"] = body.clone();
                (200, json!({}))
            }
            ["POST", "networks", "create"] => {
                let mut network = body.clone();
                (network["Id"], network["Scope"]) = (self.issue('w').into(), "swarm".into());
                self.create("networks", network)
            }
            [method @ ("GET" | "DELETE"), kind @ ("services" | "networks"), name] => {
                let objects = self.objects.entry(kind.to_owned()).or_default();
                let is_meant = |one: &Value| id_of(one) == name || spec_of(one)["Name"] == name;
                let Some(at) = objects.iter().position(is_meant) else {
                    let kind = kind.trim_end_matches('s');
                    return Some(error_reply(404, format!("{kind} {name} not found")));
                };
                if method == "GET" {
                    return Some((200, objects[at].clone()));
                }
                let removed = objects.remove(at);
                self.tasks.retain(|task| task.service["ID"] != *id_of(&removed));
                (200, Value::Null)
            }
            _ => return None,
        })
    }

    fn create(&mut self, kind: &str, object: Value) -> Reply {
        let objects = self.objects.entry(kind.to_owned()).or_default();
        let name = spec_of(&object)["Name"].as_str().unwrap_or_default();
        if objects.iter().any(|other| spec_of(other)["Name"] == name) {
            let kind = kind.trim_end_matches('s');
            let conflict =
                "rpc error: code = AlreadyExists desc = name conflicts with an existing object";
            return error_reply(409, format!("{conflict}: {kind} {name} already exists"));
        }
        let key = if kind == "networks" { "Id" } else { "ID" };
        let created = json!({ key: id_of(&object) });
        objects.push(object);
        (201, created)
    }
}

/// Networks have no specification of their own, and spell their ID differently.
fn spec_of(object: &Value) -> &Value {
    object.get("Spec").unwrap_or(object)
}

fn id_of(object: &Value) -> &Value {
    object.get("ID").unwrap_or(&object["Id"])
}

/// Returns the objects that match the filters of a query. The values of one filter are alternatives.
fn filter(objects: impl Iterator<Item = Value>, query: &str) -> Value {
    let filters = query.split('&').find_map(|one| one.strip_prefix("filters="));
    let filters: BTreeMap<String, Value> =
        filters.and_then(|text| serde_json::from_slice(&decode(text)).ok()).unwrap_or_default();
    let passes = |object: &Value| {
        filters.iter().all(|(name, values)| {
            let listed = values.as_array().into_iter().flatten().filter_map(Value::as_str);
            let keys = values.as_object().into_iter().flatten().map(|(key, _)| key.as_str());
            listed.chain(keys).any(|value| matches(object, name, value))
        })
    };
    objects.filter(passes).collect()
}

fn matches(object: &Value, filter: &str, value: &str) -> bool {
    match filter {
        "service" => object["ServiceID"] == value,
        "node" => object["NodeID"] == value,
        "desired-state" => object["DesiredState"] == value,
        "id" => id_of(object) == value,
        "name" => spec_of(object)["Name"].as_str().is_some_and(|name| name.starts_with(value)),
        "label" => match value.split_once('=') {
            Some((key, value)) => spec_of(object)["Labels"][key] == value,
            None => !spec_of(object)["Labels"][value].is_null(),
        },
        _ => true,
    }
}

/// Decodes a value of a query.
fn decode(text: &str) -> Vec<u8> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for (code, rest) in parts.filter_map(|part| part.split_at_checked(2)) {
        bytes.extend(u8::from_str_radix(code, 16));
        bytes.extend(rest.bytes());
    }
    bytes
}

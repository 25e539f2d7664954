//! The services, tasks, networks, secrets and configs of simulated swarms. All services are replicated ones.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Reply, error_reply, task::Task};

/// What runs in a swarm.
#[derive(Debug, Clone, Default)]
pub(super) struct Workload {
    /// The JSON of objects, by their kind in the API's paths.
    objects: BTreeMap<String, Vec<Value>>,
    pub(super) tasks: Vec<Task>,
    pub(super) issued: usize,
}

impl Workload {
    pub(super) fn issue(&mut self, kind: char) -> String {
        self.issued += 1;
        format!("{kind}{:0>24}", self.issued)
    }

    pub(super) fn list(&self, kind: &str) -> &[Value] {
        self.objects.get(kind).map_or(&[], Vec::as_slice)
    }

    pub(super) fn list_mut(&mut self, kind: &str) -> &mut Vec<Value> {
        self.objects.entry(kind.to_owned()).or_default()
    }

    /// Answers a request about any of them; `None` for other requests.
    pub(super) fn answer(&mut self, words: &[&str], query: &str, body: &Value) -> Option<Reply> {
        Some(match *words {
            ["GET", "tasks"] => {
                let is_current = |task: &Task| {
                    self.list("services")
                        .iter()
                        .any(|one| task.is_of(one) && !task.is_outdated(one))
                };
                let tasks = self
                    .tasks
                    .iter()
                    .filter(|task| !query.contains("_up-to-date") || is_current(task));
                (200, filter(tasks.map(Task::json), query))
            }
            ["POST", "services", id, ..] if self.has_port_of(body, id) => {
                error_reply(400, "port is already in use")
            }
            ["GET", kind @ ("services" | "networks" | "secrets" | "configs")] => {
                (200, filter(self.list(kind).iter().cloned(), query))
            }
            ["POST", kind @ ("services" | "secrets" | "configs"), "create"] => {
                let id = self.issue('v');
                let endpoint = json!({ "Ports": body["EndpointSpec"]["Ports"] });
                self.create(kind, json!({ "ID": id, "Version": { "Index": 1 }, "Spec": body, "Endpoint": endpoint }))
            }
            ["POST", "services", id, "update"] => {
                let service =
                    self.objects.get_mut("services")?.iter_mut().find(|one| one["ID"] == id)?;
                service["Version"]["Index"] = (service["Version"]["Index"].as_u64()? + 1).into();
                service["Spec"] = body.clone();
                service["Endpoint"]["Ports"] = body["EndpointSpec"]["Ports"].clone();
                (200, json!({}))
            }
            ["POST", "networks", "create"] => {
                let mut network = body.clone();
                (network["Id"], network["Scope"]) = (self.issue('w').into(), "swarm".into());
                if network["Ingress"] == true {
                    network["Containers"] = json!({"ingress-sbox": {}});
                }
                self.create("networks", network)
            }
            [method @ ("GET" | "DELETE"), kind @ ("services" | "networks" | "configs"), name] => {
                let objects = self.list_mut(kind);
                let is_meant = |one: &Value| id_of(one) == name || spec_of(one)["Name"] == name;
                let Some(at) = objects.iter().position(is_meant) else {
                    let kind = kind.trim_end_matches('s');
                    return Some(error_reply(404, format!("{kind} {name} not found")));
                };
                if method == "GET" {
                    return Some((200, objects[at].clone()));
                }
                objects.remove(at);
                (200, Value::Null)
            }
            _ => return None,
        })
    }

    /// Returns whether a service other than `id` publishes a port of `spec`.
    fn has_port_of(&self, spec: &Value, id: &str) -> bool {
        fn list_ports(spec: &Value) -> impl Iterator<Item = u64> {
            let ports = spec["EndpointSpec"]["Ports"].as_array().into_iter().flatten();
            ports.filter_map(|port| port["PublishedPort"].as_u64())
        }
        let others = self
            .list("services")
            .iter()
            .filter(|one| one["ID"] != id && one["Spec"]["Name"] != spec["Name"]);
        others
            .flat_map(|one| list_ports(&one["Spec"]))
            .any(|port| list_ports(spec).any(|own| own == port))
    }

    fn create(&mut self, kind: &str, object: Value) -> Reply {
        let objects = self.list_mut(kind);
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
    let labels = object.get("Labels").unwrap_or(&spec_of(object)["Labels"]);
    match filter {
        "service" => object["ServiceID"] == value,
        "node" => object["NodeID"] == value,
        "desired-state" => object["DesiredState"] == value,
        "id" => id_of(object) == value,
        "name" => spec_of(object)["Name"].as_str().is_some_and(|name| name.starts_with(value)),
        "label" => match value.split_once('=') {
            Some((key, value)) => labels[key] == value,
            None => !labels[value].is_null(),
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

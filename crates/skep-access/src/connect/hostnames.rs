//! The hostnames of a swarm's nodes after an election.
//!
//! A new leader mistakes a worker that registers through a manager for that manager: for up to 8 s, it lists the
//! manager with the worker's hostname (engine 26.1). A command that looks for the worker by name would then drain or
//! remove the manager. The record knows the machines by the IDs of their nodes.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_engine::Engine;

use crate::ClusterRecord;

/// The names of machines, by the IDs of their nodes.
type Names = BTreeMap<String, String>;

/// Returns the engine with responses that name the nodes of recorded machines correctly.
pub(super) fn with_corrected_hostnames(engine: &Engine, record: &ClusterRecord) -> Engine {
    let machines = record.machines.iter();
    let names =
        machines.filter_map(|own| Some((own.node.as_ref()?.to_string(), own.name.to_string())));
    let names: Names = names.collect();
    engine.correcting("/nodes", move |body| correct_hostnames(body, &names))
}

/// Corrects nodes that are listed with the hostname of another node. A hostname that no other node has is that of a
/// renamed host, and stays.
fn correct_hostnames(body: &mut Value, names: &Names) {
    let nodes = match body {
        Value::Array(nodes) => nodes.as_mut_slice(),
        node => std::slice::from_mut(node),
    };
    let listed: Vec<String> = nodes.iter().map(|node| hostname_of(node).to_owned()).collect();
    let is_taken = |name: &str| {
        listed.iter().filter(|other| *other == name).count() > 1
            || names.values().any(|other| other == name)
    };
    for node in nodes {
        let Some(own) = node["ID"].as_str().and_then(|id| names.get(id)) else { continue };
        if hostname_of(node) == own || !is_taken(hostname_of(node)) {
            continue;
        }
        node["Description"]["Hostname"] = own.as_str().into();
    }
}

fn hostname_of(node: &Value) -> &str {
    node["Description"]["Hostname"].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(id: &str, hostname: &str) -> Value {
        json!({ "ID": id, "Description": { "Hostname": hostname, "Engine": {} } })
    }

    #[test]
    fn a_manager_with_the_name_of_another_node_gets_its_own_back() {
        let names = [("m", "manager1"), ("w", "worker1"), ("r", "worker2")];
        let names: Names = names.map(|(id, name)| (id.to_owned(), name.to_owned())).into();
        let manager = node("m", "manager1");
        let worker = node("w", "worker1");
        // A host that was joined with the docker CLI, and a renamed machine.
        let guest = node("g", "laptop");
        let renamed = node("r", "build-7");
        for taken in ["worker1", "laptop"] {
            let mut list = json!([node("m", taken), worker, guest, renamed]);
            correct_hostnames(&mut list, &names);
            assert_eq!(list, json!([manager, worker, guest, renamed]));
        }
        let mut inspected = node("m", "worker1");
        correct_hostnames(&mut inspected, &names);
        assert_eq!(inspected, manager);
    }

    #[test]
    fn text_without_nodes_stays() {
        for mut body in [json!(null), json!([]), json!({ "message": "no" }), json!([1, "x"])] {
            let before = body.clone();
            correct_hostnames(&mut body, &Names::new());
            assert_eq!(body, before);
        }
    }
}

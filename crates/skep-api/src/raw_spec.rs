//! Typed access to a `ServiceSpec` that is kept as JSON, because it goes back to an engine. An edit leaves all other
//! fields as they are, also those that skep does not know.

use serde::Deserialize;
use serde_json::Value;

use crate::{EndpointSpec, Mount, Placement, PublishedPort};

fn read_or_default<'a, T: Default + Deserialize<'a>>(value: &'a Value) -> T {
    T::deserialize(value).unwrap_or_default()
}

fn find_items<'a>(spec: &'a mut Value, pointer: &str) -> Option<&'a mut Vec<Value>> {
    spec.pointer_mut(pointer)?.as_array_mut()
}

const MOUNTS: &str = "/TaskTemplate/ContainerSpec/Mounts";

/// Returns the mounts of the service's tasks.
pub fn list_mounts(spec: &Value) -> impl Iterator<Item = Mount<'_>> {
    Mount::list(&spec["TaskTemplate"]["ContainerSpec"])
}

/// Returns whether the tasks are in the network `host`. An engine replaces that name by an ID.
pub fn uses_host_network(spec: &Value) -> bool {
    let mut networks = spec["TaskTemplate"]["Networks"].as_array().into_iter().flatten();
    networks.any(|network| network["Target"] == "host")
}

/// Removes the mounts for which `is_removed` is true.
pub fn remove_mounts(spec: &mut Value, is_removed: impl Fn(Mount<'_>) -> bool) {
    if let Some(mounts) = find_items(spec, MOUNTS) {
        mounts.retain(|mount| !is_removed(Mount::read(mount)));
    }
}

/// Gives the mounts for which `is_meant` is true another source.
pub fn replace_sources(spec: &mut Value, is_meant: impl Fn(Mount<'_>) -> bool, source: &str) {
    for mount in find_items(spec, MOUNTS).into_iter().flatten() {
        if is_meant(Mount::read(mount)) {
            mount["Source"] = source.into();
        }
    }
}

/// Returns the service's name resolution and the ports that it asks for.
pub fn read_endpoint(spec: &Value) -> EndpointSpec {
    read_or_default(&spec["EndpointSpec"])
}

/// Removes the ports for which `is_removed` is true.
pub fn remove_ports(spec: &mut Value, is_removed: impl Fn(&PublishedPort) -> bool) {
    if let Some(ports) = find_items(spec, "/EndpointSpec/Ports") {
        ports.retain(|port| !is_removed(&read_or_default(port)));
    }
}

/// Returns the placement of the service's tasks. An invalid field does not hide the others.
pub fn read_placement(spec: &Value) -> Placement {
    let placement = &spec["TaskTemplate"]["Placement"];
    Placement {
        constraints: read_or_default(&placement["Constraints"]),
        preferences: read_or_default(&placement["Preferences"]),
        max_replicas: read_or_default(&placement["MaxReplicas"]),
        platforms: read_or_default(&placement["Platforms"]),
    }
}

/// Replaces the placement constraints.
pub fn set_constraints(spec: &mut Value, constraints: impl IntoIterator<Item = String>) {
    spec["TaskTemplate"]["Placement"]["Constraints"] = constraints.into_iter().collect();
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn edits_keep_unknown_fields_and_values() {
        let create_spec = |mounts: Value, ports: Value, constraint: &str| {
            json!({
                "TaskTemplate": {
                    "ContainerSpec": {"Mounts": mounts},
                    "Placement": {"Constraints": [constraint], "MaxReplicas": null, "Zone": 1},
                },
                "EndpointSpec": {"Ports": ports},
            })
        };
        let mount =
            |source| json!({"Type": "image", "Source": source, "ImageOptions": {"Subpath": "a"}});
        let port = json!({"Name": "web", "Protocol": "quic", "TargetPort": 80});
        let mut spec =
            create_spec(json!([mount("a"), mount("b")]), json!([port, {"TargetPort": 53}]), "x==1");
        assert_eq!(read_placement(&spec).constraints, ["x==1"]);
        assert_eq!(read_endpoint(&spec).ports[0].protocol.as_str(), "quic");

        remove_mounts(&mut spec, |mount| mount.source == "a");
        replace_sources(&mut spec, |mount| mount.source == "b", "c");
        remove_ports(&mut spec, |port| port.target_port == 53);
        set_constraints(&mut spec, ["y==2".into()]);
        assert_eq!(spec, create_spec(json!([mount("c")]), json!([port]), "y==2"));
    }
}

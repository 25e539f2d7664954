//! Whether two versions of a service can run side by side.

use serde_json::Value;

use crate::spec::is_job;

pub(super) fn can_overlap(spec: &Value) -> bool {
    let has = |path: &str, is_meant: fn(&Value) -> bool| {
        spec.pointer(path).and_then(Value::as_array).is_some_and(|all| all.iter().any(is_meant))
    };
    let task = &spec["TaskTemplate"];
    let runs_once = is_job(spec) || task["RestartPolicy"]["Condition"] == "none";
    let shares_data = has("/TaskTemplate/ContainerSpec/Mounts", |mount| {
        let is_own = mount["Source"].as_str().is_none_or(str::is_empty);
        !is_own && mount["ReadOnly"] != true
    });
    let has_host_ports = has("/EndpointSpec/Ports", |port| port["PublishMode"] == "host")
        || has("/TaskTemplate/Networks", |network| network["Target"] == "host");
    // No node may have room for a second task.
    let needs_room = task["Placement"]["MaxReplicas"].as_u64().is_some_and(|limit| limit > 0)
        || task["Resources"]["Reservations"].as_object().is_some_and(|all| !all.is_empty());
    !(runs_once || shares_data || has_host_ports || needs_room)
}

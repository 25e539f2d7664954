//! Whether two versions of a service can run side by side.

use serde_json::Value;

use crate::{api::raw_spec, spec::is_job};

pub(super) fn can_overlap(spec: &Value) -> bool {
    let task = &spec["TaskTemplate"];
    let runs_once = is_job(spec) || task["RestartPolicy"]["Condition"] == "none";
    let shares_data =
        raw_spec::list_mounts(spec).any(|mount| !mount.source.is_empty() && mount.is_writable);
    let has_host_ports = raw_spec::read_endpoint(spec).ports.iter().any(|port| !port.is_mesh())
        || raw_spec::uses_host_network(spec);
    // No node may have room for a second task.
    let needs_room = raw_spec::read_placement(spec).max_replicas > 0
        || task["Resources"]["Reservations"].as_object().is_some_and(|all| !all.is_empty());
    !(runs_once || shares_data || has_host_ports || needs_room)
}

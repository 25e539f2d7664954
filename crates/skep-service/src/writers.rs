//! Which services and tasks write to which data. Data is named by its source: a volume, or a directory of the node.

use std::collections::BTreeSet;

use serde_json::{Value, json};

pub use crate::job_labels::is_one_off;
use crate::{
    api::{Mode, Mount, ServiceSpec, Task, TaskSpec, raw_spec},
    job_labels::{RULE_LABEL, is_scheduled},
    storage::{is_path, is_system_path},
};

/// The label of a service that a deployment has stopped. Its value is the data that passes to a successor.
const STOP_LABEL: &str = "skep.stopped-for";

/// No node satisfies this constraint. It stops a global service, which has no replicas.
const STOP_CONSTRAINT: &str = "node.id==stopped";

/// A named volume or a directory in a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataMount<'a> {
    pub source: &'a str,
    /// The path in the container.
    pub target: &'a str,
    pub is_writable: bool,
}

/// Returns the mounts whose data outlasts a task.
pub fn list_data_mounts(task: &TaskSpec) -> impl Iterator<Item = DataMount<'_>> {
    task.container_spec.mounts().filter_map(|Mount { source, target, is_writable, .. }| {
        let is_system = is_path(source) && is_system_path(source);
        (!source.is_empty() && !is_system).then_some(DataMount { source, target, is_writable })
    })
}

/// Returns `volume shop_data` or `directory /srv/data`.
pub fn describe_source(source: &str) -> String {
    format!("{} {source}", name_kind(source))
}

/// Returns `volume` or `directory`.
pub fn name_kind(source: &str) -> &'static str {
    if is_path(source) { "directory" } else { "volume" }
}

/// Returns `volume shop_data, shop_logs and directory /srv/data`.
pub fn describe_sources<'s>(sources: impl IntoIterator<Item = &'s String>) -> String {
    let all = sources.into_iter().map(String::as_str);
    let (paths, names): (Vec<_>, Vec<_>) = all.partition(|source| is_path(source));
    let lists = [names, paths].into_iter().filter(|list| !list.is_empty());
    Vec::from_iter(lists.map(|list| describe_source(&list.join(", ")))).join(" and ")
}

/// Returns whether a deployment has stopped a service for a successor.
pub fn is_replaced(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(STOP_LABEL)
}

/// Returns whether a service starts no task. A scheduled job has no replicas either, but starts tasks later.
pub fn is_stopped(spec: &ServiceSpec) -> bool {
    match spec.mode {
        Mode::Replicated { replicas } => replicas == Some(0) && !is_scheduled(spec),
        _ => is_replaced(spec),
    }
}

/// Returns the sources to which the new tasks of a service write.
pub fn list_written(spec: &ServiceSpec) -> BTreeSet<&str> {
    let mounts = list_data_mounts(&spec.task_template);
    mounts
        .filter(|mount| mount.is_writable && !is_stopped(spec))
        .map(|mount| mount.source)
        .collect()
}

/// Returns whether a task writes to a source, or is about to.
pub fn is_writing(task: &Task, source: &str) -> bool {
    // Swarm never reports the end of a task that it has abandoned before the task had a node.
    let is_abandoned = task.node_id.as_str().is_empty() && task.desired_state.is_over();
    !task.status.state.is_over()
        && !is_abandoned
        && list_data_mounts(&task.spec).any(|mount| mount.is_writable && mount.source == source)
}

/// Changes a `ServiceSpec` so that its tasks end. The service stays, so a failed deployment leaves its logs and its routes.
pub fn stop_writer(spec: &mut Value, source: &str) {
    spec["Labels"][STOP_LABEL] = source.into();
    spec["Labels"].as_object_mut().map(|labels| labels.remove(RULE_LABEL));
    if spec["Mode"].get("Global").is_some() {
        raw_spec::set_constraints(spec, [STOP_CONSTRAINT.into()]);
    } else {
        spec["Mode"] = json!({"Replicated": {"Replicas": 0}});
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_service_of_any_mode_writes_nothing() {
        let mounts = json!([
            {"Type": "volume", "Source": "data"},
            {"Type": "volume", "Source": "read", "ReadOnly": true},
            {"Type": "volume", "Target": "/anonymous"},
            {"Type": "bind", "Source": "/srv/data"},
            {"Type": "bind", "Source": "/var/run/docker.sock"},
        ]);
        for (mode, labels) in [
            (json!({"Replicated": {"Replicas": 2}}), json!({})),
            (json!({"Global": {}}), json!({})),
            (json!({"Replicated": {"Replicas": 0}}), json!({RULE_LABEL: "0 3 - * * UTC0"})),
        ] {
            let task = json!({"ContainerSpec": {"Mounts": mounts}});
            let mut spec = json!({"Mode": mode, "Labels": labels, "TaskTemplate": task});
            let read = |spec: &Value| serde_json::from_value::<ServiceSpec>(spec.clone()).unwrap();
            assert_eq!(list_written(&read(&spec)), ["/srv/data", "data"].into(), "{spec}");
            stop_writer(&mut spec, "data");
            assert!(list_written(&read(&spec)).is_empty(), "{spec}");
        }
    }
}

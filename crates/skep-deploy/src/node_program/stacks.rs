//! skep's own stacks whose services run the program: the scheduler, the backups and the alerts.

use std::{collections::BTreeMap, path::Path};

use serde_json::{Value, json};
use skep_access::ClusterError;
use skep_node::{
    ENGINE_SOCKET, NODE_DIRECTORY, TASK_DIRECTORY, TASK_PROGRAM, alerts::WATCHER_SERVICE,
    backup::BACKUP_JOB,
};
use skep_service::{
    api::{Availability, Id, Node, NodeRole, Service, raw_spec},
    stack::{ComposeFile, Project},
};

/// Makes a service of a Compose file run the program on managers, with their engine's socket.
pub(crate) fn add_program(service: &mut Value, argument: &str) {
    service["entrypoint"] = json!([TASK_PROGRAM, argument]);
    service["user"] = "0".into();
    service["volumes"] = json!([
        format!("{ENGINE_SOCKET}:{ENGINE_SOCKET}"),
        format!("{NODE_DIRECTORY}:{TASK_DIRECTORY}:ro")
    ]);
    // SELinux denies a confined container the engine's socket.
    service["security_opt"] = json!(["label=disable"]);
    service["deploy"]["placement"] = json!({"constraints": ["node.role==manager"]});
}

/// Returns whether a `ServiceSpec` runs the program, and not the scripts of an earlier release.
pub(crate) fn runs_program(spec: &Value) -> bool {
    raw_spec::list_mounts(spec).any(|mount| mount.source == NODE_DIRECTORY)
}

/// Returns whether a service of the swarm runs the program.
pub(crate) fn binds_program(service: &Service) -> bool {
    service.spec.task_template.container_spec.mounts().any(|mount| mount.source == NODE_DIRECTORY)
}

/// Returns the nodes that can get a task of the scheduler, of a backup or of the alerts.
pub fn list_needing_nodes(services: &[Service], nodes: &[Node]) -> Vec<Id> {
    let is_needed = |node: &&Node| {
        let mut users = services.iter().filter(|one| binds_program(one));
        node.availability != Availability::Drain
            && users.any(|one| {
                [BACKUP_JOB, WATCHER_SERVICE].contains(&&*one.spec.name)
                    || node.role == NodeRole::Manager
            })
    };
    nodes.iter().filter(is_needed).map(|node| node.id.clone()).collect()
}

/// Loads a Compose file whose values are all literal. Errors name the `table` of the cluster file.
pub(crate) fn load_connected_stack(
    stack: &str,
    table: &str,
    compose: &Value,
    secrets: &BTreeMap<String, String>,
) -> Result<Project, ClusterError> {
    let files = [ComposeFile { name: table.into(), text: compose.to_string().replace('$', "$$") }];
    Ok(Project::load(stack, &files, Path::new("/"), secrets)?)
}

/// As [`load_connected_stack`], for services that must also work while the overlay networks do not.
pub(crate) fn load_stack(
    stack: &str,
    table: &str,
    compose: &Value,
    secrets: &BTreeMap<String, String>,
) -> Result<Project, ClusterError> {
    let mut project = load_connected_stack(stack, table, compose, secrets)?;
    project.networks.clear();
    for service in &mut project.services {
        service.spec["TaskTemplate"]["Networks"] = json!([]);
    }
    Ok(project)
}

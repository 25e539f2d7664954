//! The stack that starts [scheduled jobs](skep_service::schedule): BusyBox crond and the docker CLI on each manager.

use std::{collections::BTreeMap, path::Path};

use serde_json::{Map, json};
use skep_access::ClusterError;
use skep_service::{
    api::Service,
    schedule::{SCHEDULER_SERVICE, SCHEDULER_STACK, has_schedule},
    stack::{ComposeFile, Project},
};
use skep_swarm::Node;

/// The default image.
pub const IMAGE: &str = "docker:cli";

const SCRIPTS: [(&str, &str); 4] = [
    ("main.sh", include_str!("scheduler/main.sh")),
    ("tick.sh", include_str!("scheduler/tick.sh")),
    ("due.sh", include_str!("scheduler/due.sh")),
    ("start.sh", include_str!("scheduler/start.sh")),
];

/// Returns whether a stack needs the scheduler.
pub fn has_jobs(project: &Project) -> bool {
    project.services.iter().any(|service| has_schedule(&service.spec))
}

/// Returns the scheduler's stack. It is the same for all jobs, which it finds by their labels.
///
/// # Errors
/// [`ClusterError::Stack`] for an invalid image name.
pub fn load_project(image: &str) -> Result<Project, ClusterError> {
    let cron = json!({
        "image": image,
        "entrypoint": ["sh", "/skep/main.sh"],
        "user": "0",
        "configs": SCRIPTS.map(|(name, _)| json!({"source": name, "target": format!("/skep/{name}")})),
        "volumes": ["/var/run/docker.sock:/var/run/docker.sock", {"type": "tmpfs", "target": "/tmp"}],
        // Otherwise projects with and without `safe-deploy` would change the limit in turn.
        "logging": {"driver": "json-file", "options": {"max-size": "10m", "max-file": "3"}},
        "deploy": {"mode": "global", "placement": {"constraints": ["node.role==manager"]}},
    });
    let configs =
        Map::from_iter(SCRIPTS.map(|(name, text)| (name.into(), json!({"content": text}))));
    let text = json!({"services": {"cron": cron}, "configs": configs}).to_string();
    let files = [ComposeFile { name: "the scheduler".into(), text: text.replace('$', "$$") }];
    let mut project = Project::load(SCHEDULER_STACK, &files, Path::new("/"), &BTreeMap::new())?;
    // The scheduler only talks to its node's socket.
    project.networks.clear();
    for service in &mut project.services {
        service.spec["TaskTemplate"]["Networks"] = json!([]);
    }
    Ok(project)
}

/// Returns a warning if nothing would start the jobs of a stack. A cluster file brings its own scheduler.
pub(crate) fn describe_obstacle(
    project: &Project,
    services: &[Service],
    nodes: &[Node],
    has_cluster_file: bool,
) -> Option<String> {
    let can_schedule =
        |node: &Node| node.role.as_str() == "manager" && node.availability.as_str() == "active";
    let reason =
        if !has_cluster_file && services.iter().all(|one| one.spec.name != SCHEDULER_SERVICE) {
            "the swarm has no scheduler; add this stack or the table [scheduler] to a cluster file"
        } else if !nodes.iter().any(can_schedule) {
            "no manager can run the scheduler; set the availability of one to `active`"
        } else {
            return None;
        };
    has_jobs(project).then(|| {
        format!("the scheduled jobs of stack {} will not run, because {reason}", project.stack)
    })
}

#[cfg(test)]
mod tests;

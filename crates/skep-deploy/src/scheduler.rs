//! The stack that starts [scheduled jobs](skep_service::schedule): the node program on each manager.

use std::collections::BTreeMap;

use serde_json::json;
use skep_access::ClusterError;
use skep_node::EMPTY_IMAGE;
use skep_service::{
    api::Service,
    schedule::{SCHEDULER_SERVICE, SCHEDULER_STACK, has_schedule},
    stack::Project,
};
use skep_swarm::Node;

use crate::node_program::stacks::{add_program, load_stack};

/// The image in which earlier releases run the scheduler.
#[deprecated = "the scheduler needs no public image"]
pub const IMAGE: &str = "docker:cli";

/// Returns whether a stack needs the scheduler.
pub fn has_jobs(project: &Project) -> bool {
    project.services.iter().any(|service| has_schedule(&service.spec))
}

/// Returns the scheduler's stack. It is the same for all jobs, which it finds by their labels.
///
/// # Errors
/// [`ClusterError::Stack`].
pub fn build_project() -> Result<Project, ClusterError> {
    let mut cron = json!({
        "image": EMPTY_IMAGE,
        // The limit also holds on engines with other defaults.
        "logging": {"driver": "json-file", "options": {"max-size": "10m", "max-file": "3"}},
        "deploy": {"mode": "global"},
    });
    add_program(&mut cron, "scheduler");
    load_stack(
        SCHEDULER_STACK,
        "[scheduler]",
        &json!({"services": {"cron": cron}}),
        &BTreeMap::new(),
    )
}

/// # Errors
/// As [`build_project`].
#[deprecated = "use `build_project`"]
pub fn load_project(_image: &str) -> Result<Project, ClusterError> {
    build_project()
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
mod tests {
    use std::path::Path;

    use skep_service::stack::ComposeFile;

    use super::*;

    #[test]
    fn selinux_does_not_keep_the_scheduler_from_the_engine() {
        let spec = &build_project().unwrap().services[0].spec;
        assert_eq!(
            spec["TaskTemplate"]["ContainerSpec"]["Privileges"]["SELinuxContext"]["Disable"],
            true
        );
    }

    #[test]
    fn jobs_that_nothing_would_start_get_a_warning() {
        let text = "services: {a: {image: a, x-skep-schedule: '@daily'}}".into();
        let files = [ComposeFile { name: "compose.yaml".into(), text }];
        let jobs = Project::load("shop", &files, Path::new("/"), &BTreeMap::new()).unwrap();
        let describe = |project: &Project, availability: &str, has_file| {
            let node =
                json!({"ID": "n", "Spec": {"Role": "manager", "Availability": availability}});
            describe_obstacle(project, &[], &[serde_json::from_value(node).unwrap()], has_file)
        };
        assert_eq!(describe(&jobs, "active", true), None);
        assert!(describe(&jobs, "active", false).unwrap().contains("no scheduler"));
        assert!(describe(&jobs, "drain", true).unwrap().contains("no manager"));
        assert_eq!(describe(&build_project().unwrap(), "drain", false), None);
    }
}

//! Keeps the tasks of a built image off nodes with another processor. Only a registry would tell Swarm its platform.

use std::collections::{BTreeMap, BTreeSet};

use skep_access::ClusterError;
use skep_service::{
    api::{Service, raw_spec},
    placement::meets_constraints,
    stack::Project,
};
use skep_swarm::Node;

use super::pins::list_desired;
use crate::images::can_run;

/// A node that has not reported its processor yet may have any.
pub(super) fn can_run_on(processor: &str, node: &Node) -> bool {
    let own = &node.platform.architecture;
    own.is_empty() || can_run(processor, own)
}

/// Refuses the image of a service if no node can run it.
pub(super) fn check_architecture(
    service: &str,
    processor: &str,
    nodes: &[Node],
) -> Result<(), ClusterError> {
    let Some(first) = nodes.first() else { return Ok(()) };
    if nodes.iter().any(|node| can_run_on(processor, node)) {
        return Ok(());
    }
    Err(ClusterError::refusal(
        format!(
            "the image of {service} is for {processor}, which no node can run: {} is {}",
            first.called(),
            first.platform.architecture
        ),
        "remove `platform` from the service, and use a base image for the nodes' processor",
    ))
}

/// Adds a constraint against each processor that a service's own constraints allow, and that cannot run its image. Unlike
/// a list of platforms, constraints also count for global services.
///
/// `built` has the processor of each service's image. Before its build, a service keeps what it has in `running`.
pub(super) fn exclude_processors(
    project: &mut Project,
    built: &BTreeMap<&str, Option<&str>>,
    nodes: &[Node],
    running: &[Service],
) {
    if built.is_empty() {
        return;
    }
    let exclude = |node: &Node| format!("node.platform.arch!={}", node.platform.architecture);
    let desired = list_desired(project, None);
    for wanted in &mut project.services {
        let is_same = |service: &&Service| service.spec.name == wanted.name;
        let (Some(processor), Some(service)) =
            (built.get(wanted.name.as_str()), desired.iter().find(is_same))
        else {
            continue;
        };
        let is_unable = |node: &&Node| match processor {
            Some(processor) => !can_run_on(processor, node),
            None => running.iter().filter(is_same).any(|known| {
                known.spec.task_template.placement.constraints.contains(&exclude(node))
            }),
        };
        let allowed = nodes.iter().filter(|node| meets_constraints(service, node));
        let added: BTreeSet<_> = allowed.filter(is_unable).map(exclude).collect();
        if !added.is_empty() {
            let own = service.spec.task_template.placement.constraints.iter().cloned();
            raw_spec::set_constraints(&mut wanted.spec, own.chain(added));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use skep_service::stack::ComposeFile;

    use super::*;

    const NO_ARM: &str = "node.platform.arch!=aarch64";

    /// Returns the constraints of a service with `written` ones, in a swarm whose workers have these processors.
    fn constrain(written: &str, processor: Option<&str>, workers: &[&str], had: &[&str]) -> Value {
        let text = format!(
            "services: {{a: {{image: a, deploy: {{placement: {{constraints: [{written}]}}}}}}}}"
        );
        let files = [ComposeFile { name: "compose.yaml".into(), text }];
        let mut project = Project::load("s", &files, "/".as_ref(), &BTreeMap::new()).unwrap();
        let describe = |name: &&str| {
            let mut node = Node { hostname: (*name).to_owned(), ..Node::default() };
            node.platform.architecture = (*name).to_owned();
            node
        };
        let nodes = Vec::from_iter(workers.iter().map(describe));
        let mut running = list_desired(&project, None);
        running[0].spec.task_template.placement.constraints =
            had.iter().map(ToString::to_string).collect();
        exclude_processors(&mut project, &BTreeMap::from([("s_a", processor)]), &nodes, &running);
        project.services[0].spec["TaskTemplate"]["Placement"]["Constraints"].take()
    }

    #[test]
    fn only_processors_that_would_get_a_failing_task_are_excluded() {
        let mixed = ["x86_64", "aarch64", "aarch64", ""];
        let own = "node.hostname!=other";
        assert_eq!(constrain(own, Some("amd64"), &mixed, &[]), json!([own, NO_ARM]));
        assert_eq!(constrain(own, Some("amd64"), &mixed[..1], &[NO_ARM]), json!([own]));
        let enough = "node.hostname==x86_64";
        assert_eq!(constrain(enough, Some("amd64"), &mixed, &[]), json!([enough]));
    }

    #[test]
    fn a_preview_before_the_build_changes_no_constraint() {
        let mixed = ["x86_64", "aarch64"];
        assert_eq!(constrain("", None, &mixed, &[NO_ARM]), json!([NO_ARM]));
        assert_eq!(constrain("", None, &mixed, &[]), Value::Null);
    }
}

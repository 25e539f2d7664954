//! Checks for port conflicts.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{ExistingObjects, is_of, new_obstacle, text_at};
use crate::{
    api::PublishedPort,
    spec::port::Claims,
    stack::{fault::Obstacle, project::Project},
};

/// Ports that are in use.
#[derive(Default)]
pub(super) struct Conflicts {
    /// Ports that two services of the stack publish, or that another service already publishes.
    pub(super) obstacles: Vec<Obstacle>,
    /// Obsolete services with ports that others need. They must be removed first.
    pub(super) holders: BTreeSet<String>,
}

/// Finds the conflicts. `prunes`: obsolete services of the stack will be removed.
pub(super) fn find_conflicts(
    project: &Project,
    found: &ExistingObjects,
    prunes: bool,
) -> Conflicts {
    let ports = |value: &Value| -> Vec<PublishedPort> {
        serde_json::from_value(value.clone()).unwrap_or_default()
    };
    let mut all: Vec<(&str, Vec<PublishedPort>)> = project
        .services
        .iter()
        .map(|wanted| (wanted.name.as_str(), ports(&wanted.spec["EndpointSpec"]["Ports"])))
        .collect();
    let own = all.len();
    let mut obsolete = BTreeSet::new();
    for service in &found.services {
        let name = text_at(service, "/Spec/Name");
        if !all.iter().any(|(known, _)| *known == name) {
            all.push((name, ports(&service["Endpoint"]["Ports"])));
            if is_of(&project.stack, &service["Spec"]["Labels"]) {
                obsolete.insert(name);
            }
        }
    }
    let claims: Vec<Claims> = all.iter().map(|(_, ports)| ports.iter().collect()).collect();
    let mut conflicts = Conflicts::default();
    for (index, (name, wanted)) in all.iter().enumerate().take(own) {
        for ((other, _), theirs) in all.iter().zip(&claims).skip(index + 1) {
            let is_obsolete = obsolete.contains(other);
            if is_obsolete && prunes {
                // The swarm accepts ports in host mode, but the new tasks would find no node while the
                // old ones run.
                if wanted.iter().any(|port| theirs.contains(port)) {
                    conflicts.holders.insert((*other).to_owned());
                }
            } else if let Some(port) = wanted.iter().find(|port| theirs.collides(port)) {
                let PublishedPort { published_port, protocol, .. } = port;
                let problem = format!(
                    "port {published_port}/{protocol} of {name} is published by {other} too"
                );
                let fix = match is_obsolete {
                    true => format!("remove {other} with --prune, or publish another port"),
                    false => "publish another port".to_owned(),
                };
                conflicts.obstacles.push(new_obstacle(problem, fix));
            }
        }
    }
    conflicts
}

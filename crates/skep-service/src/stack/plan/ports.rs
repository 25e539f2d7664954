//! Checks for port conflicts.

use std::collections::BTreeSet;

use serde::Deserialize as _;
use serde_json::Value;

use super::{ExistingObjects, is_of, new_obstacle, text_at};
use crate::{
    api::{Endpoint, Id, PublishedPort, raw_spec},
    routes::{Route, is_entrance},
    spec::port::Claims,
    stack::{fault::Obstacle, project::Project, service::StackService},
};

/// Ports that are in use.
#[derive(Default)]
pub(super) struct Conflicts {
    /// Ports that two services of the stack publish, or that another service already publishes.
    pub(super) obstacles: Vec<Obstacle>,
    /// Obsolete services with ports that others need. They must be removed first.
    pub(super) holders: BTreeSet<String>,
}

/// Returns the ports that the swarm has given to a service.
fn list_assigned(service: &Value) -> Vec<PublishedPort> {
    Endpoint::deserialize(&service["Endpoint"]).unwrap_or_default().ports
}

/// Returns the other services of the stack that have a port of `wanted` now.
pub(super) fn list_holders(stack: &str, wanted: &StackService, found: &ExistingObjects) -> Vec<Id> {
    let ports = raw_spec::read_endpoint(&wanted.spec).ports;
    let claims: Claims = ports.iter().collect();
    let holders = found.services.iter().filter(|service| {
        !ports.is_empty()
            && is_of(stack, &service["Spec"]["Labels"])
            && text_at(service, "/Spec/Name") != wanted.name
            && list_assigned(service).iter().any(|port| claims.collides(port))
    });
    holders.map(|service| Id::new(text_at(service, "/ID"))).collect()
}

/// Finds the conflicts. `prunes`: obsolete services of the stack will be removed.
pub(super) fn find_conflicts(
    project: &Project,
    found: &ExistingObjects,
    prunes: bool,
) -> Conflicts {
    let mut all: Vec<(&str, Vec<PublishedPort>)> = project
        .services
        .iter()
        .map(|wanted| (wanted.name.as_str(), raw_spec::read_endpoint(&wanted.spec).ports))
        .collect();
    let own = all.len();
    let mut obsolete = BTreeSet::new();
    let mut routed = BTreeSet::new();
    for service in &found.services {
        let name = text_at(service, "/Spec/Name");
        if !all.iter().any(|(known, _)| *known == name) {
            all.push((name, list_assigned(service)));
            if is_of(&project.stack, &service["Spec"]["Labels"]) {
                obsolete.insert(name);
                routed.extend(Route::of_spec(&service["Spec"]).map(|_| name));
            }
        }
    }
    let claims: Vec<Claims> = all.iter().map(|(_, ports)| ports.iter().collect()).collect();
    let mut conflicts = Conflicts::default();
    for (index, (name, wanted)) in all.iter().enumerate().take(own) {
        for ((other, _), theirs) in all.iter().zip(&claims).skip(index + 1) {
            // Each entrance has a node of its own.
            if is_entrance(name) && is_entrance(other) {
                continue;
            }
            let is_obsolete = obsolete.contains(other);
            if is_obsolete && prunes {
                // The swarm accepts ports in host mode, but the new tasks would find no node while the
                // old ones run.
                // A service with a host name only loses its port, and serves until its successor does.
                let must_go = |port| {
                    theirs.contains(port) && !(routed.contains(other) && theirs.collides(port))
                };
                if wanted.iter().any(must_go) {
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

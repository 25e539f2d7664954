//! Finds what was changed without skep: on the hosts, and in the swarm. There is only a reading for what has changed.

use std::collections::BTreeSet;

use skep_access::Cluster;
use skep_deploy::ownership::list_deployed_services;
use skep_lifecycle::{
    machines::drift::{HostDrift, Remedy, list_drift},
    network::{
        other_firewalls::check_other_firewalls,
        state::{NetworkState, Upcoming},
    },
};
use skep_model::{Advice, Reading, ReadingKind as Kind};
use skep_service::{
    api::{Mode, Service},
    pins::read_pin,
    placement::{Obstacle, evaluate_nodes, find_inactive_node},
    readiness::{NODE_DIRECTORY, UNCHECKED_LABEL},
    routes::{PROXY_SERVICE, PROXY_STACK, Route, is_entrance},
    writers::describe_source,
};
use skep_swarm::{Node, NodeId};

/// Returns a reading for each change of a host. `encrypts` is the cluster's setting.
pub(super) fn judge_hosts(cluster: &Cluster, state: &NetworkState, encrypts: bool) -> Vec<Reading> {
    let record = cluster.record();
    let judge = |machine: &str, text: String, advice: Option<Advice>, is_problem| {
        let mut reading = Reading::new(Kind::Host, machine, Some(1), text, is_problem);
        reading.advice = advice;
        reading
    };
    let mut all = Vec::new();
    let nodes = state.swarm.as_ref().map_or(&[][..], |swarm| &swarm.nodes);
    for HostDrift { machine, findings, is_running } in list_drift(cluster, state, nodes) {
        if findings.is_empty() {
            all.push(judge(machine.as_str(), "its engine is stopped".into(), None, true));
        }
        all.extend(findings.iter().map(|finding| {
            let advice = match finding.remedy(machine.as_str()) {
                Remedy::Skep(_) => None,
                // A plan starts an engine that has ended.
                Remedy::Admin(fix) if !is_running => Some(Advice::ThenUp(fix, record.name.clone())),
                Remedy::Admin(fix) => Some(fix.into()),
            };
            judge(machine.as_str(), finding.to_string(), advice, true)
        }));
    }
    let port = state.data_port(&Upcoming::default());
    for machine in record.machines.iter().filter(|one| one.node.is_some()) {
        let Some(host) = state.hosts.get(&machine.name) else { continue };
        // Rules outside of the firewall's own commands may let the traffic pass, so these are only warnings.
        let checks = check_other_firewalls(record, machine, host, port, encrypts).into_iter();
        all.extend(checks.map(|check| judge(&check.what, check.found, Some(check.fix), false)));
    }
    all
}

/// Returns a reading for each of the nodes `checking` that has lost the program of the health check.
pub(super) fn judge_health_programs(
    cluster: &Cluster,
    state: &NetworkState,
    checking: &[NodeId],
) -> Vec<Reading> {
    let machines = cluster.record().machines.iter();
    let lacking = machines.filter(|machine| {
        machine.node.as_ref().is_some_and(|node| checking.contains(node))
            && state.hosts.get(&machine.name).is_some_and(|host| !host.has_health_program)
    });
    let text =
        format!("the health check in {NODE_DIRECTORY} is missing, so new tasks cannot start");
    lacking
        .map(|one| Reading::new(Kind::Host, one.name.as_str(), Some(1), text.clone(), true))
        .collect()
}

/// Returns a reading for each of the nodes `needing` that lacks the program of the scheduler and the backups.
pub(super) fn judge_node_programs(
    cluster: &Cluster,
    state: &NetworkState,
    needing: &[NodeId],
) -> Vec<Reading> {
    let lacking = cluster.record().machines.iter().filter(|machine| {
        machine.node.as_ref().is_some_and(|node| needing.contains(node))
            && state.hosts.get(&machine.name).is_some_and(|host| !host.has_node_program)
    });
    let text = format!(
        "the node program in {} is missing, so the scheduler or the backups cannot start",
        skep_node::NODE_DIRECTORY
    );
    lacking
        .map(|one| Reading::new(Kind::Host, one.name.as_str(), Some(1), text.clone(), true))
        .collect()
}

/// Returns a reading for the services that lack their health check, because the node program was unavailable.
pub(super) fn judge_unchecked(services: &[Service]) -> Option<Reading> {
    let unchecked = services.iter().filter(|one| one.spec.labels.contains_key(UNCHECKED_LABEL));
    let names = Vec::from_iter(unchecked.map(|one| one.spec.name.as_str()));
    let text = format!(
        "no automatic health check, because a node lacks its program: {}",
        names.join(", ")
    );
    (!names.is_empty())
        .then(|| Reading::new(Kind::Host, "", names.len().try_into().ok(), text, true))
}

/// Returns the hosts whose changes are problems.
pub(super) fn list_changed(readings: &[Reading]) -> BTreeSet<String> {
    let changes = readings.iter().filter(|one| one.kind == Kind::Host && one.is_problem);
    changes.map(|one| one.machine.clone()).collect()
}

/// Returns a reading for the services that were deployed, and that are gone or have no tasks. A user may have stopped a
/// service on purpose, so that is only a problem if it has visitors.
pub(super) fn judge_services(cluster: &Cluster, services: &[Service]) -> Option<Reading> {
    // The next deployment reports damaged records.
    let mut deployed = list_deployed_services(cluster).unwrap_or_default();
    if cluster.record().stacks.iter().any(|stack| stack == PROXY_STACK) {
        let existing = services.iter().map(|one| &one.spec.name).filter(|name| is_entrance(name));
        deployed.extend(existing.map(|name| (name.clone(), true)));
        if !deployed.keys().any(|name| is_entrance(name)) {
            deployed.insert(PROXY_SERVICE.into(), true);
        }
    }
    let is_stopped =
        |one: &Service| matches!(one.spec.mode, Mode::Replicated { replicas: Some(0) });
    let missing = deployed.iter().filter_map(|(name, has_tasks)| {
        match services.iter().find(|one| one.spec.name == *name) {
            None => Some((format!("{name} was removed"), true)),
            Some(one) if *has_tasks && is_stopped(one) => Some((
                format!("{name} was scaled to 0"),
                is_entrance(name) || Route::of_service(one).is_some(),
            )),
            Some(_) => None,
        }
    });
    let (texts, are_problems): (Vec<_>, Vec<_>) = missing.unzip();
    let mut reading = super::judge_names(Kind::MissingServices, &texts);
    reading.is_problem = are_problems.contains(&true);
    (!texts.is_empty()).then_some(reading)
}

/// Returns why no node can run a service that lacks tasks, if an update of a node is the cause.
pub(super) fn judge_placement(service: &Service, nodes: &[Node]) -> Option<Reading> {
    let name = &service.spec.name;
    if let Some(node) = find_inactive_node(service, nodes) {
        let text =
            format!("its availability is {}, and no other node can run {name}", node.availability);
        return Some(Reading::new(Kind::InactiveNode, node.called(), Some(1), text, true));
    }
    let sites = evaluate_nodes(service, nodes, &[]);
    let volume = sites.first()?.obstacles.iter().find_map(|obstacle| {
        let Obstacle::Constraint { constraint, .. } = obstacle else { return None };
        let label = constraint.strip_prefix("node.labels.")?.split_once("==")?.0.trim();
        read_pin(label).filter(|_| nodes.iter().all(|node| !node.labels.contains_key(label)))
    })?;
    let text = format!("no node has the label of {}, which {name} needs", describe_source(&volume));
    Some(Reading::new(Kind::LostPin, "", Some(1), text, true))
}

//! Compares the stacks of a file with what a new host runs already.

use std::collections::{BTreeMap, BTreeSet};

use skep_deploy::deployment::{
    advise_compose_down, advise_on_network, is_foreign_writer, list_services,
};
use skep_lifecycle::machines::occupants::Occupants;
use skep_model::{Check, MachineName};
use skep_service::{
    api::PortProtocol,
    pins::{format_pin, list_local_volumes},
    writers::{describe_source, list_written},
};
use skep_spec::ClusterSpec;
use skep_swarm::Node;

/// Returns a failed check for each object that is in the way of a stack, and a warning for each other effect on the host.
/// `nodes` are those of the swarm that the host joins.
pub(super) fn check_occupants(
    host: &MachineName,
    found: &Occupants,
    spec: &ClusterSpec,
    nodes: &[Node],
) -> Vec<Check> {
    let host = host.as_str();
    let mut checks = Vec::from_iter(check_restart(host, found));
    checks.extend(check_ports(host, found, spec));
    let allows_writers = spec.deployments.iter().any(|one| one.options.allows_second_writer);
    for project in spec.stacks.iter().flatten() {
        let stack = &project.stack;
        let services = list_services(project);
        let volumes =
            BTreeSet::from_iter(services.iter().flat_map(|one| list_local_volumes(&one.spec)));
        let copies = volumes.intersection(&found.volumes);
        checks.extend(copies.map(|volume| check_volume(host, stack, volume, nodes)));
        let written = BTreeSet::from_iter(services.iter().flat_map(|one| list_written(&one.spec)));
        for container in found.running.iter().map(|one| &one.container).filter(|_| !allows_writers)
        {
            let source = written.iter().find(|source| is_foreign_writer(container, source));
            let Some((source, compose)) = source.zip(container.compose_project()) else { continue };
            let data = describe_source(source);
            let text = format!(
                "its container {} writes to {data}, as stack {stack} would",
                container.name()
            );
            checks.push(Check::fail(host, text, advise_compose_down(compose, host)));
        }
        for network in project.networks.iter().filter(|one| one.create.is_some()) {
            let Some(compose) = found.networks.get(&network.name) else { continue };
            let text =
                format!("its local network {} has a name that stack {stack} needs", network.name);
            checks.push(Check::fail(
                host,
                text,
                advise_on_network(&network.name, compose.as_deref(), host),
            ));
        }
    }
    checks
}

fn check_volume(host: &str, stack: &str, volume: &str, nodes: &[Node]) -> Check {
    match nodes.iter().find(|node| node.labels.contains_key(&format_pin(volume))) {
        Some(node) => Check::warn(
            host,
            format!(
                "its volume {volume} stays unused, because stack {stack} has that on {}",
                node.called()
            ),
            "remove that copy if you no longer need its data",
        ),
        None => Check::warn(
            host,
            format!("stack {stack} takes over its volume {volume}, with the data in it"),
            "to start with an empty volume, rename it in the Compose file",
        ),
    }
}

/// Only warns, because the proxy or a service with `mode: host` may run on another host.
fn check_ports(host: &str, found: &Occupants, spec: &ClusterSpec) -> Vec<Check> {
    let mut needed = BTreeMap::new();
    for service in spec.stacks.iter().flatten().flat_map(list_services) {
        let tcp = service.ports().into_iter().filter(|port| port.protocol == PortProtocol::Tcp);
        needed.extend(tcp.map(|port| (port.published_port, service.spec.name.clone())));
    }
    let mut checks = Vec::new();
    for running in found.running.iter().filter(|one| !one.container.is_task()) {
        let name = running.container.name();
        for port in running.list_ports() {
            let Some(user) = needed.get(&port) else { continue };
            let text = format!("its container {name} has port {port}, which {user} needs");
            checks.push(Check::warn(host, text, "stop that container, or give it another port"));
        }
    }
    checks
}

fn check_restart(host: &str, Occupants { running, .. }: &Occupants) -> Option<Check> {
    running.first()?;
    let text = "its engine restarts for the new host name and settings, and with it all containers";
    let staying = running.iter().filter(|one| !one.returns());
    let staying = Vec::from_iter(staying.map(|one| one.container.name()));
    Some(match staying[..] {
        [] => Check::warn(host, text, "expect a short interruption"),
        _ => Check::warn(
            host,
            format!("{text}; these will not start again: {}", staying.join(", ")),
            format!("run `docker start {}` on {host} afterwards", staying.join(" ")),
        ),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_service::stack::{ComposeFile, Project};

    use super::*;

    #[test]
    fn a_project_that_runs_with_compose_is_named_whole() {
        let found = Occupants::parse(
            r#"container {"Names": ["/shop-db-1"], "Labels": {"com.docker.compose.project": "shop"}, "Mounts": [{"Type": "volume", "Name": "shop_data", "RW": true}], "Restart": "always" }
container {"Names": ["/other"], "Labels": null, "Mounts": [], "Restart": "no", "Bindings": {"80/tcp": [{"HostPort": "81"}, {"HostPort": ""}], "53/udp": [{"HostPort": "82"}]} }
network bridge
network shop_default shop
volume shop_data
volume unrelated"#,
        );
        let text = "services: {db: {image: a, ports: ['81:1', '82:2'], volumes: ['data:/a']}}\nvolumes: {data: }".into();
        let files = [ComposeFile { name: "c.yaml".into(), text }];
        let mut spec = ClusterSpec::default();
        spec.stacks =
            Some(vec![Project::load("shop", &files, "/".as_ref(), &BTreeMap::new()).unwrap()]);
        let host = "web1".parse().unwrap();
        let checks = check_occupants(&host, &found, &spec, &[]);
        assert_eq!(
            Vec::from_iter(checks.iter().map(|one| format!("{:?}: {}", one.verdict, one.found))),
            [
                "Warn: its engine restarts for the new host name and settings, and with it all containers; these will not start again: other",
                "Warn: its container other has port 81, which shop_db needs",
                "Warn: stack shop takes over its volume shop_data, with the data in it",
                "Fail: its container shop-db-1 writes to volume shop_data, as stack shop would",
                "Fail: its local network shop_default has a name that stack shop needs",
            ]
        );
        assert!(check_occupants(&host, &Occupants::default(), &spec, &[]).is_empty());
        let labels = BTreeMap::from([(format_pin("shop_data"), skep_service::pins::HERE)]);
        let node =
            json!({"ID": "a", "Spec": {"Labels": labels}, "Description": {"Hostname": "web2"}});
        let checks =
            check_occupants(&host, &found, &spec, &[serde_json::from_value(node).unwrap()]);
        assert_eq!(
            checks[2].found,
            "its volume shop_data stays unused, because stack shop has that on web2"
        );
    }
}

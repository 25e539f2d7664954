//! Converts what only `docker compose` does with a merged project to the keys of a swarm. See [`Rules::Compose`].

use std::{borrow::Cow, collections::BTreeMap};

use super::{
    DEFAULT_NETWORK,
    container_keys::OF_NODES,
    fault::{Fault, Place},
    normalize::{LoadContext, edit_items, scalar_text},
    options::Rules,
    reader::parse_bool,
    unsupported::is_loopback_port,
    yaml::{Content, Entry, Node},
};

const PROJECT_VARIABLE: &str = "COMPOSE_PROJECT_NAME";

/// Adds the variable with the project's name, which `docker compose` sets itself.
pub(super) fn name_project<'e>(
    stack: Option<&str>,
    environment: &'e BTreeMap<String, String>,
    rules: Rules,
) -> Cow<'e, BTreeMap<String, String>> {
    let mut environment = Cow::Borrowed(environment);
    if let Some(stack) = stack.filter(|_| rules == Rules::Compose) {
        environment.to_mut().entry(PROJECT_VARIABLE.into()).or_insert_with(|| stack.into());
    }
    environment
}

pub(super) fn convert_project(whole: &mut Node, context: &LoadContext<'_>) {
    quote_booleans(whole);
    // A bridge connects the containers of one host, as an overlay network does those of a swarm.
    for network in whole.members_mut("networks") {
        if network.value.get("driver").and_then(scalar_text) == Some("bridge") {
            network.value.take("driver");
        }
    }
    let services = whole.members_mut("services");
    let mut names = Vec::new();
    for Entry { key, value: service, .. } in services.iter_mut() {
        // Services of a network reach each other on every port.
        service.take("expose");
        names.extend(take_names(key, service));
        if context.options.has_private_nodes
            && let Some(ports) = service.get_mut("ports")
        {
            publish_loopback_ports(ports);
        }
    }
    add_aliases(services, &names, context);
}

/// `true` and `yes` are text wherever no boolean is expected.
fn quote_booleans(node: &mut Node) {
    match &mut node.content {
        Content::Scalar { text, plain } => *plain &= parse_bool(text).is_none(),
        Content::List(items) => items.iter_mut().for_each(quote_booleans),
        Content::Map(entries) => entries.iter_mut().for_each(|one| quote_booleans(&mut one.value)),
    }
}

fn publish_loopback_ports(ports: &mut Node) {
    edit_items(ports, |_, port| drop(is_loopback_port(port).then(|| port.take("host_ip"))));
    // A port may have been listed for 127.0.0.1 and for ::1.
    if let Content::List(items) = &mut ports.content {
        items.dedup_by(|one, other| one.is_equivalent(other));
    }
}

/// Another name by which a service is found.
struct HostName {
    service: String,
    name: String,
    /// The service that links to it. The name then only exists in the networks of both.
    linker: Option<String>,
    place: Place,
}

/// Returns the names that a service gives itself and others, and removes the keys that only do that.
fn take_names(key: &str, service: &mut Node) -> Vec<HostName> {
    let own =
        [service.take("container_name").map(|one| one.value), service.get("hostname").cloned()];
    let mut names = Vec::new();
    for node in own.iter().flatten() {
        // Swarm replaces the templates of a host name for each task.
        let name = scalar_text(node).filter(|name| !name.is_empty() && !name.contains("{{"));
        names.extend(name.map(|name| HostName {
            service: key.into(),
            name: name.into(),
            linker: None,
            place: node.place.clone(),
        }));
    }
    // The reader rejects other values.
    let Some(Content::List(links)) = service.get("links").map(|node| node.content.clone()) else {
        return names;
    };
    service.take("links");
    for link in &links {
        let parts = scalar_text(link).and_then(|text| text.split_once(':'));
        names.extend(parts.map(|(other, name)| HostName {
            service: other.into(),
            name: name.into(),
            linker: Some(key.into()),
            place: link.place.clone(),
        }));
    }
    names
}

fn add_aliases(services: &mut [Entry], names: &[HostName], context: &LoadContext<'_>) {
    let networks: BTreeMap<_, _> =
        services.iter().map(|one| (one.key.clone(), list_networks(&one.value))).collect();
    // The service that each name of each network leads to.
    let mut owners = BTreeMap::new();
    for (service, own) in &networks {
        owners.extend(own.iter().map(|network| ((network, service), service)));
    }
    for HostName { service, name, linker, place } in names {
        let Some(entry) = services.iter_mut().find(|one| one.key == *service) else {
            context.faults.note(Fault::at(place, format!("service {service} not found")));
            continue;
        };
        let is_shared =
            |network: &&String| linker.as_ref().is_none_or(|one| networks[one].contains(network));
        for network in networks[service].iter().filter(is_shared) {
            match owners.insert((network, name), service) {
                Some(owner) if owner == service => {}
                // With `docker compose`, the name of a link only exists for the service that has it.
                Some(owner) if linker.is_some() => {
                    let problem = format!(
                        "`{name}` is a name of both {owner} and {service} in the network {network}"
                    );
                    let fault = Fault::at(place, problem)
                        .with_fix("use another name, or separate networks");
                    context.faults.add(fault);
                }
                _ => add_alias(&mut entry.value, network, Node::text(place, name)),
            }
        }
    }
}

/// Returns the networks of a service that support aliases.
fn list_networks(service: &Node) -> Vec<String> {
    match service.get("networks").map(|node| &node.content) {
        Some(Content::Map(entries)) if !entries.is_empty() => {
            let names = entries.iter().map(|entry| entry.key.clone());
            names.filter(|name| !OF_NODES.contains(&name.as_str())).collect()
        }
        _ => vec![DEFAULT_NETWORK.to_owned()],
    }
}

fn add_alias(service: &mut Node, network: &str, alias: Node) {
    let mut path = ["networks", network, "aliases"].into_iter();
    let Some(aliases) = path.try_fold(service, |node, key| node.slot(key, &alias.place)) else {
        return;
    };
    if aliases.is_null() {
        aliases.content = Content::List(Vec::new());
    }
    if let Content::List(known) = &mut aliases.content
        && !known.iter().any(|one| one.is_equivalent(&alias))
    {
        known.push(alias);
    }
}

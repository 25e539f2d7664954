//! Networks and published ports of a service.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::Declared;
use crate::{
    api::{PortProtocol, PublishMode, PublishedPort},
    spec::{Attachment, port::Claims},
    stack::{
        DEFAULT_NETWORK,
        fault::Fault,
        reader::{Cursor, no_explanation},
        scoped_name,
        unsupported::{ALL_ADDRESSES, attachment_key, find_bound_address, is_loopback_port},
    },
};

/// Parses `networks`, sorted by the networks' names.
pub(super) fn parse_networks(
    stack: &str,
    key: &str,
    cursor: Option<Cursor<'_>>,
    service: &Cursor<'_>,
    declared: &Declared,
    used: &mut BTreeSet<String>,
) -> Vec<Attachment> {
    let mut all = BTreeMap::new();
    let mut attach = |name: &str, aliases: Vec<String>, driver_options: Map<String, Value>| {
        used.insert(name.to_owned());
        let declared = declared.networks.get(name).map(|network| network.name.clone());
        let target = declared.unwrap_or_else(|| scoped_name(stack, name));
        let mut aliases = aliases;
        // Predefined networks do not support aliases.
        if !matches!(target.as_str(), "default" | "bridge" | "host" | "none") {
            aliases.push(key.to_owned());
        }
        all.insert(target.clone(), Attachment { network: target, aliases, driver_options });
    };
    let members = cursor.and_then(|cursor| cursor.members()).unwrap_or_default();
    if members.is_empty() {
        attach(DEFAULT_NETWORK, Vec::new(), Map::new());
    }
    for (entry, cursor) in members {
        let (mut aliases, mut options) = (Vec::new(), Map::new());
        let fields = if cursor.node.is_null() { None } else { cursor.fields() };
        if let Some(mut fields) = fields {
            aliases = fields.take("aliases").and_then(|cursor| cursor.texts()).unwrap_or_default();
            let pairs = fields.take("driver_opts").and_then(|cursor| cursor.pairs());
            options.extend(pairs.into_iter().flatten().map(|(key, value)| (key, value.into())));
            fields.end(attachment_key);
        }
        if entry.key != DEFAULT_NETWORK && !declared.networks.contains_key(&entry.key) {
            let name = &entry.key;
            let fault = Fault::at(&entry.place, format!("undefined network `{name}`"));
            service.faults.add(
                fault
                    .of(cursor.path)
                    .with_fix(format!("declare it at the top level: `networks: {{{name}: {{}}}}`")),
            );
            continue;
        }
        attach(&entry.key, aliases, options);
    }
    all.into_values().collect()
}

/// Parses `ports`, sorted by published port.
pub(super) fn parse_ports(cursor: Option<Cursor<'_>>) -> Vec<PublishedPort> {
    let mut ports: Vec<PublishedPort> = Vec::new();
    let mut claims = Claims::default();
    for cursor in cursor.and_then(|cursor| cursor.items()).into_iter().flatten() {
        let Some(found) = parse_port(&cursor) else { continue };
        if claims.collides(&found) {
            let number = format!("{}/{}", found.published_port, found.protocol);
            cursor.report::<()>(format!("port {number} is published twice"), "use another port");
            continue;
        }
        claims.add(&found);
        ports.push(found);
    }
    ports.sort_by_key(|port| port.published_port);
    ports
}

fn parse_port(cursor: &Cursor<'_>) -> Option<PublishedPort> {
    let mut fields = cursor.fields()?;
    let target_cursor = fields.take("target");
    let target = target_cursor.as_ref().and_then(Cursor::integer::<u16>);
    let published = fields.take("published").map(|cursor| match cursor.text()?.split_once('-') {
        Some((from, _)) if !from.is_empty() => cursor.report(
            "port ranges are only supported in the short form",
            "use `- \"8080-8081:80-81\"`",
        ),
        _ => cursor.integer::<u16>(),
    });
    let protocol =
        fields.take_word("protocol").map(|cursor| cursor.api_in_any_case(PortProtocol::WORDS));
    let mode = fields.take_word("mode").map(|cursor| cursor.api_in_any_case(PublishMode::WORDS));
    if let Some(address) =
        fields.take("host_ip").filter(|_| find_bound_address(cursor.node).is_some())
    {
        let fix = match is_loopback_port(cursor.node) {
            true => {
                "remove the port, in an override with `ports: !reset []`, and forward it to this host when you need it; a local cluster with `rules = \"compose\"` accepts it"
            }
            false => "remove the address, and restrict access with a firewall",
        };
        address.report::<()>(ALL_ADDRESSES, fix);
    }
    // Documentation for people.
    fields.take("name");
    fields.take("app_protocol");
    fields.end(no_explanation);
    match (target, &target_cursor) {
        (Some(1..), _) => {}
        (Some(0), Some(cursor)) => return cursor.report("ports are 1 to 65535", ""),
        (_, None) => return cursor.report("missing `target`, the container's port", ""),
        (_, Some(_)) => return None,
    }
    Some(PublishedPort {
        target_port: target?,
        published_port: published.unwrap_or(Some(0))?,
        protocol: protocol.unwrap_or(Some(PortProtocol::Tcp))?,
        publish_mode: mode.unwrap_or(Some(PublishMode::Ingress))?,
    })
}

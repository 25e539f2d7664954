//! Placement constraints: `node.labels.zone == north`.

use std::{collections::BTreeMap, net::IpAddr};

use ipnet::IpNet;
use skep_api::{Availability, Node, NodeState, Service};

/// Whether a node is eligible for tasks of the service: it is ready, not drained, and satisfies the
/// constraints. A global service has a task on each eligible node.
pub fn is_eligible(service: &Service, node: &Node) -> bool {
    let constraints = &service.spec.task_template.placement.constraints;
    node.state == NodeState::Ready
        && node.availability == Availability::Active
        && constraints.iter().filter_map(|text| Constraint::parse(text)).all(|one| one.is_met(node))
}

/// A parsed constraint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Constraint<'a> {
    key: &'a str,
    equal: bool,
    value: &'a str,
}

impl<'a> Constraint<'a> {
    /// Parses `KEY==VALUE` or `KEY!=VALUE`.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (at, equal) = match (text.find("=="), text.find("!=")) {
            (Some(equal), Some(unequal)) if unequal < equal => (unequal, false),
            (Some(equal), _) => (equal, true),
            (None, Some(unequal)) => (unequal, false),
            (None, None) => return None,
        };
        Some(Self { key: text[..at].trim(), equal, value: text[at + 2..].trim() })
    }

    /// The node's value for the constraint's key, if there is one.
    pub fn subject(&self, node: &Node) -> Option<String> {
        self.looked_up(node).filter(|found| !found.is_empty())
    }

    /// As [`Constraint::subject`], but empty without a value; `None` for an unknown key.
    fn looked_up(&self, node: &Node) -> Option<String> {
        let key = self.key.to_ascii_lowercase();
        // The name of a label keeps its case.
        let label = |prefix: &str, labels: &BTreeMap<String, String>| {
            let name = key.starts_with(prefix).then(|| &self.key[prefix.len()..]);
            let name = name.filter(|name| !name.is_empty())?;
            Some(labels.get(name).cloned().unwrap_or_default())
        };
        let found = match key.as_str() {
            "node.id" => node.id.as_str(),
            "node.hostname" => &node.hostname,
            "node.ip" => &node.address,
            "node.role" => node.role.as_str(),
            "node.platform.os" => &node.platform.os,
            "node.platform.arch" => &node.platform.architecture,
            _ => {
                return label("node.labels.", &node.labels)
                    .or_else(|| label("engine.labels.", &node.engine_labels));
            }
        };
        Some(found.to_owned())
    }

    /// Whether the key exists: `node.labels.zone` does, `node.label.zone` does not.
    pub fn is_known(&self) -> bool {
        self.looked_up(&Node::default()).is_some()
    }

    /// No node satisfies a constraint with an unknown key or an invalid address, even with `!=`.
    pub fn is_met(&self, node: &Node) -> bool {
        let Some(has) = self.looked_up(node) else { return false };
        let same = match self.key.eq_ignore_ascii_case("node.ip") {
            true => self.is_address(&has),
            // This also applies to architectures: `x86_64` is not equal to `amd64`.
            false => Some(has.eq_ignore_ascii_case(self.value)),
        };
        same == Some(self.equal)
    }

    /// An address equals itself and each network that contains it. `None` if the value is neither
    /// an address nor a network.
    fn is_address(&self, has: &str) -> Option<bool> {
        let address = has.parse::<IpAddr>().ok();
        match (self.value.parse::<IpAddr>(), self.value.parse::<IpNet>()) {
            (Ok(value), _) => Some(address == Some(value)),
            (_, Ok(network)) => Some(address.is_some_and(|address| network.contains(&address))),
            _ => None,
        }
    }
}

/// A common name for each architecture: nodes report `x86_64`, images `amd64`.
pub fn normalize_architecture(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

//! Checks names in the swarm: they must be valid, and unique for each kind.

use std::collections::{BTreeMap, BTreeSet};

use super::{Content, Declared, Fault, LoadContext, Network, Node, Object};
use crate::{Kind, spec::limits::name_problem, stack::scoped_name};

/// Reports invalid names of the stack's services, secrets, configs and own `networks`.
pub(super) fn check(
    stack: &str,
    whole: &Node,
    networks: &BTreeMap<String, Network>,
    declared: &Declared,
    context: &LoadContext<'_>,
) {
    let mut names = NameChecker { whole, context, seen: BTreeSet::new() };
    if let Some(Content::Map(services)) = whole.get("services").map(|node| &node.content) {
        for service in services {
            names.check(Kind::Service, &service.key, &scoped_name(stack, &service.key));
        }
    }
    for (key, network) in networks.iter().filter(|(_, network)| network.create.is_some()) {
        names.check(Kind::Network, key, &network.name);
    }
    for (kind, objects) in [(Kind::Secret, &declared.secrets), (Kind::Config, &declared.configs)] {
        let is_made = |(_, object): &(&String, &Object)| object.create.is_some();
        for (key, object) in objects.iter().filter(is_made) {
            names.check(kind, key, &object.name);
        }
    }
}

struct NameChecker<'n> {
    whole: &'n Node,
    context: &'n LoadContext<'n>,
    /// Sections, and names in the swarm.
    seen: BTreeSet<(String, String)>,
}

impl NameChecker<'_> {
    fn check(&mut self, kind: Kind, key: &str, name: &str) {
        let section = format!("{kind}s");
        let is_new = self.seen.insert((section.clone(), name.to_owned()));
        let again = (!is_new).then(|| format!("duplicate {kind} name `{name}`"));
        let Some(problem) = name_problem(kind, name).or(again) else { return };
        let entry = self.whole.get(&section).and_then(|section| section.entry(key));
        let own = entry.and_then(|entry| entry.value.get("name"));
        let (place, path) = match (entry, own) {
            (_, Some(own)) => (&own.place, format!("{section}.{key}.name")),
            (Some(entry), None) => (&entry.place, format!("{section}.{key}")),
            (None, None) => (&self.whole.place, section),
        };
        let fault = Fault::at(place, problem).of(path);
        self.context.faults.add(fault.with_fix("use another name for it or the stack"));
    }
}

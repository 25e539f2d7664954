//! Decides which service of the proxy runs on which node.
//!
//! An entrance stays with the pin of its volume. So neither the order of `nodes` nor a change of the other entrances restarts
//! it, and a node that becomes an entrance again finds its certificates.

use std::collections::BTreeMap;

use skep_access::connect::nodes::SwarmAccess;
use skep_service::{api::Service, pins::list_pinned_volumes, routes::Entrance};
use skep_swarm::Node;

/// The desired entrances, each with the name of its machine if the file chooses that.
pub(crate) type Assignment = BTreeMap<Entrance, Option<String>>;

/// Returns the node of a machine.
pub(crate) fn find_node<'a>(access: &'a SwarmAccess, name: &str) -> Option<&'a Node> {
    access.nodes.iter().find(|node| name_machine(access, node) == name)
}

fn name_machine<'a>(access: &'a SwarmAccess, node: &'a Node) -> &'a str {
    let machine = access.cluster.as_ref().and_then(|cluster| cluster.machine_of(node));
    machine.map_or(node.called(), |machine| machine.name.as_str())
}

/// Returns the entrances for the key `nodes`, in a swarm with these `services`.
pub(crate) fn assign_entrances(
    nodes: &[String],
    services: &[Service],
    access: Option<&SwarmAccess>,
) -> Assignment {
    let mut pins = BTreeMap::new();
    for (access, node) in
        access.into_iter().flat_map(|access| access.nodes.iter().map(move |node| (access, node)))
    {
        let own = list_pinned_volumes(&node.labels)
            .into_iter()
            .filter_map(|name| Entrance::of_volume(&name));
        pins.extend(own.map(|entrance| (entrance, name_machine(access, node))));
    }
    let existing = services.iter().filter_map(|one| Entrance::of_service(&one.spec.name));
    assign(nodes, &Vec::from_iter(existing), &pins)
}

fn assign(nodes: &[String], existing: &[Entrance], pins: &BTreeMap<Entrance, &str>) -> Assignment {
    if nodes.is_empty() {
        let first = existing.iter().min_by_key(|one| (!pins.contains_key(one), **one));
        return [(first.copied().unwrap_or(Entrance::FIRST), None)].into();
    }
    let mut free = Entrance::list_all().filter(|one| !pins.contains_key(one));
    let choose = |name: &String| {
        let own = pins.iter().filter(|(_, node)| *node == name).map(|(entrance, _)| *entrance);
        let entrance =
            own.min_by_key(|one| (!existing.contains(one), *one)).or_else(|| free.next())?;
        Some((entrance, Some(name.clone())))
    };
    nodes.iter().filter_map(choose).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each case has the file's nodes, the node of each pin in order, the numbers with a service, and the result.
    #[test]
    fn no_change_of_the_list_moves_an_entrance() {
        for (nodes, pins, existing, expected) in [
            ("a b c", "", "", "1a 2b 3c"),
            ("a b c", "b", "1", "1b 2a 3c"),
            ("c b", "a b c", "123", "2b 3c"),
            ("b c d", "a b c", "23", "2b 3c 4d"),
            ("a b", "a b c", "23", "1a 2b"),
            ("b d", "- b", "12", "1d 2b"),
            ("b", "b b", "2", "2b"),
            ("", "a b c", "32", "2"),
            ("", "- b", "12", "2"),
            ("", "", "", "1"),
        ] {
            let find =
                |number: char| Entrance::list_all().nth(number as usize - '1' as usize).unwrap();
            let nodes = Vec::from_iter(nodes.split_whitespace().map(String::from));
            let pins =
                Entrance::list_all().zip(pins.split_whitespace()).filter(|(_, node)| *node != "-");
            let assigned =
                assign(&nodes, &Vec::from_iter(existing.chars().map(find)), &pins.collect());
            let expected = expected.split(' ').map(|word| {
                (
                    find(word.chars().next().unwrap()),
                    Some(word[1..].to_owned()).filter(|node| !node.is_empty()),
                )
            });
            assert_eq!(assigned, expected.collect(), "{nodes:?}");
        }
    }
}

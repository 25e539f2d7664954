//! Several files as one, later ones over earlier ones.
//!
//! Networks, volumes, secrets and configs are replaced as a whole. In services, mappings are merged by key, single
//! values replaced and lists joined; empty values replace nothing, except in labels and options. Exceptions:
//! - `command`, `entrypoint`, the test of a health check and the aliases of a network are replaced
//!   as a whole, so are ulimits;
//! - volumes are one by their target, ports by the published port and protocol, secrets and configs
//!   by their source, and where that is there several times, by their target, too: the later replaces
//!   the earlier, and the list is in that order;
//! - the options of a log driver are merged if the driver is the same, else replaced.
//!
//! So does docker's `cli/compose/loader/merge.go`, but that it joins health check tests, knows ports
//! apart by their number only, forgets all but one target of a secret, and lets a later `false` not
//! win over an earlier `true`.

use std::collections::HashSet;

use super::{
    normalize::{expand_names, expand_pairs},
    yaml::{Content, Entry, Node},
};

/// What is merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MergeRules {
    Files,
    /// A service and its base, as the Compose specification has it: empty values count, and lists have no duplicates.
    Extends,
}

/// Converts the short form of a key that keeps its form, unless another file has the long one.
fn expand_short_form(node: &mut Node, path: &[&str]) {
    match (path, &node.content) {
        ([_, _, "build"], Content::Scalar { .. }) => {
            let entry =
                Entry { key: "context".into(), place: node.place.clone(), value: node.clone() };
            node.content = Content::Map(vec![entry]);
        }
        ([_, _, "build", "args" | "labels"], _) => expand_pairs(node, true),
        ([_, _, "depends_on"], _) => expand_names(node),
        _ => {}
    }
}

/// Merges `over` into `base`. `path` is their location, with `*` for the names of services and
/// objects: `["services", "*", "ports"]`.
pub(super) fn merge_nodes(
    base: &mut Node,
    mut over: Node,
    path: &mut Vec<String>,
    rules: MergeRules,
) {
    let here: Vec<&str> = path.iter().map(String::as_str).collect();
    if matches!(here.as_slice(), [section, _] if *section != "services") {
        *base = over;
        return;
    }
    let is_omitted = match rules {
        MergeRules::Files => is_empty(&over),
        MergeRules::Extends => {
            over.is_null()
                && !matches!(here[..], [_, _, "environment", _] | [_, _, "command" | "entrypoint"])
        }
    };
    if is_omitted && !keeps_empty(&here) {
        return;
    }
    if is_replaced(&here) || is_another_log_driver(&here, base, &over) {
        *base = over;
        return;
    }
    if matches!(base.content, Content::Map(_)) != matches!(over.content, Content::Map(_)) {
        expand_short_form(base, &here);
        expand_short_form(&mut over, &here);
    }
    let key = list_key(&here);
    match (&mut base.content, over.content) {
        (Content::Map(base), Content::Map(over)) => {
            for entry in over {
                match base.iter_mut().find(|known| known.key == entry.key) {
                    Some(known) => {
                        let named = path.len() == 1 || (path.len() == 3 && path[2] == "networks");
                        path.push(if named { "*".to_owned() } else { entry.key });
                        merge_nodes(&mut known.value, entry.value, path, rules);
                        path.pop();
                    }
                    None => base.push(entry),
                }
            }
        }
        (Content::List(base), Content::List(over)) => match key {
            Some(key) => {
                let several = repeated_sources(base, key);
                let owned = |item: &Node| {
                    member_identity(item, key, &several).map(|part| part.map(str::to_owned))
                };
                let mut seen = HashSet::new();
                // Keep the last entry of each identity.
                let mut new: Vec<_> =
                    over.into_iter().rev().filter(|item| seen.insert(owned(item))).collect();
                base.retain(|known| !seen.contains(&owned(known)));
                new.reverse();
                base.extend(new);
                base.sort_by_key(|item| sort_key(item, key));
            }
            None if rules == MergeRules::Extends => {
                let is_new = |item: &Node| !base.iter().any(|known| known.is_equivalent(item));
                let new: Vec<_> = over.into_iter().filter(is_new).collect();
                base.extend(new);
            }
            None => base.extend(over),
        },
        (_, content) => *base = Node { place: over.place, content },
    }
}

fn is_replaced(path: &[&str]) -> bool {
    matches!(
        path,
        ["services", _, "command" | "entrypoint"]
            | ["services", _, "healthcheck", "test"]
            | ["services", _, "networks", _, "aliases"]
            | ["services", _, "ulimits", _]
    )
}

/// The key that identifies the members of a list.
fn list_key(path: &[&str]) -> Option<&'static str> {
    match path {
        ["services", _, "ports"] => Some("published"),
        ["services", _, "volumes"] => Some("target"),
        ["services", _, "secrets" | "configs"] => Some("source"),
        _ => None,
    }
}

fn is_another_log_driver(path: &[&str], base: &Node, over: &Node) -> bool {
    let named = |node| text_of(node, "driver").filter(|driver| !driver.is_empty());
    matches!(path, ["services", _, "logging"])
        && matches!((named(base), named(over)), (Some(base), Some(over)) if base != over)
}

fn text_of<'n>(node: &'n Node, key: &str) -> Option<&'n str> {
    match &node.get(key)?.content {
        Content::Scalar { text, .. } => Some(text),
        _ => None,
    }
}

/// Whether a value is null, or an empty string, list or mapping.
fn is_empty(node: &Node) -> bool {
    match &node.content {
        Content::Scalar { text, .. } => node.is_null() || text.is_empty(),
        Content::List(items) => items.is_empty(),
        Content::Map(entries) => entries.is_empty(),
    }
}

/// Whether empty values are significant: in labels, sysctls, and driver options.
fn keeps_empty(path: &[&str]) -> bool {
    matches!(
        path,
        ["services", _, "labels" | "sysctls", _]
            | ["services", _, "deploy", "labels", _]
            | ["services", _, "logging", "options", _]
    )
}

/// The secrets or configs that occur several times in a list.
fn repeated_sources(list: &[Node], key: &str) -> HashSet<String> {
    let mut seen = HashSet::new();
    let sources = list.iter().filter(|_| key == "source").filter_map(|item| text_of(item, key));
    sources.filter(|source| !seen.insert(*source)).map(str::to_owned).collect()
}

/// The identity of a list's members. Ports without a published port are identified by their target,
/// others by number and protocol; secrets that occur several times also by their target. A short
/// form whose variables were kept is identified by its text.
fn member_identity<'n>(
    node: &'n Node,
    key: &'static str,
    several: &HashSet<String>,
) -> [Option<&'n str>; 3] {
    if let Content::Scalar { text, .. } = &node.content {
        return [Some(text), None, None];
    }
    let own = text_of(node, key);
    if key != "published" {
        let is_one_of_several = own.is_some_and(|own| several.contains(own));
        return [own, text_of(node, "target").filter(|_| is_one_of_several), None];
    }
    let own = own.filter(|port| !matches!(*port, "" | "0"));
    let target = if own.is_none() { text_of(node, "target") } else { None };
    [own, target, Some(text_of(node, "protocol").unwrap_or("tcp"))]
}

/// Sorts ports by number, and others alphabetically.
fn sort_key(node: &Node, key: &str) -> (u64, String) {
    let text = text_of(node, key).unwrap_or_default();
    let number = if key == "published" { text.parse().unwrap_or_default() } else { 0 };
    (number, text.to_owned())
}

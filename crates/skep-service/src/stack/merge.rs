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
//! win over an earlier `true`. [`MergeRules`] has the differences of `extends` and of `docker compose`.

use std::collections::{HashMap, HashSet};

use super::{
    normalize::{expand_names, expand_pairs},
    options::Rules,
    secret_sources::COMMAND_KEY,
    yaml::{Content, Entry, Node},
};

/// What is merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MergeRules {
    Files,
    /// A service and its base, as the Compose specification has it: empty values count, and lists have no duplicates.
    Extends,
    /// Files and services as `docker compose` merges them: as `Extends`, but objects are merged by key, aliases joined,
    /// ports known by their target too, and secrets only by their target.
    Compose,
}

impl MergeRules {
    /// Returns these rules, or those that replace them for `docker compose`.
    pub(super) fn under(self, rules: Rules) -> Self {
        if rules == Rules::Compose { Self::Compose } else { self }
    }
}

/// Converts the short form of a key that keeps its form, unless another file has the long one.
fn expand_short_form(node: &mut Node, path: &[&str], rules: MergeRules) {
    match (path, &node.content) {
        ([_, _, "build"], Content::Scalar { .. }) => {
            let entry =
                Entry { key: "context".into(), place: node.place.clone(), value: node.clone() };
            node.content = Content::Map(vec![entry]);
        }
        ([_, _, "build", "args" | "labels" | "additional_contexts" | "ssh"], _) => {
            expand_pairs(node, true);
        }
        ([_, _, "depends_on"], Content::List(_)) if rules == MergeRules::Compose => {
            expand_names(node);
            for Entry { place, value, .. } in node.entries_mut() {
                let text = |text| Node::text(place, text);
                let defaults =
                    vec![("condition", text("service_started")), ("required", text("true"))];
                *value = Node::map(place, defaults);
            }
        }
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
    let is_compose = rules == MergeRules::Compose;
    if !is_compose && matches!(here.as_slice(), [section, _] if *section != "services") {
        *base = over;
        return;
    }
    let is_omitted = match rules {
        MergeRules::Files => is_empty(&over),
        MergeRules::Extends | MergeRules::Compose => {
            over.is_null()
                && !matches!(here[..], [_, _, "environment", _] | [_, _, "command" | "entrypoint"])
                && !(is_compose && matches!(here[..], [_, _, "build", "args", _]))
        }
    };
    if is_omitted && !keeps_empty(&here) {
        return;
    }
    if is_replaced(&here, rules) || is_another_log_driver(&here, base, &over) {
        *base = over;
        return;
    }
    let is_map = |node: &Node| matches!(node.content, Content::Map(_));
    if is_map(base) != is_map(&over)
        || is_compose && here.get(2..4).is_some_and(|keys| keys[0] == "build")
    {
        expand_short_form(base, &here, rules);
        expand_short_form(&mut over, &here, rules);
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
            Some(key) if is_compose => {
                let identify = |item: &Node| identify_as_compose(item, key).map(str::to_owned);
                let mut places: HashMap<_, _> = base.iter().map(identify).zip(0..).collect();
                for item in over {
                    match *places.entry(identify(&item)).or_insert(base.len()) {
                        place if place == base.len() => base.push(item),
                        place => base[place] = item,
                    }
                }
            }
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
            None if rules != MergeRules::Files => {
                let is_new = |item: &Node| !base.iter().any(|known| known.is_equivalent(item));
                let new: Vec<_> = over.into_iter().filter(is_new).collect();
                base.extend(new);
            }
            None => base.extend(over),
        },
        (_, content) => *base = Node::new(&over.place, content),
    }
}

fn is_replaced(path: &[&str], rules: MergeRules) -> bool {
    match path {
        ["services", _, "networks", _, "aliases"] => rules != MergeRules::Compose,
        ["services", _, "command" | "entrypoint"]
        | ["services", _, "healthcheck", "test"]
        | ["secrets", _, COMMAND_KEY]
        | ["services", _, "ulimits", _] => true,
        _ => false,
    }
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

/// As [`member_identity`], for `docker compose`. A secret's file is in `/run/secrets`, and named after its source.
fn identify_as_compose<'n>(node: &'n Node, key: &str) -> [&'n str; 3] {
    if let Content::Scalar { text, .. } = &node.content {
        return [text, "", ""];
    }
    let target = text_of(node, "target");
    if key == "published" {
        let published = text_of(node, key).filter(|port| *port != "0");
        return [target, published, text_of(node, "protocol").or(Some("tcp"))]
            .map(Option::unwrap_or_default);
    }
    let target = target.or(text_of(node, "source")).unwrap_or_default();
    [target.strip_prefix("/run/secrets/").unwrap_or(target), "", ""]
}

/// Sorts ports by number, and others alphabetically.
fn sort_key(node: &Node, key: &str) -> (u64, String) {
    let text = text_of(node, key).unwrap_or_default();
    let number = if key == "published" { text.parse().unwrap_or_default() } else { 0 };
    (number, text.to_owned())
}

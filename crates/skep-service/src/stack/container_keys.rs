//! Keys of single containers, converted to those of services: `tmpfs` and `shm_size` to `volumes`, `mem_limit`
//! and `scale` to `deploy`, `network_mode: host` to `networks`.

use super::{
    fault::{Fault, Place},
    normalize::LoadContext,
    options::Unsupported,
    reader::{Cursor, no_explanation},
    yaml::{Content, Entry, Node},
};
use crate::spec::Ulimit;

/// Keys with the path of the key that replaces them.
const MOVED: [(&str, &[&str]); 5] = [
    ("scale", &["deploy", "replicas"]),
    ("cpus", &["deploy", "resources", "limits", "cpus"]),
    ("mem_limit", &["deploy", "resources", "limits", "memory"]),
    ("pids_limit", &["deploy", "resources", "limits", "pids"]),
    ("mem_reservation", &["deploy", "resources", "reservations", "memory"]),
];

/// Predefined networks that services can be attached to.
pub(super) const OF_NODES: [&str; 2] = ["host", "bridge"];

/// Converts one service of one file.
pub(super) fn convert_service(node: &mut Node, path: &str, context: &LoadContext<'_>) {
    for (key, to) in MOVED {
        let Some(entry) = node.take(key).filter(|entry| !entry.value.is_null()) else { continue };
        let slot = to.iter().try_fold(&mut *node, |node, key| node.slot(key, &entry.place));
        match slot {
            Some(slot) if slot.is_null() => *slot = entry.value,
            Some(_) => {
                let problem = format!("`{}` takes precedence", to.join("."));
                context.faults.note(Fault::at(&entry.place, problem).of(format!("{path}.{key}")));
            }
            // The reader rejects a `deploy` that is not a mapping.
            None => {}
        }
    }
    let mut mounts = Vec::new();
    if let Some(entry) = node.take("tmpfs") {
        let items = match entry.value.content {
            Content::List(items) => items,
            _ if entry.value.is_null() => Vec::new(),
            _ => vec![entry.value],
        };
        mounts.extend(
            items.iter().filter_map(|item| parse_tmpfs(item, &format!("{path}.tmpfs"), context)),
        );
    }
    if let Some(entry) = node.take("shm_size").filter(|entry| !entry.value.is_null()) {
        let place = entry.place;
        let options = Node::map(&place, vec![("size", entry.value)]);
        mounts.push(tmpfs_mount(&place, "/dev/shm", vec![("tmpfs", options)]));
    }
    let Some(first) = mounts.first() else { return };
    let Some(volumes) = node.slot("volumes", &first.place.clone()) else { return };
    if volumes.is_null() {
        volumes.content = Content::List(Vec::new());
    }
    if let Content::List(volumes) = &mut volumes.content {
        volumes.extend(mounts);
    }
}

/// A tmpfs mount with more fields.
fn tmpfs_mount(place: &Place, target: &str, more: Vec<(&str, Node)>) -> Node {
    let text = |text: &str| Node::text(place, text);
    let mut fields = vec![("type", text("tmpfs")), ("target", text(target))];
    fields.extend(more);
    Node::map(place, fields)
}

/// Parses `PATH[:OPTION,…]`, the format of `docker run --tmpfs`.
fn parse_tmpfs(node: &Node, path: &str, context: &LoadContext<'_>) -> Option<Node> {
    let place = &node.place;
    let wrong = |problem: String, fix: &'static str| {
        context.faults.add(Fault::at(place, problem).of(path).with_fix(fix));
    };
    let Content::Scalar { text, .. } = &node.content else {
        wrong(format!("expected a path, not {}", node.kind()), "write /run:size=64m");
        return None;
    };
    let (target, given) = text.split_once(':').unwrap_or((text, ""));
    let (mut fields, mut options) = (Vec::new(), Vec::new());
    for option in given.split(',') {
        match option.split_once('=') {
            Some(("size", size)) => options.push(("size", Node::text(place, size))),
            // Octal, with or without a leading zero.
            Some(("mode", mode)) => options.push(("mode", Node::text(place, format!("0{mode}")))),
            // The engine's defaults.
            None if matches!(option, "" | "rw" | "noexec" | "nosuid" | "nodev") => {}
            None if option == "ro" => fields.push(("read_only", Node::text(place, "true"))),
            _ if context.options.unsupported == Unsupported::Ignored => {
                let problem = format!("ignored: unsupported tmpfs option `{option}`");
                context.faults.note(Fault::at(place, problem).of(path));
            }
            _ => wrong(
                format!("unsupported tmpfs option `{option}`"),
                "swarm services support size=, mode= and ro",
            ),
        }
    }
    if !options.is_empty() {
        fields.push(("tmpfs", Node::map(place, options)));
    }
    Some(tmpfs_mount(place, target, fields))
}

/// Converts `network_mode: host` to a network, unless the files declare another network of that name.
pub(super) fn networks_of_nodes(whole: &mut Node) {
    for name in OF_NODES {
        let declared = whole.get("networks").and_then(|networks| networks.get(name));
        if declared.is_some_and(|network| network.get("external").is_none()) {
            continue;
        }
        let Some(Content::Map(services)) = whole.get_mut("services").map(|node| &mut node.content)
        else {
            return;
        };
        let mut place = None;
        for service in services.iter_mut().map(|entry| &mut entry.value) {
            let mode = service.get("network_mode").map(|mode| &mode.content);
            let is_meant = matches!(mode, Some(Content::Scalar { text, .. }) if text == name);
            if is_meant && service.get("networks").is_none() {
                place = service.take("network_mode").map(|entry| entry.place);
                let networks = place.as_ref().and_then(|place| service.slot("networks", place));
                networks.zip(place.as_ref()).map(|(networks, place)| networks.slot(name, place));
            }
        }
        let Some(place) = place else { continue };
        let network = whole.slot("networks", &place).and_then(|all| all.slot(name, &place));
        if let Some(network) = network.filter(|network| network.is_null()) {
            *network = Node::map(&place, vec![("external", Node::text(&place, "true"))]);
        }
    }
}

/// Parses a member of `ulimits`.
pub(super) fn parse_ulimit((entry, cursor): (&Entry, Cursor<'_>)) -> Option<Ulimit> {
    let (soft, hard) = match cursor.node.content {
        Content::Map(_) => {
            let mut fields = cursor.fields()?;
            let soft = fields.take("soft").and_then(|cursor| cursor.integer::<i64>());
            let hard = fields.take("hard").and_then(|cursor| cursor.integer::<i64>());
            fields.end(no_explanation);
            if soft.is_none() || hard.is_none() {
                return cursor.report(
                    "a limit needs `soft` and `hard`",
                    "set both, or use one number for both",
                );
            }
            (soft?, hard?)
        }
        _ => cursor.integer::<i64>().map(|limit| (limit, limit))?,
    };
    Some(Ulimit { name: entry.key.clone(), hard, soft })
}

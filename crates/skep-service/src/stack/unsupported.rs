//! Handles unsupported keys of Compose files. Keys without an effect cause a warning. Others are
//! errors with a fix, or ignored on request.

use skep_model::Advice;

use super::{
    fault::Fault,
    normalize::{LoadContext, Unsupported},
    reader::{Fields, parse_bool},
    yaml::{Content, Entry, Node},
};

/// Removes a service's keys without an effect, with a warning for each.
pub(super) fn pass_over(fields: &mut Fields<'_>, has_image: bool) {
    fields.ignore(&["container_name"], "a swarm names the tasks itself");
    fields.ignore(&["expose"], "services of a network reach each other on every port");
    fields.ignore(&["attach", "develop"], "it only affects `docker compose`");
    if has_image {
        fields.ignore(&["build"], "a swarm does not build images, it runs `image`");
    }
    fields.ignore_if("pull_policy", "nodes pull images that they do not have", |cursor| {
        let usual = ["always", "missing", "if_not_present"];
        matches!(&cursor.node.content, Content::Scalar { text, .. } if usual.contains(&text.as_str()))
    });
    let is_own_name = |link: &str| link.split_once(':').is_none_or(|(name, alias)| name == alias);
    fields.ignore_if("links", "services of a network find each other by name", |cursor| {
        let links = cursor.items().unwrap_or_default();
        links.iter().filter_map(|link| link.text()).all(|link| is_own_name(&link))
    });
}

/// Service keys that a swarm does not support, with their replacements.
pub(super) fn service_key(key: &str) -> Option<(&'static str, Advice)> {
    let (problem, fix) = match key {
        "build" => return Some(("a swarm does not build images", Advice::LoadImage)),
        "secret" | "config" => ("the key is plural", "use `secrets` or `configs`"),
        key => explain_key(key)?,
    };
    Some((problem, fix.into()))
}

/// Keys that services do not support, with fixes.
fn explain_key(key: &str) -> Option<(&'static str, &'static str)> {
    Some(match key {
        "links" | "external_links" => (
            "services of a network find each other by name",
            "use an alias on the other service: `networks: {default: {aliases: [NAME]}}`",
        ),
        "network_mode" => (
            "of the network modes only `host` and `bridge` are supported, without `networks`",
            "use `networks`",
        ),
        "volume_driver" | "volumes_from" => (
            "services refer to volumes by name",
            "declare the volume with its driver at the top level under `volumes`, and name it here",
        ),
        "cpu_quota" | "cpu_shares" | "cpu_period" | "cpu_count" | "cpu_percent" | "cpuset"
        | "cpu_rt_period" | "cpu_rt_runtime" => (
            "swarm services only have a limit on the number of CPUs",
            "use `deploy: {resources: {limits: {cpus: \"0.5\"}}}`",
        ),
        "privileged" => {
            ("tasks cannot be privileged", "use `cap_add` with the needed capabilities")
        }
        "devices" => (
            "swarm services do not support devices",
            "use a bind mount: `volumes: [\"/dev/net/tun:/dev/net/tun\"]`",
        ),
        "gpus" => (
            "swarm services do not support devices",
            "reserve generic resources: `deploy.resources.reservations.generic_resources`",
        ),
        "pull_policy" => ("nodes pull images that they do not have", "remove it"),
        "userns_mode"
        | "pid"
        | "ipc"
        | "cgroup"
        | "cgroup_parent"
        | "cgroupns_mode"
        | "mac_address"
        | "domainname"
        | "oom_kill_disable"
        | "runtime"
        | "storage_opt"
        | "uts"
        | "blkio_config"
        | "annotations"
        | "logging_driver"
        | "device_cgroup_rules"
        | "models"
        | "post_start"
        | "pre_stop"
        | "provider"
        | "use_api_socket" => ("swarm services do not support it", "remove it"),
        _ => return None,
    })
}

/// Unsupported keys of a service's networks.
pub(super) fn attachment_key(key: &str) -> Option<(&'static str, &'static str)> {
    Some(match key {
        "ipv4_address" | "ipv6_address" | "link_local_ips" | "mac_address" => {
            ("a swarm assigns the addresses of tasks itself", "remove it")
        }
        "priority" | "gw_priority" | "interface_name" => {
            ("the swarm chooses the order and the interface names of networks", "remove it")
        }
        _ => return None,
    })
}

/// Unsupported keys of a service's reservations.
pub(super) fn reservation_key(key: &str) -> Option<(&'static str, &'static str)> {
    (key == "devices").then_some((
        "a swarm reserves devices as generic resources only",
        "use `generic_resources`, as configured on the nodes' engines",
    ))
}

/// Keys that need a newer engine than most swarms have. They are only removed on request.
fn too_new(key: &str) -> Option<(&'static str, &'static str)> {
    matches!(key, "memswap_limit" | "mem_swappiness")
        .then_some(("swarm services support it since Docker 29", "remove it"))
}

/// Why a key is unsupported, and what to write instead.
type KeyExplainer = fn(&str) -> Option<(&'static str, &'static str)>;

/// Removes unsupported keys from all services, if they should be ignored or have no effect, for example
/// `privileged: false`.
pub(super) fn leave_out(whole: &mut Node, context: &LoadContext<'_>) {
    let services = whole.get_mut("services").map(|node| &mut node.content);
    let Some(Content::Map(services)) = services else { return };
    for Entry { key, value, .. } in services {
        let path = format!("services.{key}");
        remove_keys(value, &path, explain_key, context);
        if context.unsupported == Unsupported::Ignored {
            remove_keys(value, &path, too_new, context);
        }
        if let Some(Content::Map(networks)) = value.get_mut("networks").map(|all| &mut all.content)
        {
            for Entry { key, value, .. } in networks {
                remove_keys(value, &format!("{path}.networks.{key}"), attachment_key, context);
            }
        }
        let below = ["deploy", "resources", "reservations"];
        let reserved = below.iter().try_fold(value, |node, key| node.get_mut(key));
        if let Some(reserved) = reserved {
            remove_keys(reserved, &format!("{path}.{}", below.join(".")), reservation_key, context);
        }
    }
}

/// Removes the unsupported keys of a mapping.
fn remove_keys(node: &mut Node, path: &str, why: KeyExplainer, context: &LoadContext<'_>) {
    let Content::Map(entries) = &mut node.content else { return };
    entries.retain(|entry| match why(&entry.key) {
        Some(_) if is_nothing(&entry.value) => false,
        Some((problem, _)) if context.unsupported == Unsupported::Ignored => {
            warn_about_key(entry, path, &format!("ignored: {problem}"), context);
            false
        }
        _ => true,
    });
}

fn warn_about_key(entry: &Entry, path: &str, problem: &str, context: &LoadContext<'_>) {
    let note = Fault::at(&entry.place, problem);
    context.faults.note(note.of(format!("{path}.{}", entry.key)));
}

/// Whether a value has no effect.
fn is_nothing(node: &Node) -> bool {
    match &node.content {
        Content::Scalar { text, .. } => node.is_null() || parse_bool(text) == Some(false),
        Content::List(items) => items.is_empty(),
        Content::Map(entries) => entries.is_empty(),
    }
}

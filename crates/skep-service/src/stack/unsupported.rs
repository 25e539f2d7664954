//! Handles unsupported keys of Compose files. Keys without an effect cause a warning. Others are
//! errors with a fix, or ignored on request.

use std::net::IpAddr;

use skep_model::Advice;

use super::{
    fault::Fault,
    normalize::{LoadContext, scalar_text},
    options::{LoadOptions, Rules, Unsupported},
    reader::{Fields, parse_bool},
    yaml::{Content, Entry, Node},
};

/// Removes a service's keys without an effect, with a warning for each.
pub(super) fn pass_over(fields: &mut Fields<'_>, has_image: bool, options: LoadOptions) {
    let harmless = |why| (!options.omits_harmless_notes).then_some(why);
    fields.ignore(
        &["container_name"],
        "other services will not find this name, unless it is one of the `aliases` of a network",
    );
    fields.ignore(&["expose"], harmless("services of a network reach each other on every port"));
    fields.ignore(&["attach", "develop"], harmless("it only affects `docker compose`"));
    if has_image {
        fields.ignore(&["build"], "a swarm does not build images, it runs `image`");
    }
    let pulls = harmless("nodes pull images that they do not have");
    fields.ignore(&["pull_refresh_after"], pulls);
    fields.ignore_if("pull_policy", pulls, |cursor| {
        let usual = ["always", "missing", "if_not_present"];
        options.rules == Rules::Compose
            || scalar_text(cursor.node).is_some_and(|text| usual.contains(&text))
    });
    let is_own_name = |link: &str| link.split_once(':').is_none_or(|(name, alias)| name == alias);
    fields.ignore_if(
        "links",
        harmless("services of a network find each other by name"),
        |cursor| {
            let links = cursor.items().unwrap_or_default();
            links.iter().filter_map(|link| link.text()).all(|link| is_own_name(&link))
        },
    );
}

/// Service keys that a swarm does not support, with their replacements.
pub(super) fn service_key(key: &str) -> Option<(&'static str, Advice)> {
    if key == "build" {
        return Some(("a swarm does not build images", Advice::LoadImage));
    }
    explain_key(key).map(|(problem, fix)| (problem, fix.into()))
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
        "pre_start" => (
            "swarm services have no hooks",
            "run the command in another service, and wait for it with `condition: service_completed_successfully`",
        ),
        "post_start" | "pre_stop" => {
            ("swarm services have no hooks", "run the command in the image's entrypoint")
        }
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
        | "provider"
        | "use_api_socket" => ("swarm services do not support it", "remove it"),
        _ => return None,
    })
}

/// Unsupported keys of a service's networks.
pub(super) fn attachment_key(key: &str) -> Option<(&'static str, &'static str)> {
    Some(match key {
        "ipv4_address" | "ipv6_address" | "link_local_ips" | "mac_address" => (
            "a swarm assigns the addresses of tasks itself",
            "remove it, and use the service's name wherever the files have this address",
        ),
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
        if context.options.unsupported == Unsupported::Ignored {
            remove_keys(value, &path, too_new, context);
        }
        if context.options.unsupported == Unsupported::Ignored {
            remove_bound_ports(value, &path, context);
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

/// Why a port cannot have an address.
pub(super) const ALL_ADDRESSES: &str = "a service listens on every address of its nodes";

/// Returns the only address at which a port should be published.
pub(super) fn find_bound_address(port: &Node) -> Option<&str> {
    port.get("host_ip").and_then(scalar_text).filter(|text| !matches!(*text, "" | "0.0.0.0" | "::"))
}

pub(super) fn is_loopback_port(port: &Node) -> bool {
    find_bound_address(port)
        .and_then(|text| text.parse::<IpAddr>().ok())
        .is_some_and(|one| one.is_loopback())
}

/// Removes the ports that have an address. Without it, they would be open to everyone.
fn remove_bound_ports(service: &mut Node, path: &str, context: &LoadContext<'_>) {
    let Some(Content::List(ports)) = service.get_mut("ports").map(|node| &mut node.content) else {
        return;
    };
    for port in ports.extract_if(.., |port| find_bound_address(port).is_some()) {
        let note = Fault::at(&port.place, format!("not published: {ALL_ADDRESSES}"));
        context.faults.note(note.of(format!("{path}.ports")));
    }
}

/// Removes the unsupported keys of a mapping.
fn remove_keys(node: &mut Node, path: &str, why: KeyExplainer, context: &LoadContext<'_>) {
    let Content::Map(entries) = &mut node.content else { return };
    entries.retain(|entry| match why(&entry.key) {
        Some(_) if is_nothing(&entry.value) => false,
        Some((problem, _)) if context.options.unsupported == Unsupported::Ignored => {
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

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, path::Path};

    use super::*;
    use crate::stack::{ComposeFile, Project};

    fn count_warnings(unsupported: Unsupported, text: &str) -> [usize; 2] {
        let files = [ComposeFile { name: "compose.yaml".into(), text: text.into() }];
        [false, true].map(|omits_harmless_notes| {
            let options = LoadOptions { omits_harmless_notes, ..unsupported.into() };
            let loaded = Project::load_with_workflow(
                "shop",
                &files,
                Path::new("/"),
                &BTreeMap::new(),
                options,
            );
            loaded.unwrap().0.warnings.len()
        })
    }

    #[test]
    fn only_keys_without_an_effect_are_harmless() {
        let harmless = "version: '3'\nname: other\nservices:\n  db: {image: a}\n  web: {image: a, expose: [80], \
                        attach: true, pull_policy: missing, links: [db]}";
        assert_eq!(count_warnings(Unsupported::Refused, harmless), [6, 0]);
        let others = "services: {web: {image: 'a$UNSET', privileged: true, external_links: [db], container_name: a}}";
        assert_eq!(count_warnings(Unsupported::Ignored, others), [4, 4]);
    }
}

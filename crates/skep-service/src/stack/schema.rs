//! The keys of the Compose specification, and the types of their values. Source: its `compose-spec.json`.
//!
//! In a path, `[]` is an item of a list.

use super::{
    fault::Fault,
    yaml::{Content, Node},
};

/// The similarity from which a key counts as a misspelling of another.
const ALIKE: f64 = 0.85;

/// Returns the keys of a mapping, separated by spaces; `None` if the user chooses them.
fn list_keys(path: &[&str]) -> Option<&'static str> {
    Some(match path {
        ["services", _, inner @ ..] => return list_service_keys(inner),
        ["networks", _] => {
            "attachable driver driver_opts enable_ipv4 enable_ipv6 external internal ipam labels name"
        }
        ["networks", _, "ipam"] => "config driver options",
        ["networks", _, "ipam", "config", "[]"] => "aux_addresses gateway ip_range subnet",
        ["volumes", _] => "driver driver_opts external labels name",
        ["secrets", _] => {
            "driver driver_opts environment external file labels name template_driver"
        }
        ["configs", _] => "content environment external file labels name template_driver",
        [_, _, "external"] => "name",
        _ => return None,
    })
}

fn list_service_keys(path: &[&str]) -> Option<&'static str> {
    Some(match path {
        // The last three are from earlier versions of the format.
        [] => {
            "annotations attach blkio_config build cap_add cap_drop cgroup cgroup_parent command configs \
             container_name cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus \
             cpuset credential_spec depends_on deploy develop device_cgroup_rules devices dns dns_opt dns_search \
             domainname entrypoint env_file environment expose extends external_links extra_hosts gpus group_add \
             healthcheck hostname image init ipc isolation label_file labels links logging mac_address mem_limit \
             mem_reservation mem_swappiness memswap_limit models network_mode networks oom_kill_disable \
             oom_score_adj pid pids_limit platform ports post_start pre_start pre_stop privileged profiles provider \
             pull_policy pull_refresh_after read_only restart runtime scale secrets security_opt shm_size stdin_open \
             stop_grace_period stop_signal storage_opt sysctls tmpfs tty ulimits use_api_socket user userns_mode uts \
             volumes volumes_from working_dir cgroupns_mode logging_driver volume_driver"
        }
        ["build"] => {
            "additional_contexts args cache_from cache_to context dockerfile dockerfile_inline entitlements \
             extra_hosts isolation labels network no_cache no_cache_filter platforms privileged provenance pull sbom \
             secrets shm_size ssh tags target ulimits"
        }
        ["secrets" | "configs", "[]"] | ["build", "secrets", "[]"] => "gid mode source target uid",
        ["ulimits", _] | ["build", "ulimits", _] => "hard soft",
        ["credential_spec"] => "config file registry",
        ["depends_on", _] => "condition required restart",
        ["deploy"] => {
            "endpoint_mode labels mode placement replicas resources restart_policy rollback_config update_config"
        }
        ["deploy", "rollback_config" | "update_config"] => {
            "delay failure_action max_failure_ratio monitor order parallelism"
        }
        ["deploy", "placement"] => "constraints max_replicas_per_node preferences",
        ["deploy", "placement", "preferences", "[]"] => "spread",
        ["deploy", "resources"] => "limits reservations",
        ["deploy", "resources", "limits"] => "cpus memory pids",
        ["deploy", "resources", "reservations"] => "cpus devices generic_resources memory",
        ["deploy", .., "generic_resources", "[]"] => "discrete_resource_spec",
        ["deploy", .., "discrete_resource_spec"] => "kind value",
        ["deploy", "restart_policy"] => "condition delay max_attempts window",
        ["develop"] => "watch",
        ["develop", "watch", "[]"] => "action exec ignore include initial_sync path target",
        ["develop", "watch", "[]", "exec"] | ["post_start" | "pre_stop", "[]"] => {
            "command environment privileged user working_dir"
        }
        ["extends"] => "file service",
        ["healthcheck"] => "disable interval retries start_interval start_period test timeout",
        ["logging"] => "driver options",
        ["networks", _] => {
            "aliases driver_opts gw_priority interface_name ipv4_address ipv6_address link_local_ips mac_address \
             priority"
        }
        ["ports", "[]"] => "app_protocol host_ip mode name protocol published target",
        ["volumes", "[]"] => "bind consistency image read_only source target tmpfs type volume",
        ["volumes", "[]", "bind"] => "create_host_path propagation recursive selinux",
        ["volumes", "[]", "image"] => "subpath",
        ["volumes", "[]", "tmpfs"] => "mode size",
        ["volumes", "[]", "volume"] => "labels nocopy subpath",
        _ => return None,
    })
}

/// How a single value must be written for `docker stack`, which converts none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueType {
    Boolean,
    Number,
    /// A number of bytes, which `docker compose` also accepts with a unit.
    Bytes,
    /// A string, although it looks like a number.
    Text,
}

/// Returns the type at a path, unless the value is right as it is written.
pub(super) fn find_type(path: &[&str]) -> Option<ValueType> {
    let (key, parent) = path.split_last()?;
    if matches!(parent, ["services", _, "ulimits"]) {
        return Some(ValueType::Number);
    }
    list_keys(parent)?;
    Some(match (parent.last()?, *key) {
        (
            _,
            "attach" | "attachable" | "create_host_path" | "disable" | "enable_ipv4"
            | "enable_ipv6" | "external" | "init" | "initial_sync" | "internal" | "no_cache"
            | "nocopy" | "oom_kill_disable" | "privileged" | "pull" | "read_only" | "required"
            | "stdin_open" | "tty" | "use_api_socket",
        ) => ValueType::Boolean,
        (_, "restart") if parent.len() > 2 => ValueType::Boolean,
        (&"tmpfs", "size") => ValueType::Bytes,
        (_, "target") if parent.get(2) != Some(&"ports") => return None,
        (
            _,
            "hard"
            | "max_attempts"
            | "max_failure_ratio"
            | "max_replicas_per_node"
            | "mode"
            | "oom_score_adj"
            | "parallelism"
            | "pids"
            | "published"
            | "replicas"
            | "retries"
            | "soft"
            | "target"
            | "value",
        ) => ValueType::Number,
        (_, "cpus" | "gid" | "memory" | "uid" | "user") => ValueType::Text,
        _ => return None,
    })
}

/// Returns an error for each key that the specification does not have, except extensions (`x-…`).
pub(super) fn find_unknown_keys(whole: &Node) -> Vec<Fault> {
    let mut faults = Vec::new();
    check_keys(whole, &mut Vec::new(), "", &mut faults);
    faults
}

/// `shown` is the path for messages, which has the numbers of items.
fn check_keys<'n>(node: &'n Node, path: &mut Vec<&'n str>, shown: &str, faults: &mut Vec<Fault>) {
    match &node.content {
        Content::Scalar { .. } => {}
        Content::List(items) => {
            path.push("[]");
            for (index, item) in items.iter().enumerate() {
                check_keys(item, path, &format!("{shown}[{index}]"), faults);
            }
            path.pop();
        }
        Content::Map(entries) => {
            let known = list_keys(path);
            for entry in entries {
                let key = entry.key.as_str();
                let shown =
                    if shown.is_empty() { key.to_owned() } else { format!("{shown}.{key}") };
                match known {
                    Some(_) if key.starts_with("x-") => {}
                    Some(known) if known.split(' ').all(|one| one != key) => {
                        let fault =
                            Fault::at(&entry.place, format!("unknown key `{key}`")).of(shown);
                        let fix =
                            find_similar(key, known).map(|one| format!("did you mean `{one}`?"));
                        faults.push(fault.with_fix(fix.unwrap_or_default()));
                    }
                    _ => {
                        path.push(key);
                        check_keys(&entry.value, path, &shown, faults);
                        path.pop();
                    }
                }
            }
        }
    }
}

fn find_similar(key: &str, known: &'static str) -> Option<&'static str> {
    // The comparison takes quadratic time, and no key is longer.
    let key: String = key.chars().take(64).collect();
    let scores = known.split(' ').map(|one| (strsim::jaro_winkler(&key.to_lowercase(), one), one));
    let (score, nearest) = scores.max_by(|(one, _), (other, _)| one.total_cmp(other))?;
    (score > ALIKE).then_some(nearest)
}

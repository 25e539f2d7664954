//! Common part of create and update: writes each option to its field in the JSON.

use std::collections::HashSet;

use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::{
    api::{Mount, PublishedPort},
    spec::{
        FileReference, Options, Ports, Resolved, SpecError,
        command::Command,
        container::{CredentialSpec, host_removal},
        json::{
            edit_map, edit_strings, ensure_object, list_at, set_if_some, string_map, strings_at,
            text_at,
        },
        options::Removals,
        policy::{to_nanoseconds, write_health, write_restart, write_rollout},
        port::{self, Claims},
        value::{KeyValue, Label},
    },
};

/// A change of one service.
pub(super) struct Edit<'a> {
    pub(super) options: &'a Options,
    pub(super) remove: &'a Removals,
    pub(super) resolved: &'a Resolved,
    pub(super) command: Command,
}

impl Edit<'_> {
    pub(super) fn apply(&self, spec: &mut Value) -> Result<(), SpecError> {
        let Self { options, remove, .. } = *self;
        edit_map(spec, "Labels", &remove.labels, label_pairs(&options.labels));
        let task = ensure_object(spec, "TaskTemplate");
        self.container(ensure_object(task, "ContainerSpec"))?;
        self.resources(task)?;
        write_restart(task, &options.restart, self.command);
        self.placement(task);
        self.networks(task)?;
        self.log_driver(task)?;
        write_rollout(spec, "UpdateConfig", &options.update, self.command);
        write_rollout(spec, "RollbackConfig", &options.rollback, self.command);
        self.endpoint(spec)
    }

    fn container(&self, container: &mut Value) -> Result<(), SpecError> {
        let Self { options, remove, .. } = *self;
        let command = self.command;
        let added = label_pairs(&options.container_labels);
        edit_map(container, "Labels", &remove.container_labels, added);
        set_if_some(container, "Command", options.entrypoint.as_ref().map(|words| words.0.clone()));
        set_if_some(container, "Hostname", options.hostname.clone());
        set_if_some(container, "Dir", options.workdir.clone());
        set_if_some(container, "User", options.user.clone());
        edit_strings(container, "Groups", &remove.groups, options.groups.clone(), command);
        set_if_some(container, "Init", options.init);
        set_if_some(container, "StopSignal", options.stop_signal.clone());
        set_if_some(container, "TTY", options.tty);
        set_if_some(container, "OpenStdin", options.open_stdin);
        set_if_some(container, "ReadOnly", options.read_only);
        set_if_some(container, "OomScoreAdj", options.oom_score_adj);
        set_if_some(container, "Isolation", options.isolation.clone());
        set_if_some(container, "StopGracePeriod", to_nanoseconds(options.stop_grace_period));
        self.mounts(container)?;
        write_health(container, &options.health, command)?;
        self.names(container);
        edit_map(
            container,
            "Sysctls",
            &keys_to_remove(&remove.sysctls),
            as_pairs(&options.sysctls),
        );
        self.ulimits(container);
        self.each_once("secret target", options.secrets.iter().map(|file| &file.target))?;
        self.each_once("config target", options.configs.iter().map(|file| &file.target))?;
        let secrets = (&remove.secrets[..], &options.secrets[..], &self.resolved.secrets);
        self.references(container, "Secret", secrets);
        let configs = (&remove.configs[..], &options.configs[..], &self.resolved.configs);
        self.references(container, "Config", configs);
        self.credentials(container);
        Ok(())
    }

    fn mounts(&self, container: &mut Value) -> Result<(), SpecError> {
        let (add, remove) = (&self.options.mounts, &self.remove.mounts);
        if add.is_empty() && remove.is_empty() {
            return Ok(());
        }
        let mut mounts = list_at(container, "Mounts");
        mounts.retain(|mount| {
            let target = Mount::read(mount).target;
            !remove.iter().any(|gone| gone == target) && !add.iter().any(|new| new.target == target)
        });
        self.each_once("mount target", add.iter().map(|mount| &mount.target))?;
        for mount in add {
            if !remove.contains(&mount.target) {
                mounts.push(mount.to_json());
            }
        }
        if self.command == Command::Update {
            mounts.sort_by_key(|mount| {
                let Mount { source, target, .. } = Mount::read(mount);
                (source.to_owned(), target.to_owned())
            });
        }
        container["Mounts"] = mounts.into();
        Ok(())
    }

    /// DNS settings and lines of `/etc/hosts`.
    fn names(&self, container: &mut Value) {
        let Self { options, remove, .. } = *self;
        let command = self.command;
        let lists = [
            ("Nameservers", &remove.dns, options.dns.clone()),
            ("Search", &remove.dns_search, options.dns_search.clone()),
            ("Options", &remove.dns_options, options.dns_options.clone()),
        ];
        if lists.iter().any(|(_, remove, add)| !remove.is_empty() || !add.is_empty()) {
            let dns = ensure_object(container, "DNSConfig");
            for (key, remove, add) in lists {
                edit_strings(dns, key, remove, add, command);
            }
        }
        if options.hosts.is_empty() && remove.hosts.is_empty() {
            return;
        }
        let mut hosts: Vec<String> = Vec::new();
        for entry in strings_at(container, "Hosts") {
            let mut words = entry.split_whitespace();
            let address = words.next().unwrap_or_default();
            let is_gone = |name: &str| {
                remove.hosts.iter().any(|gone| {
                    let (gone, from) = host_removal(gone);
                    gone == name && (from.is_empty() || from == address)
                })
            };
            let names: Vec<&str> = words.filter(|name| !is_gone(name)).collect();
            if !names.is_empty() {
                hosts.push(format!("{address} {}", names.join(" ")));
            }
        }
        for host in &options.hosts {
            hosts.push(host.to_entry());
        }
        let mut once = Vec::new();
        for host in hosts {
            if self.command != Command::Update || !once.contains(&host) {
                once.push(host);
            }
        }
        container["Hosts"] = json!(once);
    }

    fn ulimits(&self, container: &mut Value) {
        let (add, remove) = (&self.options.ulimits, keys_to_remove(&self.remove.ulimits));
        if add.is_empty() && remove.is_empty() {
            return;
        }
        let mut all = list_at(container, "Ulimits");
        all.retain(|one| !remove.iter().any(|gone| gone == text_at(one, "Name")));
        for limit in add {
            all.retain(|one| text_at(one, "Name") != limit.name);
            all.push(limit.to_json());
        }
        all.sort_by_key(|one| text_at(one, "Name").to_owned());
        container["Ulimits"] = all.into();
    }

    /// Secrets or configs as files.
    fn references(&self, container: &mut Value, kind: &str, (remove, add, ids): Names<'_>) {
        if remove.is_empty() && add.is_empty() {
            return;
        }
        let list_key = format!("{kind}s");
        let mut all = list_at(container, &list_key);
        let name = format!("{kind}Name");
        all.retain(|one| {
            !one["Runtime"].is_null() || !remove.iter().any(|gone| gone == text_at(one, &name))
        });
        all.extend(add.iter().map(|file| {
            // The IDs of a stack's secrets are unknown until its deployment.
            let id = ids.get(&file.source).map_or("", String::as_str);
            file.to_json(kind, (self.command != Command::Stack).then_some(id))
        }));
        container[list_key] = all.into();
    }

    /// Whether all names are unique.
    fn each_once<'n>(
        &self,
        what: &'static str,
        names: impl Iterator<Item = &'n String>,
    ) -> Result<(), SpecError> {
        let mut seen = HashSet::new();
        let again =
            names.filter(|_| self.command != Command::Stack).find(|name| !seen.insert(*name));
        again.map_or(Ok(()), |name| Err(SpecError::Duplicate { what, name: name.clone() }))
    }

    fn credentials(&self, container: &mut Value) {
        let Some(spec) = &self.options.credential_spec else { return };
        // Remove a config that only the previous credential spec used.
        let mut configs = list_at(container, "Configs");
        let before = configs.len();
        configs.retain(|config| config["Runtime"].is_null());
        let json = match spec {
            CredentialSpec::None => {
                if let Some(privileges) = container["Privileges"].as_object_mut() {
                    privileges.shift_remove("CredentialSpec");
                }
                None
            }
            CredentialSpec::File(file) => Some(json!({ "File": file })),
            CredentialSpec::Registry(value) => Some(json!({ "Registry": value })),
            CredentialSpec::Config(name) => {
                let id = self.resolved.configs.get(name).cloned().unwrap_or_default();
                configs.push(json!({ "Runtime": {}, "ConfigID": id, "ConfigName": name }));
                if self.command == Command::Stack {
                    // docker's order. With another one, docker's next deployment would replace
                    // the tasks.
                    configs.sort_by_key(|config| text_at(config, "ConfigName").to_owned());
                }
                Some(json!({ "Config": id }))
            }
        };
        if let Some(json) = json {
            ensure_object(container, "Privileges")["CredentialSpec"] = json;
        }
        if before > 0 || !configs.is_empty() {
            container["Configs"] = configs.into();
        }
    }

    fn resources(&self, task: &mut Value) -> Result<(), SpecError> {
        let asked = &self.options.resources;
        let gone = &self.remove.generic_resources;
        if asked.limit_cpu.is_some() || asked.limit_memory.is_some() || asked.limit_pids.is_some() {
            let limits = ensure_object(ensure_object(task, "Resources"), "Limits");
            set_if_some(limits, "NanoCPUs", asked.limit_cpu.map(|cpus| cpus.nano()));
            set_if_some(limits, "MemoryBytes", asked.limit_memory.map(|memory| memory.bytes()));
            set_if_some(limits, "Pids", asked.limit_pids);
        }
        if asked.reserve_cpu.is_some() || asked.reserve_memory.is_some() {
            let reserved = ensure_object(ensure_object(task, "Resources"), "Reservations");
            set_if_some(reserved, "NanoCPUs", asked.reserve_cpu.map(|cpus| cpus.nano()));
            set_if_some(reserved, "MemoryBytes", asked.reserve_memory.map(|memory| memory.bytes()));
        }
        if asked.generic.is_empty() && gone.is_empty() {
            return Ok(());
        }
        let reserved = ensure_object(ensure_object(task, "Resources"), "Reservations");
        let kind = |one: &Value| text_at(&one["DiscreteResourceSpec"], "Kind").to_owned();
        let mut all = list_at(reserved, "GenericResources");
        self.each_once("generic resource", asked.generic.iter().map(|one| &one.kind))?;
        for new in &asked.generic {
            match all.iter_mut().find(|one| kind(one) == new.kind) {
                Some(one) => *one = new.to_json(),
                None => all.push(new.to_json()),
            }
        }
        for gone in gone {
            let before = all.len();
            all.retain(|one| kind(one) != *gone);
            if all.len() == before {
                let name = gone.clone();
                return Err(SpecError::NotThere { what: "generic resource", name });
            }
        }
        reserved["GenericResources"] = all.into();
        Ok(())
    }

    fn placement(&self, task: &mut Value) {
        let Self { options, remove, .. } = *self;
        let (add, gone) = (&options.placement_preferences, &remove.placement_preferences);
        let constraints = !options.constraints.is_empty() || !remove.constraints.is_empty();
        let preferences = !add.is_empty() || !gone.is_empty();
        if !constraints && !preferences && options.replicas_max_per_node.is_none() {
            return;
        }
        let placement = ensure_object(task, "Placement");
        let new = options.constraints.clone();
        edit_strings(placement, "Constraints", &remove.constraints, new, self.command);
        if preferences {
            let mut all = list_at(placement, "Preferences");
            all.retain(|one| {
                let over = text_at(&one["Spread"], "SpreadDescriptor");
                !gone.iter().any(|gone| gone.spread == over)
            });
            all.extend(add.iter().map(|preference| preference.to_json()));
            placement["Preferences"] = all.into();
        }
        set_if_some(placement, "MaxReplicas", options.replicas_max_per_node);
    }

    fn networks(&self, task: &mut Value) -> Result<(), SpecError> {
        let (add, remove) = (&self.options.networks, &self.remove.networks);
        if add.is_empty() && remove.is_empty() {
            return Ok(());
        }
        // Unresolved names are kept.
        let id = |name: &str| {
            self.resolved.networks.get(name).cloned().unwrap_or_else(|| name.to_owned())
        };
        let gone: Vec<String> = remove.iter().map(|name| id(name)).collect();
        let mut all = list_at(task, "Networks");
        all.retain(|one| !gone.iter().any(|gone| gone == text_at(one, "Target")));
        for attachment in add {
            let id = id(&attachment.network);
            let is_there = all.iter().any(|one| text_at(one, "Target") == id);
            if is_there && self.command != Command::Create {
                return Err(SpecError::Attached { network: attachment.network.clone() });
            }
            all.push(attachment.to_json(&id));
        }
        all.sort_by_key(|one| text_at(one, "Target").to_owned());
        task["Networks"] = all.into();
        Ok(())
    }

    fn log_driver(&self, task: &mut Value) -> Result<(), SpecError> {
        let options = &self.options.log_options;
        let is_stack = self.command == Command::Stack;
        // Compose files may set options without a driver.
        let driver = self.options.log_driver.as_ref();
        match driver.filter(|driver| is_stack || !driver.is_empty()) {
            None if options.is_empty() => {}
            None => return Err(SpecError::Needs { one: "--log-opt", other: "--log-driver" }),
            Some(driver) => {
                task["LogDriver"] = json!({ "Name": driver });
                if !options.is_empty() || !is_stack {
                    task["LogDriver"]["Options"] = string_map(as_pairs(options));
                }
            }
        }
        Ok(())
    }

    fn endpoint(&self, spec: &mut Value) -> Result<(), SpecError> {
        let Self { options, remove, .. } = *self;
        if let Some(mode) = &options.endpoint_mode {
            ensure_object(spec, "EndpointSpec")["Mode"] = mode.into();
        }
        if options.publish.is_empty() && remove.publish.is_empty() {
            return Ok(());
        }
        let endpoint = ensure_object(spec, "EndpointSpec");
        for ports in [&options.publish, &remove.publish] {
            let count = ports.iter().map(Ports::count).sum();
            if count > port::MAX_PORTS {
                return Err(SpecError::Ports { count });
            }
        }
        let mut all = list_at(endpoint, "Ports");
        port::remove(&mut all, &remove.publish)?;
        let before: HashSet<String> = all.iter().map(port_key).collect();
        let mut claims = Claims::default();
        for port in options.ports() {
            if claims.collides(&port) {
                let name = format!("{}/{}", port.published_port, port.protocol);
                return Err(SpecError::Duplicate { what: "published port", name });
            }
            claims.add(&port);
            let json = port.to_json();
            if !before.contains(&port_key(&json)) {
                all.push(json);
            }
        }
        if self.command == Command::Update {
            all.sort_by_key(port_key);
        }
        endpoint["Ports"] = all.into();
        Ok(())
    }
}

/// Identifies a published port. docker sorts by this text.
fn port_key(port: &Value) -> String {
    let PublishedPort { published_port, target_port, protocol, publish_mode } =
        PublishedPort::deserialize(port).unwrap_or_default();
    format!("{published_port}:{target_port}/{protocol}/{publish_mode}")
}

type Names<'a> =
    (&'a [String], &'a [FileReference], &'a std::collections::BTreeMap<String, String>);

fn label_pairs(labels: &[Label]) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().map(|label| (label.0.key.as_str(), label.0.value.as_str()))
}

fn as_pairs(pairs: &[KeyValue]) -> impl Iterator<Item = (&str, &str)> {
    pairs.iter().map(|pair| (pair.key.as_str(), pair.value.as_str()))
}

/// The names to remove; docker also accepts `NAME=VALUE`.
fn keys_to_remove(names: &[String]) -> Vec<String> {
    names.iter().map(|name| name.split('=').next().unwrap_or(name).to_owned()).collect()
}

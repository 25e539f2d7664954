//! How the existing hosts of a cluster face the internet and each other: the mark `network.json`, schema 1.
//!
//! The settings belong to the cluster, so they also hold for commands without a file, and for the files of other projects.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use skep_model::{ClusterName, MachineName};
use skep_service::{
    api::Service,
    routes::PROXY_STACK,
    stack::{NAMESPACE_LABEL, PUBLIC_LABEL},
};
use skep_store::{StoreError, layout::MachineLayout};

use super::{home::Home, marks::Mark, record::ClusterRecord};

/// An option of overlay networks. Any value encrypts, also `false`.
pub const ENCRYPTED_OPTION: &str = "encrypted";
/// The option with the MTU of the network below an overlay network.
pub const MTU_OPTION: &str = "com.docker.network.driver.mtu";

/// The table `[network]` of a cluster file. `None` is an omitted key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkKeys {
    pub firewall: Option<bool>,
    pub engine_port: Option<bool>,
    pub encrypt: Option<bool>,
    pub mtu: Option<u16>,
}

/// The addresses at which nodes reach each other, where those differ from the addresses for SSH.
pub type PrivateAddresses = BTreeMap<MachineName, Ipv4Addr>;

/// Published ports by their stacks.
pub type StackPorts = BTreeMap<String, BTreeSet<u16>>;

/// The settings of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkSettings {
    pub keys: NetworkKeys,
    /// The stacks whose files do not turn the firewall off.
    pub closed_stacks: BTreeSet<String>,
    /// The stacks, and the services outside of stacks, whose ports all stay public: their owners have turned it off.
    pub open_stacks: BTreeSet<String>,
    /// The ports that were open when the firewall came. Each stays open until its service says whether it is public.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub undecided_ports: StackPorts,
    /// Whether no file has asked for the firewall, which then leaves the engines' TLS port open.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_implicit: bool,
    /// Whether the overlay traffic has not passed its test since hosts joined or the keys changed.
    pub is_untested: bool,
}

impl NetworkSettings {
    /// Reads the settings of a cluster.
    ///
    /// # Errors
    /// [`StoreError`] for a damaged mark.
    pub fn load(home: &Home, cluster: &ClusterName) -> Result<Self, StoreError> {
        Ok(Self::mark(home, cluster).get()?.unwrap_or_default())
    }

    /// Writes the settings of a cluster.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn save(&self, home: &Home, cluster: &ClusterName) -> Result<(), StoreError> {
        let mark = Self::mark(home, cluster);
        if *self == Self::default() && !mark.is_set() { Ok(()) } else { mark.set(self.clone()) }
    }

    fn mark(home: &Home, cluster: &ClusterName) -> Mark<Self> {
        Mark::at(home.layout().cluster(cluster).directory().join("network.json"))
    }

    /// Returns whether the hosts must have skep's firewall.
    pub fn has_firewall(&self) -> bool {
        self.keys.firewall == Some(true)
    }

    /// Returns whether the firewall keeps strangers from the engines' TLS port.
    pub fn closes_engine_port(&self) -> bool {
        self.has_firewall() && !self.is_implicit
    }

    /// Returns whether new overlay networks are encrypted.
    pub fn encrypts(&self) -> bool {
        self.keys.encrypt == Some(true)
    }

    /// Returns whether overlay networks differ from Docker's default, so that their traffic needs a test.
    pub fn has_overlay_options(&self) -> bool {
        self.encrypts() || self.keys.mtu.is_some()
    }

    /// Returns whether a published port is public. `label` is the value of its service's [`PUBLIC_LABEL`].
    pub fn is_public(&self, stack: &str, label: &str, port: u16) -> bool {
        stack == PROXY_STACK
            || self.open_stacks.contains(stack)
            || label == "true"
            || label.split(',').any(|number| number.trim().parse() == Ok(port))
            || self.is_undecided(stack, label, port)
    }

    /// Returns whether a published port is only open because it was open before the firewall.
    pub fn is_undecided(&self, stack: &str, label: &str, port: u16) -> bool {
        label.is_empty() && self.undecided_ports.get(stack).is_some_and(|all| all.contains(&port))
    }

    /// Returns whether the firewall keeps this host from a published port of a service.
    pub fn closes(&self, Service { spec, .. }: &Service, port: u16) -> bool {
        let stack = spec.labels.get(NAMESPACE_LABEL).unwrap_or(&spec.name);
        let label = spec.labels.get(PUBLIC_LABEL).map_or("", String::as_str);
        self.has_firewall() && !self.is_public(stack, label, port)
    }

    /// Returns the settings after a file with `keys` and the stacks `own` is applied, beside the stacks `others`. Strangers
    /// reach the `open` ports now, although their services do not call them public.
    #[must_use]
    pub fn with_file(
        &self,
        keys: NetworkKeys,
        own: &BTreeSet<String>,
        others: &BTreeSet<String>,
        mut open: StackPorts,
    ) -> Self {
        let is_wanted = keys.firewall != Some(false);
        let is_needed = self.has_firewall() && !self.closed_stacks.is_disjoint(others);
        let merged = NetworkKeys {
            firewall: Some(is_wanted || is_needed),
            engine_port: keys.engine_port.or(self.keys.engine_port),
            encrypt: keys.encrypt.or(self.keys.encrypt),
            mtu: keys.mtu.or(self.keys.mtu),
        };
        let mut settings = Self { keys: merged, is_untested: self.is_untested, ..Self::default() };
        if !settings.has_firewall() {
            return settings;
        }
        let exempt = if self.keys.firewall == Some(false) { others } else { &self.open_stacks };
        (settings.closed_stacks, settings.open_stacks) = match is_wanted {
            true => (&self.closed_stacks | own, exempt - own),
            false => (&self.closed_stacks - own, exempt | own),
        };
        open.retain(|stack, _| {
            !(settings.open_stacks.contains(stack)
                || keys.firewall.is_some() && own.contains(stack))
        });
        settings.undecided_ports = open;
        settings.is_implicit = keys.firewall != Some(true) && !self.closes_engine_port();
        settings
    }

    /// Adds the cluster's options to the request that creates a network, unless the network has its own.
    pub fn add_options(&self, network: &mut Value) {
        let encrypted = self.encrypts().then(|| (ENCRYPTED_OPTION, String::new()));
        let mtu = self.keys.mtu.map(|mtu| (MTU_OPTION, mtu.to_string()));
        for (name, value) in encrypted.into_iter().chain(mtu) {
            if network["Driver"] == "overlay" && network["Options"][name].is_null() {
                network["Options"][name] = value.into();
            }
        }
    }
}

/// The mark of a host whose engine has no TLS port. Engines lose their ports one by one, because each must restart.
pub fn closed_engine_port(machine: &MachineLayout) -> Mark {
    Mark::at(machine.directory().join("closed-engine-port.json"))
}

/// Gives machines their private addresses. The caller checks that no node has joined with another one.
pub fn assign_addresses(record: &mut ClusterRecord, addresses: &PrivateAddresses) {
    for machine in &mut record.machines {
        machine.address = addresses.get(&machine.name).copied().or(machine.address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_only_decides_about_the_ports_of_its_own_stacks() {
        let names = |text: &str| BTreeSet::from_iter(text.split_whitespace().map(String::from));
        let mut settings = NetworkSettings::default();
        // Each stack publishes port 1 before the firewall comes, and port 2 later.
        for (own, firewall, others, old, new) in [
            ("blog", None, "shop wiki", "blog shop wiki", ""),
            ("shop", Some(true), "blog wiki", "blog wiki", ""),
            ("shop", None, "blog wiki", "blog wiki", ""),
            ("wiki", Some(false), "blog shop", "blog wiki", "wiki"),
            ("shop", Some(false), "blog wiki", "blog shop wiki", "shop wiki"),
            ("blog", Some(false), "shop wiki", "blog shop wiki", "blog shop wiki"),
            ("blog", None, "shop wiki", "blog shop wiki", "shop wiki"),
        ] {
            let list_open = |settings: &NetworkSettings, port| {
                let mut stacks = names("blog shop wiki");
                stacks.retain(|one| !settings.has_firewall() || settings.is_public(one, "", port));
                stacks
            };
            let apply = |settings: &NetworkSettings| {
                let keys = NetworkKeys { firewall, ..NetworkKeys::default() };
                let open = list_open(settings, 1).into_iter().map(|stack| (stack, [1].into()));
                settings.with_file(keys, &names(own), &names(others), open.collect())
            };
            settings = apply(&settings);
            let found = [1, 2].map(|port| list_open(&settings, port));
            assert_eq!(found, [old, new].map(names), "{own} with {firewall:?}");
            assert_eq!(apply(&settings), settings);
        }
        assert!(settings.is_implicit && !settings.is_public("blog", "false", 1));
    }

    #[test]
    fn schema_1_opens() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("network.json");
        let text = r#"{"schema": 1, "keys": {"firewall": true, "engine_port": false, "encrypt": true, "mtu": 1400},
            "closed_stacks": ["shop"], "open_stacks": ["blog"]}"#;
        std::fs::write(&path, text).unwrap();
        let settings: NetworkSettings = Mark::at(path).get().unwrap().unwrap();
        assert!(settings.has_firewall() && settings.keys.engine_port == Some(false));
        assert!(settings.closed_stacks.contains("shop") && settings.open_stacks.contains("blog"));
        let mut network = serde_json::json!({"Driver": "overlay"});
        settings.add_options(&mut network);
        assert_eq!(network["Options"], serde_json::json!({"encrypted": "", MTU_OPTION: "1400"}));
    }
}

//! How the existing hosts of a cluster face the internet and each other: the mark `network.json`, schema 1.
//!
//! The settings belong to the cluster, so they also hold for commands without a file, and for the files of other projects.
//! A release that does not know the mark refuses to change the cluster, because it would admit no new node.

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

/// The table `[network]` of a cluster file. `None` keeps a setting as it is.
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

/// The settings of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkSettings {
    pub keys: NetworkKeys,
    /// The stacks whose files ask for the firewall.
    pub closed_stacks: BTreeSet<String>,
    /// The stacks, and the services outside of stacks, whose ports all stay public: their owners have not asked for it.
    pub open_stacks: BTreeSet<String>,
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
    }

    /// Returns whether the firewall keeps this host from a published port of a service.
    pub fn closes(&self, Service { spec, .. }: &Service, port: u16) -> bool {
        let stack = spec.labels.get(NAMESPACE_LABEL).unwrap_or(&spec.name);
        let label = spec.labels.get(PUBLIC_LABEL).map_or("", String::as_str);
        self.has_firewall() && !self.is_public(stack, label, port)
    }

    /// Returns the settings after a file with `keys` and the stacks `own` is applied, beside the stacks `others`.
    #[must_use]
    pub fn with_file(
        &self,
        keys: NetworkKeys,
        own: &BTreeSet<String>,
        others: &BTreeSet<String>,
    ) -> Self {
        let is_needed = self.has_firewall() && !self.closed_stacks.is_disjoint(others);
        let merged = NetworkKeys {
            firewall: keys.firewall.filter(|_| !is_needed).or(self.keys.firewall),
            engine_port: keys.engine_port.or(self.keys.engine_port),
            encrypt: keys.encrypt.or(self.keys.encrypt),
            mtu: keys.mtu.or(self.keys.mtu),
        };
        if merged.firewall != Some(true) {
            return Self { keys: merged, is_untested: self.is_untested, ..Self::default() };
        }
        let closed_stacks = match keys.firewall {
            Some(true) => &self.closed_stacks | own,
            Some(false) => &self.closed_stacks - own,
            // An older checkout of a project must not open its ports again.
            None => self.closed_stacks.clone(),
        };
        let open = if self.has_firewall() { &self.open_stacks } else { others };
        Self { keys: merged, open_stacks: &(open | own) - &closed_stacks, closed_stacks, ..*self }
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
        for (own, firewall, others, open) in [
            ("blog", None, "", None),
            ("shop", Some(true), "blog", Some("blog")),
            ("shop", None, "blog", Some("blog")),
            ("wiki", None, "blog shop by-hand", Some("blog wiki")),
            ("blog", Some(true), "shop wiki", Some("wiki")),
            ("shop", Some(false), "blog wiki", Some("shop wiki")),
            ("blog", Some(false), "shop wiki", None),
        ] {
            let keys = NetworkKeys { firewall, ..NetworkKeys::default() };
            settings = settings.with_file(keys, &names(own), &names(others));
            let found = settings.has_firewall().then(|| settings.open_stacks.clone());
            assert_eq!(found, open.map(names), "{own} with {firewall:?}");
            assert_eq!(settings.with_file(keys, &names(own), &names(others)), settings);
        }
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

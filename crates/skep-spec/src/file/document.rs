//! All keys of a cluster file. A new key is a field of [`Document`] or of one of its tables, and the field's comment is
//! its description in the JSON schema.

use std::{collections::BTreeMap, path::PathBuf};

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_access::ClusterRecord;
use skep_machine::DriverKind;
use skep_model::{ClusterName, Port};
use toml::de::{DeTable, Deserializer};

use super::{
    FileError, Settings,
    alerts::WrittenAlerts,
    backup::WrittenBackup,
    machine::{WrittenMachine, quote_engine_versions},
    network::WrittenNetwork,
    node::{Node, WrittenNodes, list_addresses, list_engine_versions, list_nodes},
    proxy::WrittenProxy,
    stack::WrittenStack,
    written::{self, is_default},
};

/// Keys whose behavior is now the only one. Each has the value that still loads, and the advice for any other.
const RETIRED_KEYS: [(&str, &str, &str); 3] = [
    ("edition", "2027", "delete the key"),
    ("safe-deploy", "true", "to keep a failed deployment, replace it with `auto-rollback = false`"),
    ("confirm-risks", "true", "delete the key, and use --yes where no one can answer"),
];

/// A cluster. Paths are relative to the file's directory.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(rename = "File")]
pub(crate) struct Document {
    /// The name of the cluster.
    #[schemars(with = "Option<String>")]
    pub(crate) name: Option<ClusterName>,
    /// The driver of its machines: container, qemu or virtualbox, or ssh for existing hosts. Selected
    /// automatically if omitted.
    #[schemars(with = "Option<String>")]
    pub(crate) driver: Option<DriverKind>,
    /// The network of the machines: 192.168.99.0/24.
    #[schemars(with = "Option<String>")]
    pub(crate) subnet: Option<Ipv4Net>,
    /// Ports that every machine publishes at its address: "8080", "8080:80", "53/udp".
    #[serde(default, with = "written::list", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<String>")]
    pub(crate) publish: Vec<Port>,
    /// CA certificates that every machine trusts, and no others: PEM or DER files.
    pub(crate) ca_certificates: Option<Vec<PathBuf>>,
    /// Images to load onto every machine: from this host's engine, or archives.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) images: Vec<String>,
    /// Whether the cluster has a registry.
    pub(crate) registry: Option<bool>,
    /// Properties of all machines, which nodes can override.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) machine: WrittenMachine,
    /// The nodes; by default, one manager and three workers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) node: Vec<WrittenNodes>,
    /// Settings of the swarm.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) swarm: Settings,
    /// Stacks by their names, from Compose files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) stack: BTreeMap<String, WrittenStack>,
    /// The identity of the project. A file only changes the stacks that files of its project have deployed.
    pub(crate) project: Option<String>,
    /// Whether a deployment that fails returns to the last version that worked. Default: true.
    pub(crate) auto_rollback: Option<bool>,
    /// Whether deletions of machines, stacks and data need the cluster's name on the command line. Default: true for existing
    /// hosts.
    pub(crate) protect: Option<bool>,
    /// A file with the keys of the hosts, in the format of OpenSSH. No other key is trusted.
    pub(crate) known_hosts: Option<PathBuf>,
    /// A file with the public keys for which secrets are encrypted. With it, secrets and env files named `*.age` are decrypted.
    pub(crate) secret_recipients: Option<PathBuf>,
    /// Whether the `x-skep-command` of a secret may run on this host, also for a plan.
    pub(crate) secret_commands: Option<bool>,
    /// The firewall and the encryption of existing hosts.
    pub(crate) network: Option<WrittenNetwork>,
    /// The proxy that serves the host names of `x-skep-https`.
    pub(crate) proxy: Option<WrittenProxy>,
    /// The service that starts the jobs of `x-skep-schedule`.
    pub(crate) scheduler: Option<WrittenScheduler>,
    /// Scheduled off-site backups.
    pub(crate) backup: Option<WrittenBackup>,
    /// The messages that the cluster sends when it is in trouble.
    pub(crate) alerts: Option<WrittenAlerts>,
}

/// The settings of the scheduler.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Scheduler")]
pub(crate) struct WrittenScheduler {
    /// Only earlier releases of skep use this key. The scheduler needs no image.
    #[serde(skip_serializing_if = "Option::is_none")]
    image: Option<String>,
}

impl Document {
    /// Parses and checks the text of a file.
    pub(crate) fn parse(text: &str) -> Result<Self, FileError> {
        let invalid = |error| FileError::of(text, &error);
        let mut root = DeTable::parse(text).map_err(invalid)?;
        quote_engine_versions(root.get_mut(), text)?;
        remove_retired_keys(root.get_mut(), text)?;
        let document = Self::deserialize(Deserializer::from(root)).map_err(invalid)?;
        document.check_network()?;
        document.list_nodes(None)?;
        document.swarm.check(document.subnet)?;
        Ok(document)
    }

    fn check_network(&self) -> Result<(), FileError> {
        let has_addresses = !list_addresses(&self.node)?.is_empty();
        if (has_addresses || self.network.is_some())
            && !self.driver.is_some_and(DriverKind::is_public)
        {
            let text = "[network] and the `address` of a node need driver = \"ssh\"";
            return Err(FileError::Whole(text.into()));
        }
        self.network.map_or(Ok(()), WrittenNetwork::check)
    }

    /// Returns the nodes individually, in their order. Without `[[node]]`, the cluster of `record` keeps its machines.
    pub(crate) fn list_nodes(
        &self,
        record: Option<&ClusterRecord>,
    ) -> Result<Vec<Node>, FileError> {
        match record.filter(|_| self.node.is_empty()) {
            None => list_nodes(&self.node, &self.machine, self.driver),
            Some(record) => {
                let kept =
                    Vec::from_iter(record.machines.iter().filter_map(WrittenNodes::of_machine));
                list_nodes(&kept, &self.machine, self.driver.or(Some(record.driver)))
            }
        }
    }

    /// Returns the text of a file in which each node has all its settings. The keys are sorted.
    pub(crate) fn to_expanded_text(
        &self,
        record: Option<&ClusterRecord>,
    ) -> Result<String, FileError> {
        let versions = list_engine_versions(&self.node, &self.machine)?;
        let addresses = list_addresses(&self.node)?;
        let expand = |node: Node| WrittenNodes {
            engine_version: versions.of(&node.name),
            address: addresses.get(&node.name).copied(),
            ..node.into()
        };
        let node = self.list_nodes(record)?.into_iter().map(expand).collect();
        let expanded = Self { node, machine: WrittenMachine::default(), ..self.clone() };
        to_text(&toml::Table::try_from(expanded).map_err(FileError::of_value)?)
    }
}

fn remove_retired_keys(root: &mut DeTable<'_>, text: &str) -> Result<(), FileError> {
    for (key, accepted, advice) in RETIRED_KEYS {
        if root.remove(key).is_some_and(|value| text.get(value.span()) != Some(accepted)) {
            return Err(FileError::Whole(format!("`{key}` is retired: {advice}")));
        }
    }
    Ok(())
}

pub(super) fn to_text(file: &impl Serialize) -> Result<String, FileError> {
    toml::to_string_pretty(file).map_err(FileError::of_value)
}

//! The released types of a file.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_machine::DriverKind;
use skep_model::{ClusterName, Port};

use super::{
    FileError, Machine, Nodes, ProductionKeys, Settings, WrittenStack, network, versions,
    written::{self, is_default},
};

/// A cluster. Paths are relative to the file's directory.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct File {
    /// The name of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub name: Option<ClusterName>,
    /// The driver of its machines: container, qemu or virtualbox, or ssh for existing hosts. Selected
    /// automatically if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub driver: Option<DriverKind>,
    /// The network of the machines: 192.168.99.0/24.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub subnet: Option<Ipv4Net>,
    /// Ports that every machine publishes at its address: "8080", "8080:80", "53/udp".
    #[serde(with = "written::list", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<String>")]
    pub publish: Vec<Port>,
    /// CA certificates that every machine trusts, and no others: PEM or DER files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_certificates: Option<Vec<PathBuf>>,
    /// Images to load onto every machine: from this host's engine, or archives.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<String>,
    /// Whether the cluster has a registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registry: Option<bool>,
    /// Properties of all machines, which nodes can override.
    #[serde(skip_serializing_if = "is_default")]
    pub machine: Machine,
    /// The nodes; by default, one manager and three workers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub node: Vec<Nodes>,
    /// Settings of the swarm.
    #[serde(skip_serializing_if = "is_default")]
    pub swarm: Settings,
    /// Stacks by their names, from Compose files.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(with = "BTreeMap<String, WrittenStack>")]
    pub stack: BTreeMap<String, Stack>,
}

/// A stack's files. [`ClusterFile`](crate::ClusterFile) also has its other settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(from = "WrittenStack")]
pub struct Stack {
    /// Its Compose files. Later files override earlier ones.
    pub compose: Vec<PathBuf>,
}

impl From<WrittenStack> for Stack {
    fn from(written: WrittenStack) -> Self {
        Self { compose: written.compose }
    }
}

/// The key of a stack whose files may have keys that swarms do not support.
const IGNORE: &str = "ignore-unsupported";

impl File {
    /// Parses the text of a file.
    ///
    /// # Errors
    /// [`FileError`], with the position of the error.
    pub fn parse(text: &str) -> Result<Self, FileError> {
        let (file, _) = versions::parse_with_versions(text)?;
        ProductionKeys::parse(text)?;
        file.nodes()?;
        file.swarm.check(file.subnet)?;
        Ok(file)
    }

    /// Returns the cluster's name from a file's text, if it has one. Ignores other errors in the file.
    ///
    /// # Errors
    /// [`FileError`] for invalid TOML, or an invalid name.
    pub fn name_in(text: &str) -> Result<Option<ClusterName>, FileError> {
        #[derive(Deserialize)]
        struct Named {
            name: Option<ClusterName>,
        }
        let named: Named = toml::from_str(text).map_err(|error| FileError::of(text, &error))?;
        Ok(named.name)
    }

    /// Returns the stacks in a file's text whose Compose files may have keys that swarms do not support.
    ///
    /// # Errors
    /// [`FileError`] for invalid TOML.
    pub fn ignoring_unsupported(text: &str) -> Result<BTreeSet<String>, FileError> {
        let file: toml::Table =
            toml::from_str(text).map_err(|error| FileError::of(text, &error))?;
        let stacks = file.get("stack").and_then(toml::Value::as_table);
        let ignoring = |stack: &toml::Value| stack.get(IGNORE).and_then(toml::Value::as_bool);
        let ignoring =
            stacks.into_iter().flatten().filter(|(_, stack)| ignoring(stack) == Some(true));
        Ok(ignoring.map(|(name, _)| name.clone()).collect())
    }

    /// As [`File::to_text`], with the stacks that [`File::ignoring_unsupported`] has returned.
    ///
    /// # Errors
    /// As [`File::to_text`].
    pub fn to_text_ignoring(&self, stacks: &BTreeSet<String>) -> Result<String, FileError> {
        let write = |(name, stack): (&String, &Stack)| {
            let compose = stack.compose.clone();
            let ignore_unsupported = stacks.contains(name);
            (name.clone(), WrittenStack { compose, ignore_unsupported, ..WrittenStack::default() })
        };
        self.to_text_with(
            &self.stack.iter().map(write).collect(),
            &Default::default(),
            &ProductionKeys::default(),
        )
    }

    pub(crate) fn to_text_with(
        &self,
        stacks: &BTreeMap<String, WrittenStack>,
        engines: &skep_access::engine_versions::EngineVersions,
        production: &ProductionKeys,
    ) -> Result<String, FileError> {
        let whole = |error: toml::ser::Error| FileError::Whole(error.to_string());
        let mut file = toml::Table::try_from(self).map_err(whole)?;
        if let Some(section) = file.get_mut("stack") {
            *section = toml::Value::try_from(stacks).map_err(whole)?;
        }
        file.extend(toml::Table::try_from(production).map_err(whole)?);
        let nodes = file.get_mut("node").and_then(toml::Value::as_array_mut).into_iter().flatten();
        for node in nodes.filter_map(toml::Value::as_table_mut) {
            // Only nodes that are listed individually get these keys.
            let Some(name) = node.get("name").and_then(|name| name.as_str()?.parse().ok()) else {
                continue;
            };
            if let Some(version) = engines.of(&name) {
                node.insert(versions::KEY.into(), version.to_string().into());
            }
            if let Some(address) = production.addresses.get(&name) {
                node.insert(network::ADDRESS.into(), address.to_string().into());
            }
        }
        toml::to_string_pretty(&file).map_err(whole)
    }

    /// Returns the file as text. Omits default values.
    ///
    /// # Errors
    /// [`FileError`] for a value that TOML does not support.
    pub fn to_text(&self) -> Result<String, FileError> {
        toml::to_string_pretty(self).map_err(|error| FileError::Whole(error.to_string()))
    }

    /// Returns the JSON schema of the file, for editors.
    pub fn schema() -> serde_json::Value {
        ProductionKeys::add_to_schema(versions::add_to_schema(
            schemars::schema_for!(File).to_value(),
        ))
    }
}

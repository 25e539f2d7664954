//! The released types of a file. Programs construct them, so they cannot get the fields of newer keys. They only
//! convert to and from the [`Document`].

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_access::{Cluster, ClusterError, ClusterRecord};
use skep_machine::DriverKind;
use skep_model::{Bytes, ClusterName, Mount, Port, Role};
use tokio_util::sync::CancellationToken;

use super::{
    Address, Availability, Engine, FileError, Node, Settings,
    describe::describe_cluster,
    document::{Document, to_text},
    machine::WrittenMachine,
    node::{WrittenNodes, default_role},
    stack::WrittenStack,
    written::{self, is_default},
};

/// A cluster. Paths are relative to the file's directory.
///
/// It lacks newer keys, such as `protect`, `[network]` and `[backup]`. An [`Editor`](super::Editor) reads and changes all keys.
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

/// Properties of a machine. Sizes are "1024M", "2G"; a number is in megabytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Machine {
    #[serde(with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub memory: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpus: Option<u32>,
    /// The maximum size of its disk (qemu).
    #[serde(with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub disk: Option<Bytes>,
    /// Directories of this host to mount: "src:/srv/src", "data:/srv/data:ro".
    #[serde(with = "written::some_list", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<String>>")]
    pub mounts: Option<Vec<Mount>>,
    /// A script to run as root in a new machine, and again whenever the script has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub script: Option<PathBuf>,
    /// Settings of its engine, and no others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<Engine>,
}

/// A node, or several that only differ in their numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Nodes {
    /// The name of the machine. With `count`, a number is appended.
    pub name: String,
    /// The number of nodes: name1, name2 and so on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<usize>,
    /// An existing host, for the driver ssh: "ann@192.0.2.10", or a name that `ssh` knows, for example from
    /// `~/.ssh/config`.
    #[serde(default, with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub host: Option<Address>,
    /// The private key to log in to the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// manager or worker.
    #[serde(default = "default_role")]
    #[schemars(with = "String")]
    pub role: Role,
    /// Whether it accepts tasks. Unchanged if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub availability: Option<Availability>,
    /// Its labels, and no others. Unchanged if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<BTreeMap<String, String>>,
    #[serde(default, with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub memory: Option<Bytes>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpus: Option<u32>,
    #[serde(default, with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub disk: Option<Bytes>,
    /// Directories of this host to mount, instead of those in `machine`.
    #[serde(default, with = "written::some_list", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<String>>")]
    pub mounts: Option<Vec<Mount>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<Engine>,
}

impl Nodes {
    /// Returns a node with a name and a role, without other settings.
    pub fn new(name: impl Into<String>, role: Role) -> Self {
        WrittenNodes::new(name, role).into()
    }
}

impl File {
    /// Parses the text of a file.
    ///
    /// # Errors
    /// [`FileError`], with the position of the error.
    pub fn parse(text: &str) -> Result<Self, FileError> {
        Document::parse(text).map(Self::from)
    }

    /// Returns the nodes individually, in their order.
    ///
    /// # Errors
    /// [`FileError`] for duplicate or invalid names, a wrong `host`, no manager, or too many nodes.
    pub fn nodes(&self) -> Result<Vec<Node>, FileError> {
        self.nodes_for(None)
    }

    /// Returns the nodes for a cluster that may exist. Without `[[node]]`, such a cluster keeps its machines and their
    /// roles, and `[machine]` applies to them.
    ///
    /// # Errors
    /// As [`File::nodes`].
    pub fn nodes_for(&self, record: Option<&ClusterRecord>) -> Result<Vec<Node>, FileError> {
        Document::from(self.clone()).list_nodes(record)
    }

    /// Returns a file for a cluster, with the current roles and availability of its nodes. It has no stacks,
    /// certificates or scripts, because their files are unknown.
    ///
    /// # Errors
    /// As [`status`](skep_access::state::status::status).
    pub async fn describe(
        cluster: &Cluster,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        describe_cluster(cluster, cancel).await.map(Self::from)
    }

    /// As [`File::describe`], as text, with its network and the engines that were chosen for its machines.
    ///
    /// # Errors
    /// As [`File::describe`].
    pub async fn describe_as_text(
        cluster: &Cluster,
        cancel: &CancellationToken,
    ) -> Result<String, ClusterError> {
        let text = to_text(&describe_cluster(cluster, cancel).await?);
        text.map_err(|error| ClusterError::request(error.to_string()))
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
        let ignoring =
            |stack: &toml::Value| stack.get("ignore-unsupported").and_then(toml::Value::as_bool);
        let ignoring =
            stacks.into_iter().flatten().filter(|(_, stack)| ignoring(stack) == Some(true));
        Ok(ignoring.map(|(name, _)| name.clone()).collect())
    }

    /// As [`File::to_text`], with the stacks that [`File::ignoring_unsupported`] has returned.
    ///
    /// # Errors
    /// As [`File::to_text`].
    #[deprecated(note = "it drops the keys that `File` lacks: use `Editor`")]
    pub fn to_text_ignoring(&self, stacks: &BTreeSet<String>) -> Result<String, FileError> {
        let mut document = Document::from(self.clone());
        for (name, stack) in &mut document.stack {
            stack.ignore_unsupported = stacks.contains(name);
        }
        to_text(&toml::Table::try_from(document).map_err(FileError::of_value)?)
    }

    /// Returns the file as text. Omits default values.
    ///
    /// # Errors
    /// [`FileError`] for a value that TOML does not support.
    #[deprecated(note = "it drops the keys that `File` lacks: use `Editor`")]
    pub fn to_text(&self) -> Result<String, FileError> {
        to_text(self)
    }

    /// Returns the JSON schema of the file, for editors.
    pub fn schema() -> serde_json::Value {
        schemars::schema_for!(Document).to_value()
    }
}

impl From<Document> for File {
    fn from(from: Document) -> Self {
        Self {
            name: from.name,
            driver: from.driver,
            subnet: from.subnet,
            publish: from.publish,
            ca_certificates: from.ca_certificates,
            images: from.images,
            registry: from.registry,
            swarm: from.swarm,
            machine: from.machine.into(),
            node: from.node.into_iter().map(Into::into).collect(),
            stack: from.stack.into_iter().map(|(name, stack)| (name, stack.into())).collect(),
        }
    }
}

impl From<File> for Document {
    fn from(from: File) -> Self {
        Self {
            name: from.name,
            driver: from.driver,
            subnet: from.subnet,
            publish: from.publish,
            ca_certificates: from.ca_certificates,
            images: from.images,
            registry: from.registry,
            swarm: from.swarm,
            machine: from.machine.into(),
            node: from.node.into_iter().map(Into::into).collect(),
            stack: from.stack.into_iter().map(|(name, stack)| (name, stack.into())).collect(),
            ..Self::default()
        }
    }
}

impl From<WrittenStack> for Stack {
    fn from(from: WrittenStack) -> Self {
        Self { compose: from.compose }
    }
}

impl From<Stack> for WrittenStack {
    fn from(from: Stack) -> Self {
        Self { compose: from.compose, ..Self::default() }
    }
}

impl From<WrittenMachine> for Machine {
    fn from(
        WrittenMachine { memory, cpus, disk, mounts, script, engine, .. }: WrittenMachine,
    ) -> Self {
        Self { memory, cpus, disk, mounts, script, engine }
    }
}

impl From<Machine> for WrittenMachine {
    fn from(Machine { memory, cpus, disk, mounts, script, engine }: Machine) -> Self {
        Self { memory, cpus, disk, mounts, script, engine, ..Self::default() }
    }
}

impl From<WrittenNodes> for Nodes {
    fn from(from: WrittenNodes) -> Self {
        Self {
            name: from.name,
            role: from.role,
            count: from.count,
            host: from.host,
            key: from.key,
            availability: from.availability,
            labels: from.labels,
            memory: from.memory,
            cpus: from.cpus,
            disk: from.disk,
            mounts: from.mounts,
            script: from.script,
            engine: from.engine,
        }
    }
}

impl From<Nodes> for WrittenNodes {
    fn from(from: Nodes) -> Self {
        Self {
            count: from.count,
            host: from.host,
            key: from.key,
            availability: from.availability,
            labels: from.labels,
            memory: from.memory,
            cpus: from.cpus,
            disk: from.disk,
            mounts: from.mounts,
            script: from.script,
            engine: from.engine,
            ..Self::new(from.name, from.role)
        }
    }
}

impl From<Node> for Nodes {
    fn from(node: Node) -> Self {
        WrittenNodes::from(node).into()
    }
}

//! The nodes of a cluster file.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_access::{ClusterRecord, MachineRecord};
use skep_machine::{DriverKind, DriverOptions, subnet::MAX_MACHINES};
use skep_model::{Bytes, MachineName, Mount, Role, Size};

use super::{Address, Engine, File, FileError, Machine, written};

/// The default number of managers.
pub(crate) const DEFAULT_MANAGERS: usize = 1;
/// The default number of workers.
pub(crate) const DEFAULT_WORKERS: usize = 3;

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

fn default_role() -> Role {
    Role::Worker
}

impl Nodes {
    /// Returns a node with a name and a role, without other settings.
    pub fn new(name: impl Into<String>, role: Role) -> Self {
        Self {
            name: name.into(),
            count: None,
            host: None,
            key: None,
            role,
            availability: None,
            labels: None,
            memory: None,
            cpus: None,
            disk: None,
            mounts: None,
            script: None,
            engine: None,
        }
    }

    fn machine(&self) -> Machine {
        Machine {
            memory: self.memory,
            cpus: self.cpus,
            disk: self.disk,
            mounts: self.mounts.clone(),
            script: self.script.clone(),
            engine: self.engine.clone(),
        }
    }
}

/// Whether a node accepts tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Availability {
    /// It gets new tasks.
    Active,
    /// It keeps its tasks, but gets no new ones.
    Pause,
    /// Its tasks move to other nodes.
    Drain,
}

impl From<Availability> for skep_swarm::Availability {
    fn from(availability: Availability) -> Self {
        match availability {
            Availability::Active => Self::Active,
            Availability::Pause => Self::Pause,
            Availability::Drain => Self::Drain,
        }
    }
}

/// A desired node, with its own settings and those for all machines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub name: MachineName,
    /// The existing host, if the machine is not created.
    pub host: Option<Address>,
    pub key: Option<PathBuf>,
    pub role: Role,
    pub availability: Option<Availability>,
    pub labels: Option<BTreeMap<String, String>>,
    pub size: Size,
    /// Directories of this host to mount; unchanged if `None`.
    pub mounts: Option<Vec<Mount>>,
    /// The script to run in it.
    pub script: Option<PathBuf>,
    /// Settings of its engine; unchanged if `None`.
    pub engine: Option<Engine>,
}

impl Node {
    /// Returns a node without other settings.
    pub fn new(name: MachineName, role: Role) -> Self {
        Self {
            name,
            host: None,
            key: None,
            role,
            availability: None,
            labels: None,
            size: Size::default(),
            mounts: None,
            script: None,
            engine: None,
        }
    }
}

impl From<Node> for Nodes {
    fn from(node: Node) -> Self {
        let bytes = |size: Option<u64>| size.map(Bytes);
        Self {
            name: node.name.to_string(),
            count: None,
            host: node.host,
            key: node.key,
            role: node.role,
            availability: node.availability,
            labels: node.labels,
            memory: bytes(node.size.memory),
            cpus: node.size.cpus,
            disk: bytes(node.size.disk),
            mounts: node.mounts,
            script: node.script,
            engine: node.engine,
        }
    }
}

fn file_error<T>(text: impl Into<String>) -> Result<T, FileError> {
    Err(FileError::Whole(text.into()))
}

impl File {
    /// Returns the nodes individually, in their order.
    ///
    /// # Errors
    /// [`FileError`] for duplicate or invalid names, a wrong `host`, no manager, or too many nodes.
    pub fn nodes(&self) -> Result<Vec<Node>, FileError> {
        let usual = [(Role::Manager, DEFAULT_MANAGERS), (Role::Worker, DEFAULT_WORKERS)];
        let usual = usual.map(|(role, count)| Nodes {
            count: Some(count),
            ..Nodes::new(role.to_string(), role)
        });
        let entries = if self.node.is_empty() { &usual[..] } else { &self.node };
        let mut nodes = Vec::new();
        let mut names = BTreeSet::new();
        for entry in entries {
            for name in names_of(entry)? {
                if !names.insert(name.clone()) {
                    return file_error(format!("duplicate node {name}"));
                }
                let machine = entry.machine().or(&self.machine);
                nodes.push(Node {
                    name,
                    host: entry.host.clone(),
                    key: entry.key.clone(),
                    role: entry.role,
                    availability: entry.availability,
                    labels: entry.labels.clone(),
                    size: machine.size(),
                    mounts: machine.mounts,
                    script: machine.script,
                    engine: machine.engine,
                });
            }
        }
        self.check_hosts(&nodes)?;
        if !nodes.iter().any(|node| node.role == Role::Manager) {
            return file_error("no node has role = \"manager\": a swarm needs at least one");
        }
        if nodes.len() > MAX_MACHINES {
            return file_error(format!("{} nodes exceed the limit of {MAX_MACHINES}", nodes.len()));
        }
        Ok(nodes)
    }

    /// Checks that all nodes are different hosts with the driver ssh, and that none is a host with other drivers.
    /// Returns the nodes for a cluster that may exist. Without `[[node]]`, such a cluster keeps its machines and their
    /// roles, and `[machine]` applies to them.
    ///
    /// # Errors
    /// As [`File::nodes`].
    pub fn nodes_for(&self, record: Option<&ClusterRecord>) -> Result<Vec<Node>, FileError> {
        let entry = |machine: &MachineRecord| {
            let mut entry = Nodes::new(machine.name.as_str(), machine.role?);
            if let DriverOptions::Ssh(Some(host)) = &machine.options {
                entry.host = Some(Address::At(host.clone()));
            }
            Some(entry)
        };
        let Some(record) = record.filter(|_| self.node.is_empty()) else { return self.nodes() };
        let node = record.machines.iter().filter_map(entry).collect();
        Self { node, driver: self.driver.or(Some(record.driver)), ..self.clone() }.nodes()
    }

    fn check_hosts(&self, nodes: &[Node]) -> Result<(), FileError> {
        let is_ssh = self.driver == Some(DriverKind::Ssh);
        for (place, node) in nodes.iter().enumerate() {
            let name = &node.name;
            match (&node.host, is_ssh) {
                (None, true) => {
                    return file_error(format!(
                        "node {name} has no `host`, which driver = \"ssh\" needs"
                    ));
                }
                (Some(_), false) => {
                    let text = format!("node {name} has a `host`, which needs driver = \"ssh\"");
                    return file_error(text);
                }
                (Some(host), true) => {
                    let same = nodes[..place].iter().find(|one| one.host.as_ref() == Some(host));
                    if let Some(other) = same {
                        return file_error(format!(
                            "nodes {} and {name} are the same host, {host}",
                            other.name
                        ));
                    }
                    if node.mounts.as_ref().is_some_and(|mounts| !mounts.is_empty()) {
                        return file_error(format!(
                            "node {name} is a remote host and cannot mount directories of this one"
                        ));
                    }
                }
                (None, false) => {}
            }
        }
        Ok(())
    }
}

/// Returns the names of an entry's nodes.
pub(super) fn names_of(entry: &Nodes) -> Result<Vec<MachineName>, FileError> {
    let numbers: Vec<String> = match entry.count {
        None => vec![String::new()],
        Some(count) if count > MAX_MACHINES => {
            let name = &entry.name;
            return file_error(format!(
                "node {name} has count {count}, which exceeds the limit of \
                                  {MAX_MACHINES}"
            ));
        }
        Some(count) => (1..=count).map(|number| number.to_string()).collect(),
    };
    let name = |number: String| {
        let text = format!("{}{number}", entry.name);
        text.parse().or_else(|error| file_error(format!("node {text}: {error}")))
    };
    numbers.into_iter().map(name).collect()
}

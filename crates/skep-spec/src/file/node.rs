//! The nodes of a cluster file.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    path::PathBuf,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use skep_access::{
    MachineRecord, engine_versions::EngineVersions, store::network::PrivateAddresses,
};
use skep_machine::{DriverKind, subnet::MAX_MACHINES};
use skep_model::{Bytes, EngineVersion, MachineName, Mount, Role, Size};

use super::{Address, Engine, FileError, machine::WrittenMachine, written};

/// The default number of managers.
pub(crate) const DEFAULT_MANAGERS: usize = 1;
/// The default number of workers.
pub(crate) const DEFAULT_WORKERS: usize = 3;

/// A node, or several that only differ in their numbers.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(rename = "Nodes")]
pub(crate) struct WrittenNodes {
    /// The name of the machine. With `count`, a number is appended.
    pub(super) name: String,
    /// The number of nodes: name1, name2 and so on.
    pub(super) count: Option<usize>,
    /// An existing host, for the driver ssh: "ann@192.0.2.10", or a name that `ssh` knows, for example from
    /// `~/.ssh/config`.
    #[serde(default, with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(super) host: Option<Address>,
    /// The private key to log in to the host.
    pub(super) key: Option<PathBuf>,
    /// manager or worker.
    #[serde(default = "default_role")]
    #[schemars(with = "String")]
    pub(super) role: Role,
    /// Whether it accepts tasks. Unchanged if omitted.
    pub(super) availability: Option<Availability>,
    /// Its labels, and no others. Unchanged if omitted.
    pub(super) labels: Option<BTreeMap<String, String>>,
    #[serde(default, with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(super) memory: Option<Bytes>,
    pub(super) cpus: Option<u32>,
    #[serde(default, with = "written::option", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(super) disk: Option<Bytes>,
    /// Directories of this host to mount, instead of those in `machine`.
    #[serde(default, with = "written::some_list", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<String>>")]
    pub(super) mounts: Option<Vec<Mount>>,
    pub(super) script: Option<PathBuf>,
    pub(super) engine: Option<Engine>,
    /// The version of its Docker Engine: "28", "28.5" or "28.5.2".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("type" = ["string", "number"]))]
    pub(super) engine_version: Option<EngineVersion>,
    /// The host's IPv4 address in a private network, at which the other nodes reach it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub(super) address: Option<Ipv4Addr>,
}

pub(super) fn default_role() -> Role {
    Role::Worker
}

impl WrittenNodes {
    pub(super) fn new(name: impl Into<String>, role: Role) -> Self {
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
            engine_version: None,
            address: None,
        }
    }

    /// Returns the entry that keeps a machine as it is; `None` if the machine is not a node.
    pub(super) fn of_machine(machine: &MachineRecord) -> Option<Self> {
        let host = machine.options.login().cloned().map(Address::At);
        Some(Self { host, ..Self::new(machine.name.as_str(), machine.role?) })
    }

    fn machine(&self) -> WrittenMachine {
        WrittenMachine {
            memory: self.memory,
            cpus: self.cpus,
            disk: self.disk,
            mounts: self.mounts.clone(),
            script: self.script.clone(),
            engine: self.engine.clone(),
            engine_version: self.engine_version,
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

impl From<Node> for WrittenNodes {
    fn from(node: Node) -> Self {
        let bytes = |size: Option<u64>| size.map(Bytes);
        Self {
            host: node.host,
            key: node.key,
            availability: node.availability,
            labels: node.labels,
            memory: bytes(node.size.memory),
            cpus: node.size.cpus,
            disk: bytes(node.size.disk),
            mounts: node.mounts,
            script: node.script,
            engine: node.engine,
            ..Self::new(node.name.as_str(), node.role)
        }
    }
}

fn file_error<T>(text: impl Into<String>) -> Result<T, FileError> {
    Err(FileError::Whole(text.into()))
}

/// Returns the nodes of `entries` individually. `defaults` has the properties that an entry omits.
pub(super) fn list_nodes(
    entries: &[WrittenNodes],
    defaults: &WrittenMachine,
    driver: Option<DriverKind>,
) -> Result<Vec<Node>, FileError> {
    let usual = [(Role::Manager, DEFAULT_MANAGERS), (Role::Worker, DEFAULT_WORKERS)];
    let usual = usual.map(|(role, count)| WrittenNodes {
        count: Some(count),
        ..WrittenNodes::new(role.to_string(), role)
    });
    let entries = if entries.is_empty() { &usual[..] } else { entries };
    let mut nodes = Vec::new();
    let mut names = BTreeSet::new();
    for entry in entries {
        for name in names_of(entry)? {
            if !names.insert(name.clone()) {
                return file_error(format!("duplicate node {name}"));
            }
            let machine = entry.machine().or(defaults);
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
    check_hosts(&nodes, driver)?;
    if !nodes.iter().any(|node| node.role == Role::Manager) {
        return file_error("no node has role = \"manager\": a swarm needs at least one");
    }
    if nodes.len() > MAX_MACHINES {
        return file_error(format!("{} nodes exceed the limit of {MAX_MACHINES}", nodes.len()));
    }
    Ok(nodes)
}

/// Checks that all nodes are different hosts with the driver ssh, and that none is a host with other drivers.
fn check_hosts(nodes: &[Node], driver: Option<DriverKind>) -> Result<(), FileError> {
    let is_ssh = driver.is_some_and(DriverKind::adopts_hosts);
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

/// Returns the values of `engine-version`.
pub(crate) fn list_engine_versions(
    entries: &[WrittenNodes],
    defaults: &WrittenMachine,
) -> Result<EngineVersions, FileError> {
    let mut versions = Vec::from_iter(defaults.engine_version.map(|version| (None, version)));
    for entry in entries {
        let Some(version) = entry.engine_version else { continue };
        versions.extend(names_of(entry)?.into_iter().map(|name| (Some(name), version)));
    }
    Ok(versions.into_iter().collect())
}

/// Returns the values of `address`.
pub(crate) fn list_addresses(entries: &[WrittenNodes]) -> Result<PrivateAddresses, FileError> {
    let mut addresses = PrivateAddresses::new();
    for WrittenNodes { name, count, address, .. } in entries {
        let (Some(address), Ok(machine)) = (*address, name.parse()) else { continue };
        if count.is_some() || addresses.values().any(|other| *other == address) {
            return file_error(format!(
                "node {name}: only one node can have the address {address}"
            ));
        }
        if address.is_loopback() || address.is_unspecified() {
            return file_error(format!(
                "node {name}: other nodes cannot reach the address {address}"
            ));
        }
        addresses.insert(machine, address);
    }
    Ok(addresses)
}

/// Returns the names of an entry's nodes.
fn names_of(entry: &WrittenNodes) -> Result<Vec<MachineName>, FileError> {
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

//! The state of a cluster. The planner compares the observed state with the desired one, which a
//! [`ClusterSpec`] gives in the same form.

pub mod readings;
#[doc(hidden)]
pub mod usage;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use skep_access::ClusterRecord;
#[doc(hidden)]
pub use skep_access::state::readiness;
pub use skep_access::state::{problems, status, survey};
use skep_machine::DriverKind;
use skep_model::{MachineName, Port, Role, Size};
use skep_spec::{
    Certificates, ClusterSpec, Nodes,
    file::{Availability, Node, Settings},
};

/// The state of a cluster. In a desired state, `None` stands for any value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterState {
    /// Whether all managers are lost and a new swarm is created.
    pub is_given_up: bool,
    /// Whether no manager of an existing cluster can list the nodes.
    pub lacks_leader: bool,
    pub driver: Option<DriverKind>,
    pub machines: BTreeMap<MachineName, Machine>,
    /// Deleted machines that the swarm or the store still lists.
    pub leftovers: BTreeSet<MachineName>,
    pub publish: BTreeSet<Port>,
    /// The subjects of CA certificates by their fingerprints.
    pub certificates: Option<BTreeMap<String, String>>,
    pub settings: Settings,
    pub registry: Option<bool>,
}

/// A machine and its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    pub health: Health,
    /// Whether its engine's certificate expires soon or has wrong names, or the engine has not loaded
    /// the latest CA certificates.
    pub is_due: bool,
    /// Whether the swarm still lists former nodes of it.
    pub has_former: bool,
    pub role: Role,
    pub availability: Option<Availability>,
    pub labels: Option<BTreeMap<String, String>>,
    pub size: Size,
    /// The engine's settings: keys of `daemon.json`.
    pub engine: Option<Map<String, Value>>,
    /// The script to run, or the last one that succeeded.
    pub script: Option<Script>,
}

/// Whether a machine takes part in the swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// It is off.
    Off,
    /// It runs, but its engine does not respond.
    Silent,
    /// Its engine responds, but is not in the swarm.
    Outside,
    Node,
}

/// A script, identified by its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    /// Its file name; empty for one that was run earlier.
    pub name: String,
    pub digest: String,
}

impl Script {
    pub(crate) fn new(path: &Path, text: &[u8]) -> Self {
        let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned();
        let digest = Sha256::digest(text)[..8].iter().map(|byte| format!("{byte:02x}")).collect();
        Self { name, digest }
    }
}

impl Machine {
    /// Returns a new worker.
    pub(crate) fn fresh() -> Self {
        Self {
            health: Health::Node,
            is_due: false,
            has_former: false,
            role: Role::Worker,
            availability: Some(Availability::Active),
            labels: Some(BTreeMap::new()),
            size: Size::default(),
            engine: None,
            script: None,
        }
    }
}

impl ClusterState {
    /// Returns the desired state. `target` is the cluster's record after [`ClusterSpec::apply_to`].
    pub(crate) fn of_spec(
        spec: &ClusterSpec,
        target: &ClusterRecord,
        found: &ClusterState,
    ) -> Self {
        let script = |path: &PathBuf| Some(Script::new(path, spec.scripts.get(path)?));
        let machine = |node: &Node| Machine {
            role: node.role,
            availability: node.availability,
            labels: node.labels.clone(),
            size: node.size,
            engine: node.engine.clone().map(|engine| engine.0),
            script: node.script.as_ref().and_then(script),
            ..Machine::fresh()
        };
        let named = spec.named().iter().map(|node| (node.name.clone(), machine(node)));
        let mut machines: BTreeMap<MachineName, Machine> = named.collect();
        if !matches!(spec.nodes, Nodes::Exactly(_)) {
            for own in &target.machines {
                let Some(role) = own.role else { continue };
                let unchanged = machine(&Node::new(own.name.clone(), role));
                machines.entry(own.name.clone()).or_insert(unchanged).role = role;
            }
        }
        let mut certificates: BTreeMap<_, _> = spec
            .certificates
            .named()
            .iter()
            .map(|one| (one.fingerprint().to_owned(), one.subject().to_owned()))
            .collect();
        if let Certificates::Including(_) = spec.certificates {
            certificates.extend(found.certificates.clone().unwrap_or_default());
        }
        Self {
            is_given_up: false,
            lacks_leader: false,
            driver: spec.driver,
            machines,
            leftovers: BTreeSet::new(),
            publish: spec.publish.iter().copied().collect(),
            certificates: Some(certificates),
            settings: spec.swarm.clone(),
            registry: spec.registry,
        }
    }
}

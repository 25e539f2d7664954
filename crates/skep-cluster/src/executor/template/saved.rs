//! The nodes of a swarm template, and how they fit the machines of a new cluster.

use std::{collections::BTreeMap, path::Path};

use serde::{Deserialize, Serialize};
use skep_model::{MachineName, Role};
use skep_store::StoreError;
use skep_swarm::NodeId;

const FILE: &str = "swarm.json";
const SCHEMA: u64 = 2;

/// What a copy inherits from the machine that was saved. It takes another name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shape {
    /// The digest of the template from which the machine would start by itself.
    pub(super) template: String,
    pub(super) role: Role,
    pub(super) address: std::net::Ipv4Addr,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedNode {
    pub(super) name: MachineName,
    pub(super) id: NodeId,
    pub(super) shape: Shape,
}

/// `swarm.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SavedSwarm {
    schema: u64,
    id: Option<String>,
    /// The network and the swarm's initial settings, as text.
    settings: String,
    nodes: Vec<SavedNode>,
}

/// The nodes of a saved swarm, distributed over a cluster's machines.
#[derive(Debug)]
pub(super) struct Fit {
    pub(super) swarm: Option<String>,
    /// The node that each machine is a copy of. Other machines join.
    pub(super) copies: BTreeMap<MachineName, SavedNode>,
    /// Workers for which the cluster has no machine.
    pub(super) dropped: Vec<NodeId>,
}

impl SavedSwarm {
    pub(super) fn new(id: Option<String>, settings: String, nodes: Vec<SavedNode>) -> Self {
        Self { schema: SCHEMA, id, settings, nodes }
    }

    /// `None` for a template of another version, which is removed once it is among the oldest.
    pub(super) fn read(directory: &Path) -> Option<Self> {
        skep_store::read_json(&directory.join(FILE), SCHEMA).ok()?
    }

    pub(super) fn write(&self, directory: &Path) -> Result<(), StoreError> {
        skep_store::write_json(&directory.join(FILE), self)
    }

    /// Gives each machine the node with its shape. `None` if the swarm would lack a manager, or if a machine has the name
    /// of another machine's node: the swarm could not tell them apart until it has learned the new names.
    pub(super) fn fit(
        self,
        settings: &str,
        machines: &[(MachineName, Option<Shape>)],
    ) -> Option<Fit> {
        let mut fit = Fit { swarm: self.id, copies: BTreeMap::new(), dropped: Vec::new() };
        for node in self.nodes {
            let copy = machines.iter().find(|(_, shape)| shape.as_ref() == Some(&node.shape));
            let namesake = machines.iter().find(|(name, _)| *name == node.name);
            match copy {
                _ if namesake.is_some() && namesake != copy => return None,
                Some((name, _)) => drop(fit.copies.insert(name.clone(), node)),
                None if node.shape.role == Role::Worker => fit.dropped.push(node.id),
                None => return None,
            }
        }
        (self.settings == settings).then_some(fit)
    }
}

impl Fit {
    /// Returns the machines whose nodes were saved with another name.
    pub(super) fn renamed(&self) -> impl Iterator<Item = &MachineName> {
        self.copies.iter().filter(|(name, node)| **name != node.name).map(|(name, _)| name)
    }

    /// Returns a key by which the fit that starts fastest is the smallest.
    pub(super) fn cost(&self) -> impl Ord + use<> {
        (std::cmp::Reverse(self.copies.len()), self.renamed().count(), self.dropped.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Machines at consecutive addresses. Names that begin with `m` are managers.
    fn machines(names: &str) -> Vec<(MachineName, Option<Shape>)> {
        let machine = |(name, place): (&str, u8)| {
            let role = if name.starts_with('m') { Role::Manager } else { Role::Worker };
            let shape = Shape { template: "t".into(), role, address: [10, 0, 0, place].into() };
            (name.parse().unwrap(), Some(shape))
        };
        names.split(' ').zip(1..).map(machine).collect()
    }

    fn saved(names: &str) -> SavedSwarm {
        let node = |(name, shape): (MachineName, Option<Shape>)| SavedNode {
            id: NodeId::new(name.as_str()),
            name,
            shape: shape.unwrap(),
        };
        SavedSwarm::new(None, "usual".into(), machines(names).into_iter().map(node).collect())
    }

    fn fit(template: &str, cluster: &str) -> Option<Fit> {
        saved(template).fit("usual", &machines(cluster))
    }

    #[test]
    fn a_swarm_fits_fewer_machines_more_machines_and_other_names() {
        let shown = |cluster| {
            let fit = fit("m1 w1 w2", cluster).unwrap();
            let copies = fit.copies.iter().map(|(name, node)| format!("{name}={}", node.id));
            let dropped = fit.dropped.iter().map(|node| format!("-{node}"));
            copies.chain(dropped).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(shown("m1 w1 w2"), "m1=m1 w1=w1 w2=w2");
        assert_eq!(shown("m1 w1"), "m1=m1 w1=w1 -w2");
        assert_eq!(shown("m1 w1 w2 w3"), "m1=m1 w1=w1 w2=w2");
        assert_eq!(shown("main db m2"), "db=w1 main=m1 -w2");
    }

    #[test]
    fn a_swarm_does_not_fit_without_a_manager_or_with_a_name_in_another_place() {
        assert!(fit("m1 m2 m3", "m1 m2").is_none());
        assert!(fit("m1 w1", "w0 m2").is_none());
        assert!(fit("m1 w1 w2", "m1 w2 w1").is_none());
        assert!(fit("m1 w1 w2", "m1 w2").is_none());
        assert!(saved("m1 w1").fit("another network", &machines("m1 w1")).is_none());
        let mut larger = machines("m1 w1");
        larger[0].1.as_mut().unwrap().template = "more memory".into();
        assert!(saved("m1 w1").fit("usual", &larger).is_none());
    }

    #[test]
    fn joins_cost_most_and_removals_least() {
        let templates = ["m1 w1 w2", "m1 w1 w2 w3", "m1 a b", "m1 w1"];
        let costs = templates.map(|template| fit(template, "m1 w1 w2").unwrap().cost());
        assert!(costs.windows(2).all(|pair| pair[0] < pair[1]));
    }

    #[test]
    fn a_template_of_the_first_schema_is_not_used() {
        let directory = tempfile::tempdir().unwrap();
        let first = r#"{"schema": 1, "swarm": "s", "nodes": {"manager1": "n"}}"#;
        fs_err::write(directory.path().join(FILE), first).unwrap();
        assert!(SavedSwarm::read(directory.path()).is_none());
        saved("m1 w1").write(directory.path()).unwrap();
        assert_eq!(SavedSwarm::read(directory.path()).unwrap().nodes, saved("m1 w1").nodes);
    }
}

//! Copies of a manager's state, from which an engine that is in no swarm can restart that swarm.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Cluster, FakeSwarms, Member, State};

/// The state of a manager at one moment.
#[derive(Debug, Clone)]
pub struct StateCopy {
    member: Member,
    cluster: Cluster,
}

impl StateCopy {
    /// The ID of the manager's node.
    pub fn node(&self) -> &str {
        &self.member.node
    }

    /// The index of the last entry of its log.
    pub fn index(&self) -> u64 {
        self.cluster.index
    }

    /// The specification of each node, by its ID.
    pub fn nodes(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.cluster.nodes.iter().map(|node| (node.id.as_str(), &node.spec))
    }

    /// The services, as engines list them.
    pub fn services(&self) -> &[Value] {
        self.cluster.workload.list("services")
    }

    /// Appends an entry to its log that replaces the labels of nodes.
    pub fn append(&mut self, labels: &BTreeMap<String, BTreeMap<String, String>>) {
        self.cluster.index += 1;
        for node in &mut self.cluster.nodes {
            if let Some(labels) = labels.get(&node.id) {
                node.spec["Labels"] = json!(labels);
            }
        }
    }

    /// Pauses the nodes with these IDs, as a part of the last entry.
    #[doc(hidden)]
    pub fn pause(&mut self, ids: &[String]) {
        for node in self.cluster.nodes.iter_mut().filter(|node| ids.contains(&node.id)) {
            node.spec["Availability"] = "pause".into();
        }
    }
}

impl FakeSwarms {
    /// Copies the state on a machine's disk, if it has a manager's.
    pub fn read_state(&self, host: &str) -> Option<StateCopy> {
        let mut state = self.lock();
        state.settle();
        let own = state.hosts.get(host)?;
        let Some(member) = own.member.clone() else { return own.copy.clone() };
        let cluster = state.swarms[member.swarm].clone();
        member.is_manager.then_some(StateCopy { member, cluster })
    }

    /// Writes a state to the disk of a machine.
    pub fn write_state(&self, host: &str, copy: StateCopy) {
        if let Some(own) = self.lock().hosts.get_mut(host) {
            own.copy = Some(copy);
        }
    }
}

impl State {
    /// Replaces a swarm by the copy on a machine's disk, and makes its engine that copy's node.
    pub(super) fn start_from_copy(&mut self, host: &str) -> Option<Member> {
        let own = self.hosts.get_mut(host)?;
        let StateCopy { mut member, mut cluster } = own.copy.take()?;
        let node = cluster.nodes.iter_mut().find(|node| node.id == member.node)?;
        node.host = host.to_owned();
        member.is_locked = false;
        own.member = Some(member.clone());
        cluster.index += 1;
        cluster.workload.follow(&self.swarms[member.swarm].workload);
        self.swarms[member.swarm] = cluster;
        self.end_tasks(host);
        Some(member)
    }
}

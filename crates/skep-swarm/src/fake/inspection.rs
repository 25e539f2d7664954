//! The true state of simulated swarms, which no engine may be able to report.

use std::collections::BTreeMap;

use serde_json::Value;

use super::FakeSwarms;

impl FakeSwarms {
    /// The hosts whose disks have a manager's copy of a swarm's state, by the swarm's ID. Omits swarms without any.
    pub fn manager_hosts(&self) -> BTreeMap<String, Vec<String>> {
        let mut state = self.lock();
        state.settle();
        let mut swarms: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (host, own) in &state.hosts {
            let Some(member) = own.member.as_ref().filter(|member| member.is_manager) else {
                continue;
            };
            let cluster = &state.swarms[member.swarm];
            if cluster.nodes.iter().any(|node| node.id == member.node && node.is_member) {
                swarms.entry(cluster.id.clone()).or_default().push(host.clone());
            }
        }
        swarms
    }

    /// Whether any swarm has a leader.
    pub fn has_leader(&self) -> bool {
        let mut state = self.lock();
        state.settle();
        state.swarms.iter().any(|cluster| cluster.leader.is_some())
    }

    /// The hostname and the specification of each node in the list of any swarm, by its ID.
    pub fn node_specs(&self) -> BTreeMap<String, (String, Value)> {
        let state = self.lock();
        let nodes = state.swarms.iter().flat_map(|cluster| &cluster.nodes);
        nodes.map(|node| (node.id.clone(), (node.hostname.clone(), node.spec.clone()))).collect()
    }
}

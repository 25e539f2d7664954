//! The true state of simulated swarms, which no engine may be able to report.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{FakeSwarms, Node};

/// A task whose container runs.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct RunningTask {
    pub host: String,
    /// Unique among all swarms.
    pub id: String,
    /// The ID that its managers list.
    pub container: String,
    /// Its service when it got its node, as engines list it.
    pub service: Value,
}

impl FakeSwarms {
    /// The tasks that really run, which their managers may not know.
    pub fn running_tasks(&self) -> Vec<RunningTask> {
        let mut state = self.lock();
        state.settle();
        let mut running = Vec::new();
        for cluster in &state.swarms {
            for task in cluster.workload.tasks.iter().filter(|task| task.is_running()) {
                let node = cluster.nodes.iter().find(|node| task.is_on(node) && state.runs(node));
                running.extend(node.map(|node| RunningTask {
                    host: node.host.clone(),
                    id: format!("{}{}", cluster.id, task.id),
                    container: task.id.clone(),
                    service: task.service.clone(),
                }));
            }
        }
        running
    }

    /// The number of nodes on which each service really runs, which its managers may not know.
    pub fn count_nodes_of_services(&self) -> BTreeMap<String, usize> {
        let mut state = self.lock();
        state.settle();
        let mut counts = BTreeMap::new();
        for cluster in &state.swarms {
            for service in cluster.workload.list("services") {
                let tasks = cluster.workload.tasks.iter();
                let tasks =
                    tasks.filter(|task| task.service["ID"] == service["ID"] && task.is_running());
                let is_used =
                    |node: &&Node| state.runs(node) && tasks.clone().any(|task| task.is_on(node));
                let name = service["Spec"]["Name"].as_str().unwrap_or_default().to_owned();
                *counts.entry(name).or_default() += cluster.nodes.iter().filter(is_used).count();
            }
        }
        counts
    }

    /// The names of the services and secrets of the swarms that have a leader.
    pub fn list_objects(&self) -> Vec<String> {
        let mut state = self.lock();
        state.settle();
        let led = state.swarms.iter().filter(|cluster| cluster.leader.is_some());
        let objects =
            led.flat_map(|one| ["services", "secrets"].map(|kind| one.workload.list(kind)));
        objects.flatten().filter_map(|one| one["Spec"]["Name"].as_str()).map(String::from).collect()
    }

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

    /// Whether a machine's engine is a node in the list of a swarm that has a leader.
    pub fn is_listed(&self, host: &str) -> bool {
        let state = self.lock();
        let member = state.hosts.get(host).and_then(|own| own.member.as_ref());
        member.is_some_and(|member| {
            let cluster = &state.swarms[member.swarm];
            cluster.leader.is_some() && cluster.nodes.iter().any(|node| node.id == member.node)
        })
    }

    /// The machines that run in a swarm with a quorum, and whose nodes are not ready yet or are changing their roles.
    pub fn list_unready(&self) -> Vec<String> {
        let mut state = self.lock();
        state.settle();
        let mut unready = Vec::new();
        for cluster in &state.swarms {
            let members = cluster.nodes.iter().filter(|node| node.is_member);
            let has_quorum =
                2 * members.clone().filter(|node| state.votes(node)).count() > members.count();
            for node in cluster.nodes.iter().filter(|node| has_quorum && state.runs(node)) {
                let own = state.hosts[&node.host].member.as_ref();
                let is_ready = cluster.leader.is_some()
                    && !state.is_down(node)
                    && node.is_member == node.is_meant_to_manage()
                    && own.is_some_and(|own| own.is_ready && own.is_manager == node.is_member);
                unready.extend((!is_ready).then(|| node.hostname.clone()));
            }
        }
        unready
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

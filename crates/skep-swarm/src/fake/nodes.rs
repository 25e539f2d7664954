//! The nodes of simulated swarms: how a manager lists, changes and removes them.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Cluster, Node, Reply, State, error_reply, is_current};

/// Time until managers notice that a node is down.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(15);
/// Time after an election in which a manager may be listed with a worker's hostname.
const WRONG_HOSTNAME_WINDOW: Duration = Duration::from_secs(8);
/// Time until managers notice that another manager is down.
const UNREACHABLE_DELAY: Duration = Duration::from_secs(3);

impl State {
    pub(super) fn list(&self, place: usize) -> Vec<Value> {
        self.swarms[place].nodes.iter().map(|node| self.json(place, node)).collect()
    }

    /// How long a node's engine has been off; `None` if it runs.
    fn off_for(&self, node: &Node) -> Option<Duration> {
        if self.runs(node) {
            return None;
        }
        // One that has left told the managers.
        let host = self.hosts.get(&node.host).filter(|host| !host.is_on);
        Some(host.map_or(HEARTBEAT_TIMEOUT, |host| host.since.elapsed()))
    }

    /// Whether the managers have noticed that a node's engine is off.
    pub(super) fn is_down(&self, node: &Node) -> bool {
        self.off_for(node).is_some_and(|off| off >= HEARTBEAT_TIMEOUT)
            || self.hosts.get(&node.host).is_some_and(|host| host.stuck_starts > 0)
    }

    /// The worker that a new leader takes a manager for.
    fn taken_for(&self, place: usize, node: &Node) -> Option<&Node> {
        let cluster = &self.swarms[place];
        let elected =
            cluster.elected.filter(|at| self.mixes_up && at.elapsed() < WRONG_HOSTNAME_WINDOW);
        let mut running = cluster.nodes.iter().filter(|other| self.runs(other));
        let manager = running.clone().rfind(|other| other.is_member)?;
        elected.filter(|_| manager.id == node.id)?;
        running.find(|other| !other.is_member)
    }

    fn json(&self, place: usize, node: &Node) -> Value {
        let off = self.off_for(node);
        let state = if self.is_down(node) { "down" } else { "ready" };
        let hostname = &self.taken_for(place, node).unwrap_or(node).hostname;
        let mut json = json!({
            "ID": node.id,
            "Version": { "Index": node.version },
            "Spec": node.spec,
            "Description": { "Hostname": hostname },
            "Status": { "State": state, "Addr": node.address },
        });
        if node.is_member {
            let is_heard = !node.never_votes && off.is_none_or(|off| off < UNREACHABLE_DELAY);
            json["ManagerStatus"] = json!({
                "Leader": self.swarms[place].leader.as_ref() == Some(&node.id),
                "Reachability": if is_heard { "reachable" } else { "unreachable" },
                "Addr": format!("{}:2377", node.address),
            });
        }
        json
    }

    pub(super) fn inspect(&self, place: usize, id: &str) -> Reply {
        match self.swarms[place].nodes.iter().find(|node| node.id == id) {
            Some(node) => (200, self.json(place, node)),
            None => error_reply(404, format!("node {id} not found")),
        }
    }

    pub(super) fn update(&mut self, place: usize, id: &str, query: &str, body: &Value) -> Reply {
        let nodes = &self.swarms[place].nodes;
        let running: Vec<bool> = nodes.iter().map(|node| self.votes(node)).collect();
        let cluster = &mut self.swarms[place];
        let Some(at) = cluster.nodes.iter().position(|node| node.id == id) else {
            return error_reply(404, format!("node {id} not found"));
        };
        if !is_current(query, cluster.nodes[at].version) {
            return error_reply(500, "rpc error: code = Unknown desc = update out of sequence");
        }
        let was = cluster.nodes[at].is_meant_to_manage();
        if was && body["Role"] == "worker" {
            let managers = cluster.nodes.iter().filter(|node| node.is_meant_to_manage());
            if managers.count() == 1 {
                return error_reply(
                    400,
                    "rpc error: code = FailedPrecondition desc = attempting to demote the last manager of the swarm",
                );
            }
            if !cluster.nodes[at].is_member {
                return error_reply(
                    404,
                    "rpc error: code = NotFound desc = can't find manager in raft memberlist",
                );
            }
            if !cluster.has_quorum_without(at, &running) {
                return error_reply(
                    400,
                    "rpc error: code = FailedPrecondition desc = can't remove member from the raft: this would result in a loss of quorum",
                );
            }
        }
        let node = &mut cluster.nodes[at];
        if node.spec["Role"] != body["Role"] {
            node.changed = Instant::now();
        }
        node.spec = body.clone();
        node.version += 1;
        (200, Value::Null)
    }

    pub(super) fn remove(&mut self, place: usize, id: &str, is_forced: bool) -> Reply {
        let Some(at) = self.swarms[place].nodes.iter().position(|node| node.id == id) else {
            return error_reply(404, format!("node {id} not found"));
        };
        let node = &self.swarms[place].nodes[at];
        if node.is_member {
            return error_reply(
                400,
                format!(
                    "rpc error: code = FailedPrecondition desc = node {id} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal"
                ),
            );
        }
        if !is_forced && self.off_for(node).is_none_or(|off| off < HEARTBEAT_TIMEOUT) {
            return error_reply(
                400,
                format!(
                    "rpc error: code = FailedPrecondition desc = node {id} is not down and can't be removed"
                ),
            );
        }
        self.swarms[place].nodes.remove(at);
        (200, Value::Null)
    }
}

impl Cluster {
    /// Whether the other managers keep their quorum without the one at a place.
    pub(super) fn has_quorum_without(&self, at: usize, running: &[bool]) -> bool {
        let others = self.nodes.iter().zip(running).enumerate();
        let others = others.filter(|(place, (node, _))| *place != at && node.is_member);
        let (members, alive) =
            others.fold((0, 0), |(all, on), (_, (_, runs))| (all + 1, on + usize::from(*runs)));
        alive * 2 > members
    }
}

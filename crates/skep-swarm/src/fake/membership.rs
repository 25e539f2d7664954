//! How engines initialize, join and leave simulated swarms.

use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Cluster, Member, Node, Reply, State, error_reply, services};

impl State {
    pub(super) fn init(&mut self, host: &str, body: &Value) -> Reply {
        if let Some(member) = &self.hosts[host].member {
            if body["ForceNewCluster"] == true && member.is_manager {
                return self.force(host, member.clone());
            }
            return error_reply(
                503,
                "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.",
            );
        }
        if body["ForceNewCluster"] == true
            && let Some(member) = self.start_from_copy(host)
        {
            return self.force(host, member);
        }
        let id = self.issue("s");
        let spec = match &body["Spec"] {
            Value::Null => json!({}),
            spec => spec.clone(),
        };
        let (now, swarm) = (Instant::now(), self.swarms.len());
        let cluster = Cluster {
            id,
            nodes: Vec::new(),
            leader: None,
            leaderless: now,
            elected: None,
            spec,
            version: 1,
            index: 1,
            key_rotations: 0,
            workload: services::Workload::default(),
        };
        self.swarms.push(cluster);
        let node = self.add(host, swarm, "manager", body);
        self.swarms[swarm].leader = Some(node.clone());
        self.settle();
        (200, node.into())
    }

    /// Makes a manager the only one of its swarm.
    fn force(&mut self, host: &str, own: Member) -> Reply {
        let cluster = &mut self.swarms[own.swarm];
        // Another machine may have had the node, from a copy of its state.
        if let Some(node) = cluster.nodes.iter_mut().find(|node| node.id == own.node)
            && let Some(machine) = self.hosts.get_mut(host)
        {
            node.host = host.to_owned();
            node.hostname.clone_from(&machine.name);
            node.address.clone_from(&machine.address);
            machine.member =
                Some(Member { is_ready: true, is_between_roles: false, ..own.clone() });
        }
        for node in &mut cluster.nodes {
            (node.is_member, node.never_votes) = (node.id == own.node, false);
            if !node.is_member {
                node.spec["Role"] = "worker".into();
            }
        }
        cluster.leader = Some(own.node.clone());
        self.settle();
        (200, own.node.into())
    }

    pub(super) fn join(&mut self, host: &str, body: &Value) -> Reply {
        if self.hosts[host].member.is_some() {
            return error_reply(
                503,
                "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.",
            );
        }
        let remote = body["RemoteAddrs"][0].as_str().unwrap_or_default();
        let address = remote.rsplit_once(':').map_or(remote, |(host, _)| host);
        let manager = self.hosts.iter().find(|(_, host)| host.is_on && host.address == address);
        let manager = manager
            .filter(|(_, host)| host.member.as_ref().is_some_and(|member| member.is_manager));
        let Some((manager, _)) = manager else {
            return error_reply(
                500,
                format!(
                    "rpc error: code = Unavailable desc = connection error: desc = \"transport: Error while dialing: dial tcp {remote}: connect: connection refused\""
                ),
            );
        };
        let swarm = match self.managed_by(manager) {
            Ok(swarm) => swarm,
            Err(reply) => return reply,
        };
        let token = body["JoinToken"].as_str().unwrap_or_default();
        let role = match token.strip_prefix(&format!("SWMTKN-1-{}-", self.swarms[swarm].id)) {
            Some(role @ ("manager" | "worker")) => role.to_owned(),
            _ => {
                return error_reply(
                    400,
                    "rpc error: code = InvalidArgument desc = A valid join token is necessary to join this cluster",
                );
            }
        };
        self.add(host, swarm, &role, body);
        self.settle();
        (200, Value::Null)
    }

    fn add(&mut self, host: &str, swarm: usize, role: &str, body: &Value) -> String {
        let id = self.issue("n");
        let availability = body["Availability"].as_str().filter(|one| !one.is_empty());
        let spec = json!({ "Role": role, "Availability": availability.unwrap_or("active"),
            "Labels": {} });
        let Some(own) = self.hosts.get_mut(host) else { return id };
        own.copy = None;
        own.member = Some(Member {
            swarm,
            node: id.clone(),
            is_manager: role == "manager",
            is_ready: true,
            managers: Vec::new(),
            is_between_roles: false,
            is_locked: false,
        });
        let (hostname, address) = (own.name.clone(), own.address.clone());
        self.swarms[swarm].nodes.push(Node {
            id: id.clone(),
            host: host.to_owned(),
            hostname,
            address,
            spec,
            version: 1,
            // An engine answers once its manager takes part.
            is_member: role == "manager",
            never_votes: false,
            changed: Instant::now(),
        });
        id
    }

    pub(super) fn leave(&mut self, host: &str, is_forced: bool) -> Reply {
        let Some(own) = self.hosts.get_mut(host) else { return error_reply(404, "no such engine") };
        match &own.member {
            None => error_reply(503, "This node is not part of a swarm"),
            Some(member) if member.is_manager && !is_forced => error_reply(
                503,
                "You are attempting to leave the swarm on a node that is participating as a manager. Use `--force` to ignore this message. ",
            ),
            Some(_) => {
                own.member = None;
                self.end_tasks(host);
                self.settle();
                (200, Value::Null)
            }
        }
    }
}

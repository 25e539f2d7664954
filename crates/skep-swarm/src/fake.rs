//! Swarms in memory that follow the rules of real ones: quorum, elections, role changes, tasks.
//! Needs the feature `fake`.
//!
//! [`FakeSwarms::answer`] takes requests of the Docker Engine API and returns status and body, with
//! the messages of engine 26.1. Time is tokio's, so tests can pause it. The contract tests compare
//! it with real engines.
//!
//! Not simulated: certificates, traffic, the status of updates, and their settings except the order.

mod autolock;
mod copies;
mod inspection;
mod membership;
mod nodes;
mod scheduler;
mod services;
mod task;

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use serde_json::{Value, json};
use skep_model::Role;
use tokio::time::Instant;

pub use self::{copies::StateCopy, inspection::RunningTask};

/// Time without a leader after the managers lost one and have a quorum.
const ELECTION_DELAY: Duration = Duration::from_secs(5);
/// Duration of a role change.
const ROLE_CHANGE_DELAY: Duration = Duration::from_millis(600);
/// Time until an engine notices its demotion.
const DEMOTION_DELAY: Duration = Duration::from_millis(1500);

/// The swarms of some engines.
#[derive(Debug, Default)]
pub struct FakeSwarms {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    hosts: BTreeMap<String, Host>,
    swarms: Vec<Cluster>,
    issued: usize,
    mixes_up: bool,
}

/// A machine with an engine.
#[derive(Debug)]
struct Host {
    name: String,
    address: String,
    is_on: bool,
    /// When it was switched on or off.
    since: Instant,
    /// The node on its disk.
    member: Option<Member>,
    /// Until how many more starts of its engine its node is listed as down.
    stuck_starts: usize,
    /// The state on the disk of an engine that is in no swarm.
    copy: Option<StateCopy>,
}

/// What an engine stores about its swarm.
#[derive(Debug, Clone)]
struct Member {
    swarm: usize,
    node: String,
    is_manager: bool,
    /// Whether it has found its managers since it was switched on.
    is_ready: bool,
    managers: Vec<(String, String)>,
    /// Whether it was removed from the Raft group, and still has a manager's certificate.
    is_between_roles: bool,
    is_locked: bool,
}

#[derive(Debug, Clone)]
struct Cluster {
    id: String,
    nodes: Vec<Node>,
    leader: Option<String>,
    leaderless: Instant,
    elected: Option<Instant>,
    spec: Value,
    version: u64,
    /// The index of the last entry of its log.
    index: u64,
    key_rotations: usize,
    workload: services::Workload,
}

#[derive(Debug, Clone)]
struct Node {
    id: String,
    host: String,
    hostname: String,
    address: String,
    spec: Value,
    version: u64,
    /// Whether it is in the Raft group.
    is_member: bool,
    /// Whether it is in the Raft group without running a manager.
    never_votes: bool,
    /// When its role was changed.
    changed: Instant,
}

impl Node {
    fn is_meant_to_manage(&self) -> bool {
        self.spec["Role"] == "manager"
    }
}

/// A status and a body.
type Reply = (u16, Value);

fn error_reply(status: u16, message: impl Into<String>) -> Reply {
    (status, json!({ "message": message.into() }))
}

fn no_leader() -> Reply {
    error_reply(
        500,
        "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.",
    )
}

fn no_manager() -> Reply {
    error_reply(
        503,
        "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.",
    )
}

impl FakeSwarms {
    /// Switches a machine on or off. `host` identifies its disk.
    pub fn power(&self, host: &str, name: &str, address: &str, is_on: bool) {
        let mut state = self.lock();
        if state.hosts.get(host).is_some_and(|own| own.is_on == is_on) {
            return;
        }
        // What was due before this change.
        state.settle();
        state.end_tasks(host);
        let (now, state) = (Instant::now(), &mut *state);
        let own = state.hosts.entry(host.to_owned()).or_insert_with(|| Host {
            name: name.to_owned(),
            address: address.to_owned(),
            is_on: false,
            since: now,
            member: None,
            stuck_starts: 0,
            copy: None,
        });
        if own.is_on != is_on {
            (own.is_on, own.since) = (is_on, now);
            own.stuck_starts = own.stuck_starts.saturating_sub(is_on.into());
            if let Some(member) = &mut own.member {
                member.is_ready = false;
                member.is_locked = member.is_manager && state.swarms[member.swarm].locks_managers();
            }
        }
        state.settle();
    }

    /// Lets each new leader list a manager with a worker's hostname for some seconds, as real ones often do.
    pub fn mix_up_names(&self) {
        self.lock().mixes_up = true;
    }

    /// Lets the managers list the node of the machine `name` as down, until its engine has started so many times.
    pub fn keep_down(&self, name: &str, starts: usize) {
        for host in self.lock().hosts.values_mut().filter(|host| host.name == name) {
            host.stuck_starts = starts;
        }
    }

    /// Deletes a machine with its disk.
    pub fn delete(&self, host: &str) {
        let mut state = self.lock();
        state.hosts.remove(host);
        state.settle();
    }

    /// The number of managers of each swarm, and how many of them run.
    pub fn managers(&self) -> Vec<(usize, usize)> {
        let mut state = self.lock();
        state.settle();
        let state = &*state;
        let count = |cluster: &Cluster| {
            let members = cluster.nodes.iter().filter(|node| node.is_member);
            (members.clone().count(), members.filter(|node| state.votes(node)).count())
        };
        state.swarms.iter().map(count).collect()
    }

    /// Whether a machine was switched off between its demotion and its new certificate, which may cost the quorum when
    /// it starts.
    pub fn has_interrupted_demotion(&self) -> bool {
        let state = self.lock();
        let mut members = state.hosts.values().filter_map(|host| host.member.as_ref());
        members.any(|member| member.is_between_roles && !member.is_ready)
    }

    /// The role in the certificate of a machine's node, if it has one.
    pub fn role(&self, host: &str) -> Option<Role> {
        let mut state = self.lock();
        state.settle();
        let own = state.hosts.get(host)?;
        let Some(member) = &own.member else { return own.copy.as_ref().map(|_| Role::Manager) };
        Some(if member.is_manager { Role::Manager } else { Role::Worker })
    }

    /// Answers a request to the engine of a running machine: `GET /info`, or
    /// `POST /nodes/ID/update?version=3`.
    pub fn answer(&self, host: &str, request: &str, body: &Value) -> Reply {
        let mut state = self.lock();
        state.settle();
        let (path, query) = request.split_once('?').unwrap_or((request, ""));
        let is_forced = query.split('&').any(|one| one == "force=true");
        let words: Vec<&str> = path.split([' ', '/']).filter(|word| !word.is_empty()).collect();
        if let Some(reply) = state.answer_locked(host, &words, body) {
            return reply;
        }
        match words[..] {
            ["GET", "info"] => {
                (200, json!({ "DockerRootDir": "/var/lib/docker", "Swarm": state.info(host) }))
            }
            ["POST", "swarm", "init"] => state.init(host, body),
            ["POST", "swarm", "join"] => state.join(host, body),
            ["POST", "swarm", "leave"] => state.leave(host, is_forced),
            _ => {
                let place = match state.managed_by(host) {
                    Ok(place) => place,
                    Err(reply) => return reply,
                };
                state.swarms[place].index += u64::from(words[0] != "GET");
                match words[..] {
                    ["GET", "nodes"] => (200, state.list(place).into()),
                    ["GET", "nodes", id] => state.inspect(place, id),
                    ["POST", "nodes", id, "update"] => state.update(place, id, query, body),
                    ["DELETE", "nodes", id] => state.remove(place, id, is_forced),
                    ["GET", "swarm"] => (200, state.swarms[place].json()),
                    ["POST", "swarm", "update"] => state.swarms[place].update(query, body),
                    ["GET", "swarm", "unlockkey"] => {
                        (200, json!({ "UnlockKey": state.swarms[place].unlock_key() }))
                    }
                    _ => (state.swarms[place].workload.answer(&words, query, body))
                        .unwrap_or_else(|| error_reply(404, "page not found")),
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cluster {
    fn json(&self) -> Value {
        let token = |role| format!("SWMTKN-1-{}-{role}", self.id);
        json!({
            "ID": self.id,
            "Version": { "Index": self.version },
            "Spec": self.spec,
            "JoinTokens": { "Manager": token("manager"), "Worker": token("worker") },
            "DefaultAddrPool": ["10.0.0.0/8"],
            "SubnetSize": 24,
            "DataPathPort": 4789,
        })
    }

    fn update(&mut self, query: &str, body: &Value) -> Reply {
        if !is_current(query, self.version) {
            return error_reply(500, "rpc error: code = Unknown desc = update out of sequence");
        }
        self.key_rotations += usize::from(query.contains("rotateManagerUnlockKey=true"));
        self.spec = body.clone();
        self.version += 1;
        (200, Value::Null)
    }
}

fn is_current(query: &str, version: u64) -> bool {
    query.split('&').any(|one| one == format!("version={version}"))
}

impl State {
    fn issue(&mut self, kind: &str) -> String {
        self.issued += 1;
        format!("{kind}{:0>24}", self.issued)
    }

    /// Whether a node's engine runs, and is still this node.
    fn runs(&self, node: &Node) -> bool {
        let host = self.hosts.get(&node.host).filter(|host| host.is_on);
        let member = host.and_then(|host| host.member.as_ref());
        member.is_some_and(|member| member.node == node.id && !member.is_locked)
    }

    fn votes(&self, node: &Node) -> bool {
        self.runs(node) && !node.never_votes
    }

    /// Lets pass what happens without requests: elections, role changes, and what engines learn of
    /// them.
    fn settle(&mut self) {
        let now = Instant::now();
        for place in 0..self.swarms.len() {
            let running: Vec<bool> =
                self.swarms[place].nodes.iter().map(|node| self.votes(node)).collect();
            let cluster = &mut self.swarms[place];
            let members = cluster.nodes.iter().zip(&running).filter(|(node, _)| node.is_member);
            let alive: Vec<String> = members
                .clone()
                .filter(|(_, runs)| **runs)
                .map(|(node, _)| node.id.clone())
                .collect();
            let has_quorum = alive.len() * 2 > members.count();
            if cluster.leader.as_ref().is_some_and(|leader| !has_quorum || !alive.contains(leader))
            {
                (cluster.leader, cluster.leaderless) = (None, now);
            }
            if !has_quorum {
                cluster.leaderless = now;
            } else if cluster.leader.is_none() && now >= cluster.leaderless + ELECTION_DELAY {
                (cluster.leader, cluster.elected) = (alive.first().cloned(), Some(now));
            }
            if cluster.leader.is_none() {
                continue;
            }
            for (at, runs) in running.iter().enumerate() {
                let node = &cluster.nodes[at];
                if now < node.changed + ROLE_CHANGE_DELAY
                    || node.is_member == node.is_meant_to_manage()
                {
                    continue;
                }
                if node.is_member {
                    if cluster.has_quorum_without(at, &running) {
                        (cluster.nodes[at].is_member, cluster.nodes[at].never_votes) =
                            (false, false);
                        // A leader hands over before it goes.
                        let id = &cluster.nodes[at].id;
                        if cluster.leader.as_ref() == Some(id) {
                            cluster.leader = alive.iter().find(|other| *other != id).cloned();
                        }
                    }
                } else if *runs {
                    cluster.nodes[at].is_member = true;
                }
            }
            self.notify_engines(place, now);
            self.schedule(place, now);
        }
    }

    /// Tells the engines of a swarm that has a leader.
    fn notify_engines(&mut self, place: usize, now: Instant) {
        let cluster = &mut self.swarms[place];
        let members = cluster.nodes.iter().filter(|node| node.is_member);
        let managers: Vec<_> =
            members.map(|node| (node.id.clone(), format!("{}:2377", node.address))).collect();
        for node in &mut cluster.nodes {
            let own = self.hosts.get_mut(&node.host).filter(|host| host.is_on);
            let Some(member) = own.and_then(|host| host.member.as_mut()) else { continue };
            if member.node != node.id || member.is_locked {
                continue;
            }
            if member.is_between_roles && !member.is_ready && !node.is_meant_to_manage() {
                // It starts as a manager, joins the group, and then learns that it is a worker.
                (node.is_member, node.never_votes, node.changed) = (true, true, now);
            }
            member.is_ready = true;
            member.managers.clone_from(&managers);
            if node.is_member || now >= node.changed + DEMOTION_DELAY {
                member.is_manager = node.is_member && !node.never_votes;
            }
            member.is_between_roles = member.is_manager && !node.is_member;
        }
    }

    fn info(&self, host: &str) -> Value {
        let own = &self.hosts[host];
        let Some(member) = &own.member else {
            return json!({ "NodeID": "", "NodeAddr": "", "LocalNodeState": "inactive",
                "ControlAvailable": false, "Error": "", "RemoteManagers": null });
        };
        let cluster = &self.swarms[member.swarm];
        let managers = member.managers.iter();
        let managers: Vec<_> =
            managers.map(|(node, address)| json!({ "NodeID": node, "Addr": address })).collect();
        let mut info = json!({
            "NodeID": member.node,
            "NodeAddr": own.address,
            "LocalNodeState": if member.is_ready { "active" } else { "pending" },
            "ControlAvailable": member.is_manager,
            "Error": "",
            "RemoteManagers": managers,
        });
        if member.is_manager {
            match self.managed_by(host) {
                Ok(_) => info["Cluster"] = json!({ "ID": cluster.id, "Spec": cluster.spec }),
                Err((_, error)) => info["Error"] = error["message"].clone(),
            }
        }
        info
    }

    /// The swarm that an engine can manage.
    fn managed_by(&self, host: &str) -> Result<usize, Reply> {
        let Some(member) = &self.hosts[host].member else {
            return Err(error_reply(
                503,
                "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.",
            ));
        };
        let cluster = &self.swarms[member.swarm];
        let is_listed = cluster.nodes.iter().any(|node| node.id == member.node && node.is_member);
        if !member.is_manager || (!is_listed && cluster.leader.is_some()) {
            return Err(no_manager());
        }
        if cluster.leader.is_none() { Err(no_leader()) } else { Ok(member.swarm) }
    }
}

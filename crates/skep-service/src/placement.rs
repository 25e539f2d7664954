//! Why a task can or cannot run on a node: the filters of the swarm's scheduler with their results.
//!
//! An engine only reports how many nodes each filter rejected (`no suitable node (insufficient
//! resources on 3 nodes)`). This module evaluates the same filters per node from the API's data.
//! Source: SwarmKit, `manager/scheduler/filter.go` and `manager/constraint/constraint.go`. Plugins
//! and cluster volumes are not checked.

use std::{collections::BTreeMap, fmt};

use serde_json::Value;
use skep_model::natural;
pub(crate) use skep_node::judge::constraint::is_eligible;
use skep_node::judge::constraint::{self, Constraint};

use crate::api::{
    Availability, Id, Mode, Node, NodeState, Platform, PublishedPort, Service, Task, TaskState,
};

/// A reason why a node cannot take a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The node is unavailable: `down`, `unknown`, `disconnected`.
    NotReady { state: NodeState },
    /// The node accepts no new tasks: `pause`, `drain`.
    Unavailable { availability: Availability },
    Constraint {
        /// The constraint as written by the user.
        constraint: String,
        /// The node's value, if it has one.
        has: Option<String>,
    },
    /// The image does not exist for the node's platform.
    Platform { has: String, wants: Vec<String> },
    /// A resource has too little left.
    Resource {
        /// `memory`, `CPUs`, or the name of a generic resource.
        what: String,
        /// The task's reservation, with its unit.
        wants: String,
        /// The unreserved amount.
        free: String,
        total: String,
    },
    /// The node has the maximum number of the service's tasks.
    MaxReplicas { limit: u64 },
    /// A port that the task publishes on its node is in use.
    Port {
        /// `8080/tcp`
        port: String,
        /// The ID of the task that uses it.
        holder: Id,
        /// Whether it is a task of the same service.
        is_own: bool,
    },
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::NotReady { state } => write!(f, "it is {state}"),
            Obstacle::Unavailable { availability } => match availability {
                Availability::Drain => f.write_str("it is drained"),
                Availability::Pause => f.write_str("it is paused"),
                other => write!(f, "its availability is {other}"),
            },
            Obstacle::Constraint { constraint, has: Some(has) } => {
                write!(f, "constraint not satisfied: {constraint}, but the node has {has}")
            }
            Obstacle::Constraint { constraint, has: None }
                if Constraint::parse(constraint).is_some_and(|one| !one.is_known()) =>
            {
                write!(f, "no node satisfies the constraint {constraint}: its key is unknown")
            }
            Obstacle::Constraint { constraint, has: None } => {
                write!(f, "constraint not satisfied: {constraint}, but the node has no such value")
            }
            Obstacle::Platform { has, wants } => {
                write!(f, "it is {has}, but the image is for {}", wants.join(", "))
            }
            Obstacle::Resource { what, wants, free, total } => {
                write!(f, "{wants} {what} wanted, {free} of {total} free")
            }
            Obstacle::MaxReplicas { limit } => {
                write!(f, "it has {limit} of the service's tasks already, the maximum per node")
            }
            Obstacle::Port { port, holder, .. } => {
                write!(f, "port {port} is in use by task {}", holder.short())
            }
        }
    }
}

/// A node, and the reasons why it cannot take a service's next task; empty if it can.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Site {
    pub node: Id,
    pub name: String,
    pub obstacles: Vec<Obstacle>,
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.name)?;
        if self.obstacles.is_empty() {
            return f.write_str("no visible reason");
        }
        for (place, obstacle) in self.obstacles.iter().enumerate() {
            let comma = if place == 0 { "" } else { "; " };
            write!(f, "{comma}{obstacle}")?;
        }
        Ok(())
    }
}

/// Each node with its obstacles for the next task of `service`, in natural order of names. `tasks`
/// are those of all services, because their reservations and ports count.
pub fn evaluate_nodes(service: &Service, nodes: &[Node], tasks: &[Task]) -> Vec<Site> {
    let mut sites: Vec<Site> = nodes
        .iter()
        .map(|node| {
            let here = |task: &&Task| task.node_id == node.id && holds_its_place(task);
            let tasks: Vec<&Task> = tasks.iter().filter(here).collect();
            let name = node.hostname.clone();
            Site { node: node.id.clone(), name, obstacles: find_obstacles(service, node, &tasks) }
        })
        .collect();
    sites.sort_by(|a, b| natural(&a.name, &b.name));
    sites
}

/// Returns a drained or paused node that could run a service, if no other node can.
pub fn find_inactive_node<'n>(service: &Service, nodes: &'n [Node]) -> Option<&'n Node> {
    let obstacles = |node| find_obstacles(service, node, &[]);
    let inactive =
        nodes.iter().find(|node| matches!(obstacles(node)[..], [Obstacle::Unavailable { .. }]));
    inactive.filter(|_| nodes.iter().all(|node| !obstacles(node).is_empty()))
}

/// Whether a node satisfies the constraints of a service, in any state.
pub fn meets_constraints(service: &Service, node: &Node) -> bool {
    unmet_constraints(service, node).next().is_none()
}

/// Whether stopping tasks free resources for one more task of `service`: without them, one of their
/// nodes could take it.
pub(crate) fn is_room_coming(service: &Service, nodes: &[Node], tasks: &[Task]) -> bool {
    let is_ending = |task: &Task| task.desired_state > TaskState::Running && holds_its_place(task);
    let (ending, staying): (Vec<Task>, Vec<Task>) = tasks.iter().cloned().partition(is_ending);
    !ending.is_empty()
        && evaluate_nodes(service, nodes, &staying).iter().any(|site| {
            site.obstacles.is_empty() && ending.iter().any(|task| task.node_id == site.node)
        })
}

/// Whether a task still uses its reservations and ports. It does until it has ended, whatever its
/// desired state is.
fn holds_its_place(task: &Task) -> bool {
    !task.status.state.is_over()
}

fn find_obstacles(service: &Service, node: &Node, tasks: &[&Task]) -> Vec<Obstacle> {
    let mut found = Vec::new();
    if node.state != NodeState::Ready {
        found.push(Obstacle::NotReady { state: node.state.clone() });
    }
    if node.availability != Availability::Active {
        found.push(Obstacle::Unavailable { availability: node.availability.clone() });
    }
    found.extend(unmet_constraints(service, node));
    found.extend(check_platform(service, node));
    found.extend(check_resources(service, node, tasks));
    found.extend(max_replicas(service, tasks));
    found.extend(check_ports(service, tasks));
    found
}

fn unmet_constraints<'a>(
    service: &'a Service,
    node: &'a Node,
) -> impl Iterator<Item = Obstacle> + 'a {
    service.spec.task_template.placement.constraints.iter().filter_map(|text| {
        // The engine rejects invalid constraints itself, so they are not an obstacle here.
        let constraint = Constraint::parse(text)?;
        let has = constraint.subject(node);
        (!constraint.is_met(node)).then(|| Obstacle::Constraint { constraint: text.clone(), has })
    })
}

fn check_platform(service: &Service, node: &Node) -> Option<Obstacle> {
    let wants = &service.spec.task_template.placement.platforms;
    let has = &node.platform;
    let fits = |one: &Platform| {
        (one.os.is_empty() || one.os.eq_ignore_ascii_case(&has.os))
            && (one.architecture.is_empty()
                || constraint::normalize_architecture(&one.architecture)
                    == constraint::normalize_architecture(&has.architecture))
    };
    (!wants.is_empty() && !wants.iter().any(fits)).then(|| Obstacle::Platform {
        has: platform_text(has),
        wants: wants.iter().map(platform_text).collect(),
    })
}

fn platform_text(platform: &Platform) -> String {
    format!("{}/{}", platform.os, platform.architecture)
}

/// A task's reservations: processors in billionths, bytes, and generic resources by kind.
#[derive(Debug, Default, PartialEq, Eq)]
struct Reservations {
    nano_cpus: i64,
    memory: i64,
    generic: BTreeMap<String, i64>,
}

impl Reservations {
    fn by(resources: &Value) -> Self {
        let reservations = &resources["Reservations"];
        let number = |name: &str| reservations[name].as_i64().unwrap_or_default();
        let mut generic = BTreeMap::new();
        for one in reservations["GenericResources"].as_array().into_iter().flatten() {
            // Named resources count as one; discrete ones contain their number.
            let discrete = &one["DiscreteResourceSpec"];
            let (kind, count) = match discrete["Kind"].as_str() {
                Some(kind) => (Some(kind), discrete["Value"].as_i64().unwrap_or_default()),
                None => (one["NamedResourceSpec"]["Kind"].as_str(), 1),
            };
            if let Some(kind) = kind {
                *generic.entry(kind.to_owned()).or_default() += count;
            }
        }
        Self { nano_cpus: number("NanoCPUs"), memory: number("MemoryBytes"), generic }
    }
}

fn check_resources(service: &Service, node: &Node, tasks: &[&Task]) -> Vec<Obstacle> {
    let wants = Reservations::by(&service.spec.task_template.resources);
    let taken: Vec<Reservations> =
        tasks.iter().map(|task| Reservations::by(&task.spec.resources)).collect();
    let mut found = Vec::new();
    let mut check = |what: &str, wants: i64, total: i64, taken: i64, text: fn(i64) -> String| {
        let free = (total - taken).max(0);
        if wants > free {
            found.push(Obstacle::Resource {
                what: what.to_owned(),
                wants: text(wants),
                free: text(free),
                total: text(total),
            });
        }
    };
    let sum = |of: fn(&Reservations) -> i64| taken.iter().map(of).sum();
    check("CPUs", wants.nano_cpus, node.nano_cpus, sum(|one| one.nano_cpus), format_cpus);
    check("of memory", wants.memory, node.memory, sum(|one| one.memory), format_bytes);
    for (kind, wants) in &wants.generic {
        let taken = taken.iter().filter_map(|one| one.generic.get(kind)).sum();
        check(kind, *wants, generic_amount(node, kind), taken, |number| number.to_string());
    }
    found
}

/// A node's amount of a generic resource.
fn generic_amount(node: &Node, kind: &str) -> i64 {
    let all = node.generic_resources.as_array();
    let of_kind = |one: &Value| {
        let discrete = &one["DiscreteResourceSpec"];
        if discrete["Kind"].as_str() == Some(kind) {
            return discrete["Value"].as_i64().unwrap_or_default();
        }
        i64::from(one["NamedResourceSpec"]["Kind"].as_str() == Some(kind))
    };
    all.into_iter().flatten().map(of_kind).sum()
}

fn max_replicas(service: &Service, tasks: &[&Task]) -> Option<Obstacle> {
    let limit = service.spec.task_template.placement.max_replicas;
    let counted = matches!(service.spec.mode, Mode::Replicated { .. } | Mode::ReplicatedJob { .. });
    let counts =
        |task: &&&Task| task.service_id == service.id && task.desired_state <= TaskState::Complete;
    let own = tasks.iter().filter(counts).count();
    let own = u64::try_from(own).unwrap_or(u64::MAX);
    (counted && limit > 0 && own >= limit).then_some(Obstacle::MaxReplicas { limit })
}

fn check_ports<'a>(
    service: &'a Service,
    tasks: &'a [&Task],
) -> impl Iterator<Item = Obstacle> + 'a {
    let wants = service.spec.endpoint_spec.iter().flat_map(|spec| &spec.ports);
    let wants = wants.filter(|port| !port.is_mesh() && port.published_port != 0);
    wants.filter_map(|port| {
        let same = |other: &PublishedPort| {
            other.published_port == port.published_port && other.protocol == port.protocol
        };
        let holder = tasks.iter().find(|task| task.status.port_status.ports.iter().any(same))?;
        let text = format!("{}/{}", port.published_port, port.protocol);
        let is_own = holder.service_id == service.id;
        Some(Obstacle::Port { port: text, holder: holder.id.clone(), is_own })
    })
}

/// Converts billionths of processors to a number of processors: `0.5`.
fn format_cpus(nano: i64) -> String {
    let text = format!("{}.{:09}", nano / 1_000_000_000, nano.rem_euclid(1_000_000_000));
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats bytes with a suitable unit: `1.9 GiB`.
pub fn format_bytes(bytes: i64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let (mut tenths, mut unit) = (i128::from(bytes) * 10, 0);
    while tenths >= 10_240 && unit + 1 < UNITS.len() {
        tenths /= 1024;
        unit += 1;
    }
    match tenths % 10 {
        0 => format!("{} {}", tenths / 10, UNITS[unit]),
        rest => format!("{}.{rest} {}", tenths / 10, UNITS[unit]),
    }
}

#[cfg(test)]
mod tests;

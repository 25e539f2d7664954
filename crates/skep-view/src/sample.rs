//! Sample swarms for tests and examples, only with the feature `sample`.
//!
//! # Panics
//! If a sample does not match the types of `skep-api`.

use serde_json::{Value, json};
use skep_api::{Node, Service, Task};

use crate::{
    Picture,
    usage::{Disk, Load, Measurements, RouteUsage, Usage},
};

/// A manager's lists.
#[derive(Debug, Clone, Default)]
pub struct Lists {
    pub nodes: Vec<Node>,
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
}

const FOUR: [&str; 4] = ["manager1", "worker1", "worker2", "worker3"];
const OLD: &str = "nginx:1.22@sha256:a";
const NEW: &str = "nginx:1.26@sha256:b";

impl Lists {
    /// The state that views show.
    pub fn picture(&self) -> Picture {
        Picture::of(&self.nodes, &self.services, &self.tasks)
    }

    /// Adds a task: service and slot, node, image, state and desired state.
    pub fn task(
        &mut self,
        (service, slot): (&str, u64),
        node: &str,
        image: &str,
        (state, desired): (&str, &str),
    ) {
        let number = self.tasks.len();
        self.tasks.push(from_json(json!({
            "ID": format!("t{number}"), "ServiceID": service, "Slot": slot, "NodeID": node,
            "CreatedAt": format!("2026-01-02T03:{:02}:00Z", number % 60),
            "Status": {"State": state, "Timestamp": "2026-01-02T04:00:00Z"},
            "DesiredState": desired, "Spec": {"ContainerSpec": {"Image": image}}})));
    }
}

fn from_json<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("the sample should be valid engine JSON")
}

/// A node; `rank` is `leader`, `manager` or empty.
pub fn node(name: &str, rank: &str, availability: &str, state: &str) -> Node {
    let mut node = json!({"ID": name, "Spec": {"Availability": availability, "Role": "worker"},
        "Description": {"Hostname": name, "Engine": {"EngineVersion": "26.1.5"},
            "Platform": {"OS": "linux", "Architecture": "x86_64"},
            "Resources": {"NanoCPUs": 2_000_000_000, "MemoryBytes": 2_147_483_648_u32}},
        "Status": {"State": state, "Addr": "192.168.77.11"}});
    if !rank.is_empty() {
        node["ManagerStatus"] = json!({"Leader": rank == "leader", "Reachability": "reachable"});
    }
    from_json(node)
}

/// A service; global if `replicas` is `None`.
pub fn service(name: &str, image: &str, replicas: Option<u64>, update: &str) -> Service {
    let mode = match replicas {
        Some(replicas) => json!({"Replicated": {"Replicas": replicas}}),
        None => json!({"Global": {}}),
    };
    from_json(json!({"ID": name, "UpdateStatus": {"State": update},
        "Endpoint": {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080}]},
        "Spec": {"Name": name, "Mode": mode, "TaskTemplate": {"ContainerSpec": {"Image": image}}}}))
}

/// Four nodes with 20 running tasks.
pub fn four() -> Lists {
    let mut lists = Lists {
        nodes: FOUR.map(|name| node(name, rank_of(name), "active", "ready")).into(),
        services: vec![
            service("web", NEW, Some(8), "completed"),
            service("shop_api", "shop/api:7", Some(6), ""),
            service("shop_db", "postgres:17", Some(2), ""),
            service("agent", "agent:1", None, ""),
        ],
        tasks: Vec::new(),
    };
    let well = ("running", "running");
    for (name, count, image) in
        [("web", 8, NEW), ("shop_api", 6, "shop/api:7"), ("shop_db", 2, "postgres:17")]
    {
        (1..=count).for_each(|slot| lists.task((name, slot), FOUR[slot as usize % 4], image, well));
    }
    FOUR.iter().for_each(|name| lists.task(("agent", 0), name, "agent:1", well));
    lists
}

/// A rolling update on four nodes, one down and one drained.
pub fn update() -> Lists {
    let mut lists = Lists {
        nodes: vec![
            node("worker2", "", "active", "ready"),
            node("manager1", "leader", "drain", "ready"),
            node("worker1", "", "active", "ready"),
            node("worker3", "", "active", "down"),
        ],
        services: vec![
            service("web", NEW, Some(6), "updating"),
            service("agent", "agent:1", None, ""),
        ],
        tasks: Vec::new(),
    };
    let well = ("running", "running");
    (1..=4).for_each(|slot| lists.task(("web", slot), FOUR[1 + slot as usize % 2], OLD, well));
    lists.task(("web", 5), "worker1", NEW, ("preparing", "running"));
    lists.task(("web", 5), "worker2", OLD, ("running", "shutdown"));
    lists.task(("web", 6), "worker2", NEW, well);
    lists.task(("web", 6), "worker1", OLD, ("shutdown", "shutdown"));
    lists.task(("web", 7), "", NEW, ("pending", "running"));
    FOUR.iter().for_each(|name| lists.task(("agent", 0), name, "agent:1", well));
    lists
}

/// Fifty nodes with 1000 tasks of one service.
pub fn large() -> Lists {
    let names: Vec<String> = (1..=50).map(|number| format!("node{number}")).collect();
    let nodes = names.iter().map(|name| node(name, "", "active", "ready")).collect();
    let services = vec![service("web", "web:1", Some(1000), "")];
    let mut lists = Lists { nodes, services, tasks: Vec::new() };
    let well = ("running", "running");
    (1..=1000)
        .for_each(|slot| lists.task(("web", slot), &names[slot as usize % 50], "web:1", well));
    lists
}

fn rank_of(name: &str) -> &'static str {
    if name == "manager1" { "leader" } else { "" }
}

/// A busy service that has restarted twice, one with a task on a silent node, and one without tasks.
#[doc(hidden)]
pub fn usage() -> Usage {
    let nodes =
        vec![node("manager1", "leader", "active", "ready"), node("worker1", "", "active", "ready")];
    let services = [("api", 1), ("web", 2), ("idle", 0)]
        .map(|(name, count)| service(name, NEW, Some(count), ""));
    let mut lists = Lists { nodes, services: services.into(), tasks: Vec::new() };
    lists.task(("api", 1), "manager1", OLD, ("failed", "shutdown"));
    lists.task(("api", 1), "manager1", NEW, ("failed", "shutdown"));
    lists.task(("api", 1), "manager1", NEW, ("complete", "shutdown"));
    lists.task(("api", 1), "manager1", NEW, ("running", "running"));
    lists.task(("web", 1), "manager1", NEW, ("running", "running"));
    lists.task(("web", 2), "worker1", NEW, ("running", "running"));
    lists.tasks[3].spec.resources =
        json!({"Limits": {"NanoCPUs": 1_000_000_000, "MemoryBytes": 128 << 20}});
    for task in &mut lists.tasks {
        task.status.container_status = Some(from_json(json!({"ContainerID": task.id})));
    }
    let running = [("t3", 97.0, 100), ("t4", 0.5, 20), ("not a task", 1.0, 10)].map(
        |(id, cpu, mebibytes)| {
            (
                id.into(),
                Load {
                    cpu_percent: Some(cpu),
                    memory_bytes: Some(mebibytes << 20),
                    ..Load::default()
                },
            )
        },
    );
    let manager = lists.nodes[0].id.clone();
    let measured = Measurements {
        containers: [(manager.clone(), running.into())].into(),
        disks: [(manager, Disk { used_bytes: 9 << 30, size_bytes: 40 << 30 })].into(),
    };
    let mut usage = Usage::of(&lists.nodes, &lists.services, &lists.tasks, &measured);
    usage.gaps.push("node worker1 does not respond".into());
    usage.routes.push(RouteUsage {
        name: "shop.example/api".into(),
        service: "api".into(),
        requests_per_second: 12.5,
        errors_per_second: 0.5,
        p95_seconds: Some(1.84),
    });
    usage
}

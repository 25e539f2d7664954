//! A task of a simulated swarm.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tokio::time::Instant;

use super::Node;

#[derive(Debug, Clone)]
pub(super) struct Task {
    pub(super) id: String,
    /// Its service when it got its node.
    pub(super) service: Value,
    pub(super) slot: u64,
    pub(super) node: Option<String>,
    /// Its state as the managers know it. In its restart delay, it is `ready`.
    pub(super) state: &'static str,
    /// When it runs, if it has a node by then.
    pub(super) due: Instant,
    pub(super) has_run: bool,
    /// Whether its container has stopped, which the managers learn later.
    pub(super) has_ended: bool,
}

impl Task {
    pub(super) fn is_desired(&self) -> bool {
        !matches!(self.state, "shutdown" | "failed")
    }

    pub(super) fn is_running(&self) -> bool {
        self.state == "running" && !self.has_ended
    }

    /// Whether its command is `false`.
    pub(super) fn crashes(&self) -> bool {
        self.service["Spec"]["TaskTemplate"]["ContainerSpec"]["Args"][0] == "false"
    }

    pub(super) fn is_on(&self, node: &Node) -> bool {
        self.node.as_ref() == Some(&node.id)
    }

    pub(super) fn is_of(&self, service: &Value) -> bool {
        self.service["ID"] == service["ID"]
    }

    /// Whether an update replaces it. It stays for a placement that its node satisfies.
    pub(super) fn is_outdated(&self, service: &Value) -> bool {
        fn fields(one: &Value) -> BTreeMap<&String, &Value> {
            let all = one["Spec"]["TaskTemplate"].as_object().into_iter().flatten();
            all.filter(|(name, _)| *name != "Placement").collect()
        }
        self.service["Version"] != service["Version"] && fields(&self.service) != fields(service)
    }

    pub(super) fn json(&self) -> Value {
        let desired = match self.state {
            "ready" => "ready",
            _ if self.is_desired() => "running",
            _ => "shutdown",
        };
        let mut json = json!({
            "ID": self.id,
            "ServiceID": self.service["ID"],
            "Spec": self.service["Spec"]["TaskTemplate"],
            "Slot": self.slot,
            "NodeID": self.node.as_deref().unwrap_or_default(),
            "Status": { "State": self.state },
            "DesiredState": desired,
        });
        if self.has_run {
            json["Status"]["ContainerStatus"] = json!({ "ContainerID": self.id });
        }
        json
    }
}

//! A task of a simulated swarm.

use std::{collections::BTreeMap, time::Duration};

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
    /// Its state as the managers know it. In its restart delay, it is `ready`. While its container exits, it is
    /// `stopping`, which engines report as `running`.
    pub(super) state: &'static str,
    /// When it runs, if it has a node by then; or when it has stopped.
    pub(super) due: Instant,
    pub(super) has_run: bool,
    /// Whether its container has stopped, which the managers learn later.
    pub(super) has_ended: bool,
}

impl Task {
    pub(super) fn is_desired(&self) -> bool {
        !matches!(self.state, "stopping" | "shutdown" | "failed")
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.state, "running" | "stopping") && !self.has_ended
    }

    /// Ends the task. A container with a grace period uses all of it.
    pub(super) fn stop(&mut self, now: Instant) {
        let grace =
            self.service["Spec"]["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"].as_u64();
        match grace.filter(|_| self.is_running()) {
            Some(grace) => {
                self.state = "stopping";
                self.due = now + Duration::from_nanos(grace);
            }
            None => self.state = "shutdown",
        }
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
            // Engines filter tasks by the labels of their services.
            "Labels": self.service["Spec"]["Labels"],
            "Slot": self.slot,
            "NodeID": self.node.as_deref().unwrap_or_default(),
            "Status": { "State": if self.state == "stopping" { "running" } else { self.state } },
            "DesiredState": desired,
        });
        if self.has_run {
            json["Status"]["ContainerStatus"] = json!({ "ContainerID": self.id });
        }
        json
    }
}

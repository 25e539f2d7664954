//! All options of a service.

use serde_json::Value;

use crate::{
    api::{EndpointMode, FailureAction, PublishedPort, RestartCondition, UpdateOrder},
    spec::{
        attached::{Attachment, FileReference},
        container::{CredentialSpec, GenericResource, Host, Preference, Ulimit},
        json::{ensure_object, set_if_some},
        mount::Mount,
        port::Ports,
        value::{Cpus, KeyValue, Label, Memory, PositiveSpan, Ratio, Span, Swap},
        words::Words,
    },
};

/// Options for creating or updating a service. `None` or empty means docker's default for a new
/// service and no change for an existing one. For an existing service, lists hold the entries to
/// add.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Options {
    pub labels: Vec<Label>,
    pub container_labels: Vec<Label>,
    /// Replaces the image's entrypoint.
    pub entrypoint: Option<Words>,
    /// `NAME=VALUE`, resolved: see [`super::env::variable`].
    pub env: Vec<String>,
    pub hostname: Option<String>,
    pub workdir: Option<String>,
    /// `name|uid[:group|gid]`
    pub user: Option<String>,
    pub groups: Vec<String>,
    /// OOM score adjustment: -1000 to 1000.
    pub oom_score_adj: Option<i64>,
    /// Windows: credential spec of a managed account.
    pub credential_spec: Option<CredentialSpec>,
    /// Whether an init forwards signals and reaps processes.
    pub init: Option<bool>,
    /// Windows: container isolation.
    pub isolation: Option<String>,
    pub tty: Option<bool>,
    /// Whether standard input stays open. Only Compose files can set it.
    pub open_stdin: Option<bool>,
    pub read_only: Option<bool>,
    /// `SIGTERM`
    pub stop_signal: Option<String>,
    /// Time to stop before the container is killed.
    pub stop_grace_period: Option<Span>,
    pub mounts: Vec<Mount>,
    /// Addresses of DNS servers.
    pub dns: Vec<String>,
    pub dns_options: Vec<String>,
    pub dns_search: Vec<String>,
    pub hosts: Vec<Host>,
    /// `net.core.somaxconn=1024`
    pub sysctls: Vec<KeyValue>,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub ulimits: Vec<Ulimit>,
    pub secrets: Vec<FileReference>,
    pub configs: Vec<FileReference>,
    pub networks: Vec<Attachment>,
    pub resources: Resources,
    pub restart: Restart,
    /// `node.role==worker`
    pub constraints: Vec<String>,
    pub placement_preferences: Vec<Preference>,
    /// Maximum tasks per node; 0 is unlimited.
    pub replicas_max_per_node: Option<u64>,
    /// Number of tasks; for a job, of completions.
    pub replicas: Option<u64>,
    /// Concurrent tasks of a job.
    pub max_concurrent: Option<u64>,
    pub update: Rollout,
    pub rollback: Rollout,
    /// DNS mode of the service's name.
    pub endpoint_mode: Option<EndpointMode>,
    pub publish: Vec<Ports>,
    /// `json-file`
    pub log_driver: Option<String>,
    pub log_options: Vec<KeyValue>,
    /// Health check.
    pub health: Health,
}

impl Options {
    /// All published ports, with ranges expanded.
    pub fn ports(&self) -> impl Iterator<Item = PublishedPort> {
        self.publish.iter().flat_map(Ports::iter)
    }
}

/// Limits or reservations per task.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Resources {
    pub limit_cpu: Option<Cpus>,
    pub limit_memory: Option<Memory>,
    /// Maximum number of processes; 0 is unlimited.
    pub limit_pids: Option<i64>,
    /// Reserved processors.
    pub reserve_cpu: Option<Cpus>,
    /// Reserved memory.
    pub reserve_memory: Option<Memory>,
    pub generic: Vec<GenericResource>,
}

/// Swap of each task, which engines know since API 1.52. `None` is as in [`Options`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Swapping {
    /// Swap per task, which needs a memory limit.
    pub swap: Option<Swap>,
    /// Swappiness: 0 to 100, or -1 for the node's default.
    pub swappiness: Option<i64>,
}

impl Swapping {
    /// The limit of each task's swap, and how readily the kernel swaps.
    pub fn new(swap: Option<Swap>, swappiness: Option<i64>) -> Self {
        Self { swap, swappiness }
    }

    /// Writes it into a service's JSON.
    pub(crate) fn write(self, spec: &mut Value) {
        if self != Self::default() {
            let resources = ensure_object(ensure_object(spec, "TaskTemplate"), "Resources");
            set_if_some(resources, "SwapBytes", self.swap.map(Swap::bytes));
            set_if_some(resources, "MemorySwappiness", self.swappiness);
        }
    }
}

/// Restart policy.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Restart {
    pub condition: Option<RestartCondition>,
    /// Delay before a restart.
    pub delay: Option<Span>,
    pub max_attempts: Option<u64>,
    /// Within what time.
    pub window: Option<Span>,
}

impl Restart {
    pub(crate) fn is_asked(&self) -> bool {
        *self != Self::default()
    }
}

/// Settings of updates or rollbacks.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Rollout {
    /// Number of concurrent tasks; 0 is all.
    pub parallelism: Option<u64>,
    /// Between tasks.
    pub delay: Option<Span>,
    /// Time to monitor a new task.
    pub monitor: Option<Span>,
    pub failure_action: Option<FailureAction>,
    /// Tolerated ratio of failed tasks.
    pub max_failure_ratio: Option<Ratio>,
    /// Whether the new task starts before the old one stops.
    pub order: Option<UpdateOrder>,
}

impl Rollout {
    pub(crate) fn is_asked(&self) -> bool {
        *self != Self::default()
    }
}

/// Health check.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Health {
    /// The test in the API's form: `["CMD-SHELL", "true"]`; empty means the image's own.
    pub test: Option<Vec<String>>,
    /// Between checks.
    pub interval: Option<PositiveSpan>,
    /// Timeout of a check.
    pub timeout: Option<PositiveSpan>,
    /// Consecutive failures until unhealthy.
    pub retries: Option<u64>,
    /// Time after a start in which failures do not count.
    pub start_period: Option<PositiveSpan>,
    /// Interval of checks during this time. Since API 1.44.
    pub start_interval: Option<PositiveSpan>,
    /// Whether the image's health check is disabled.
    pub none: bool,
}

impl Health {
    /// A test that runs a command in the container's shell; `None` if empty.
    pub fn shell(command: String) -> Vec<String> {
        if command.is_empty() { Vec::new() } else { vec!["CMD-SHELL".into(), command] }
    }

    pub(crate) fn is_asked(&self) -> bool {
        Self { none: false, ..self.clone() } != Self::default()
    }
}

/// List entries to remove from a service.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Removals {
    /// Labels of the service, by key.
    pub labels: Vec<String>,
    /// Labels of its containers, by key.
    pub container_labels: Vec<String>,
    /// Environment variables, by name.
    pub env: Vec<String>,
    pub groups: Vec<String>,
    /// Mounts, by target path.
    pub mounts: Vec<String>,
    pub dns: Vec<String>,
    pub dns_options: Vec<String>,
    pub dns_search: Vec<String>,
    /// Host names: `NAME`, or `NAME:ADDRESS`.
    pub hosts: Vec<String>,
    /// Sysctls, by name.
    pub sysctls: Vec<String>,
    /// Limits of processes, by name.
    pub ulimits: Vec<String>,
    pub secrets: Vec<String>,
    pub configs: Vec<String>,
    /// Networks, by name or ID.
    pub networks: Vec<String>,
    /// Generic resources, by kind.
    pub generic_resources: Vec<String>,
    /// Constraints, by their full text.
    pub constraints: Vec<String>,
    pub placement_preferences: Vec<Preference>,
    /// Ports, by target port.
    pub publish: Vec<Ports>,
}

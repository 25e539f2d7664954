//! Services: specification and status.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use crate::{Id, Mount, Platform, PublishedPort, Version, or_default, word::words};

/// A service.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Service {
    #[serde(rename = "ID")]
    pub id: Id,
    pub version: Version,
    pub created_at: Option<Timestamp>,
    pub updated_at: Option<Timestamp>,
    pub spec: ServiceSpec,
    pub endpoint: Endpoint,
    pub update_status: Option<UpdateStatus>,
    /// The number of tasks; only present if requested (`?status=true`, API 1.41).
    pub service_status: Option<ServiceStatus>,
    /// The job's current run, if the service is a job.
    pub job_status: Option<JobStatus>,
}

impl Service {
    /// The published ports. The specification contains all ports from the start. The endpoint adds
    /// the numbers that the swarm chooses, which are 0 until then.
    pub fn ports(&self) -> Vec<PublishedPort> {
        let asked = self.spec.endpoint_spec.as_ref().map_or(&[][..], |spec| &spec.ports);
        let mut chosen: Vec<_> =
            self.endpoint.ports.iter().filter(|port| !asked.contains(port)).collect();
        let mut with_number = |port: &PublishedPort| {
            let answers = |other: &&PublishedPort| {
                port.published_port == 0
                    && PublishedPort { published_port: 0, ..(*other).clone() } == *port
            };
            // Use each only once: a container's port can be published twice.
            match chosen.iter().position(answers) {
                Some(place) => chosen.remove(place).clone(),
                None => port.clone(),
            }
        };
        asked.iter().map(&mut with_number).collect()
    }
}

/// A service's specification, and the one that a rollback restores.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct ServiceVersions {
    pub spec: ServiceSpec,
    pub previous_spec: Option<ServiceSpec>,
}

/// A service's specification.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceSpec {
    pub name: String,
    #[serde(deserialize_with = "or_default")]
    pub labels: BTreeMap<String, String>,
    pub task_template: TaskSpec,
    pub mode: Mode,
    pub update_config: Option<UpdateConfig>,
    pub rollback_config: Option<UpdateConfig>,
    pub endpoint_spec: Option<EndpointSpec>,
}

/// A service's mode.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub enum Mode {
    #[serde(rename_all = "PascalCase")]
    Replicated {
        /// The number of replicas; engines omit 1.
        replicas: Option<u64>,
    },
    /// One task per node.
    Global {},
    /// A number of tasks that run to completion.
    #[serde(rename_all = "PascalCase")]
    ReplicatedJob {
        /// The maximum number of concurrent tasks.
        max_concurrent: Option<u64>,
        /// The number of tasks that must complete.
        total_completions: Option<u64>,
    },
    /// One task per node that runs to completion.
    GlobalJob {},
}

impl Default for Mode {
    fn default() -> Self {
        Mode::Replicated { replicas: None }
    }
}

impl Mode {
    /// The name in lists.
    pub fn as_str(&self) -> &'static str {
        match self {
            Mode::Replicated { .. } => "replicated",
            Mode::Global {} => "global",
            Mode::ReplicatedJob { .. } => "replicated-job",
            Mode::GlobalJob {} => "global-job",
        }
    }

    /// Whether each node gets one task.
    pub fn is_global(&self) -> bool {
        matches!(self, Mode::Global {} | Mode::GlobalJob {})
    }

    /// Whether tasks run to completion.
    pub fn is_job(&self) -> bool {
        matches!(self, Mode::ReplicatedJob { .. } | Mode::GlobalJob {})
    }
}

/// The specification of a service's tasks.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TaskSpec {
    pub container_spec: ContainerSpec,
    /// `{"Limits": …, "Reservations": …}`
    pub resources: Value,
    /// Placement constraints.
    pub placement: Placement,
    #[serde(deserialize_with = "or_default")]
    pub restart_policy: RestartPolicy,
    /// Increases when all tasks must be replaced without any other change.
    pub force_update: u64,
}

/// When a task is restarted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RestartPolicy {
    pub condition: RestartCondition,
}

/// A task's container. Fields that only `inspect --pretty` shows are left as JSON.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerSpec {
    /// `nginx:1.26@sha256:…`
    pub image: String,
    /// All other fields. The paths of the mounts are [clean](crate::clean_path).
    #[serde(flatten, deserialize_with = "crate::mount::with_clean_paths")]
    pub rest: serde_json::Map<String, Value>,
}

impl ContainerSpec {
    /// Returns its mounts.
    pub fn mounts(&self) -> impl Iterator<Item = Mount<'_>> {
        self.rest.get("Mounts").and_then(Value::as_array).into_iter().flatten().map(Mount::read)
    }
}

/// Placement constraints and preferences.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Placement {
    /// `node.role == worker`
    #[serde(deserialize_with = "or_default")]
    pub constraints: Vec<String>,
    /// `[{"Spread": {"SpreadDescriptor": "node.labels.zone"}}]`
    #[serde(deserialize_with = "or_default")]
    pub preferences: Vec<Value>,
    /// Maximum number of tasks per node; 0 means unlimited.
    pub max_replicas: u64,
    #[serde(deserialize_with = "or_default")]
    pub platforms: Vec<Platform>,
}

/// Settings of updates or rollbacks.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UpdateConfig {
    pub failure_action: FailureAction,
    pub order: UpdateOrder,
    /// How long a new task is monitored, in nanoseconds.
    pub monitor: u64,
}

/// Name resolution and ports of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EndpointSpec {
    pub mode: EndpointMode,
    #[serde(deserialize_with = "or_default")]
    pub ports: Vec<PublishedPort>,
}

/// The endpoint that the swarm assigned.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Endpoint {
    /// All ports, including those that the swarm chose.
    #[serde(deserialize_with = "or_default")]
    pub ports: Vec<PublishedPort>,
}

/// The status of an update.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UpdateStatus {
    pub state: UpdateState,
    pub started_at: Option<Timestamp>,
    /// `update in progress`
    pub message: String,
}

words! {
    /// The state of an update; empty if there was none.
    UpdateState, default None {
        None = "",
        Updating = "updating",
        Paused = "paused",
        Completed = "completed",
        /// The update failed, and the rollback is in progress.
        RollbackStarted = "rollback_started",
        /// The rollback failed, too.
        RollbackPaused = "rollback_paused",
        RollbackCompleted = "rollback_completed",
    }
}

words! {
    /// The action when a task fails during an update.
    FailureAction, default Pause {
        Pause = "pause",
        Continue = "continue",
        Rollback = "rollback",
    }
}

words! {
    /// Whether a new task starts before or after the old one stops.
    UpdateOrder, default StopFirst {
        StopFirst = "stop-first",
        StartFirst = "start-first",
    }
}

words! {
    /// The exit condition for restarting a task.
    RestartCondition, default Any {
        None = "none",
        OnFailure = "on-failure",
        Any = "any",
    }
}

words! {
    /// The DNS answer for a service's name.
    EndpointMode, default Vip {
        /// A virtual IP address, which the kernel balances between tasks.
        Vip = "vip",
        /// The addresses of the tasks.
        Dnsrr = "dnsrr",
    }
}

/// Number of tasks of a service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceStatus {
    pub running_tasks: u64,
    pub desired_tasks: u64,
    /// Completed tasks of a job.
    pub completed_tasks: u64,
}

/// A job's current run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct JobStatus {
    /// Increases with each run.
    pub job_iteration: Version,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PublishMode;

    #[test]
    fn missing_and_null_fields_are_empty() {
        let text = r#"{"ID":"abcdefghijklmnop","Spec":{"Name":"web","Labels":null,
            "TaskTemplate":{"ContainerSpec":{"Image":"a","Init":false},"Placement":{"Constraints":null}},
            "Mode":{"Global":{}}},"Endpoint":{"Spec":{},"Ports":null},
            "UpdateStatus":{"State":"rollback_started","StartedAt":"2026-01-02T03:04:05.123456789Z"}}"#;
        let service: Service = serde_json::from_str(text).unwrap();
        assert_eq!(service.id.short(), "abcdefghijkl");
        assert_eq!(service.spec.mode, Mode::Global {});
        assert_eq!(service.spec.task_template.container_spec.rest["Init"], false);
        assert_eq!(service.update_status.unwrap().state, UpdateState::RollbackStarted);
    }

    #[test]
    fn ports_include_the_numbers_that_the_swarm_chose() {
        let port = |target: u16, published: u16, mode: PublishMode| PublishedPort {
            target_port: target,
            published_port: published,
            publish_mode: mode,
            ..PublishedPort::default()
        };
        let mesh = |target, published| port(target, published, PublishMode::Ingress);
        let own = port(80, 0, PublishMode::Host);
        let mut service = Service::default();
        assert_eq!(service.ports(), []);
        let asked = vec![mesh(80, 0), mesh(80, 8080), own.clone(), mesh(80, 0), mesh(443, 443)];
        service.spec.endpoint_spec =
            Some(EndpointSpec { ports: asked.clone(), ..Default::default() });
        assert_eq!(service.ports(), asked, "the swarm has assigned no ports yet");
        service.endpoint.ports =
            vec![mesh(443, 444), mesh(80, 8080), mesh(80, 30000), mesh(80, 30001)];
        assert_eq!(
            service.ports(),
            [mesh(80, 30000), mesh(80, 8080), own, mesh(80, 30001), mesh(443, 443)],
            "444 is of an earlier specification"
        );
    }

    #[test]
    fn all_modes_are_parsed() {
        let mode = |text: &str| serde_json::from_str::<Mode>(text).unwrap();
        assert_eq!(
            mode(r#"{"Replicated":{"Replicas":3}}"#),
            Mode::Replicated { replicas: Some(3) }
        );
        assert_eq!(
            mode(r#"{"ReplicatedJob":{"MaxConcurrent":1,"TotalCompletions":5}}"#),
            Mode::ReplicatedJob { max_concurrent: Some(1), total_completions: Some(5) }
        );
        assert_eq!(mode(r#"{"GlobalJob":{}}"#), Mode::GlobalJob {});
    }
}

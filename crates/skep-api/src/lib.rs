//! Types for the objects of a swarm in the Docker Engine API: nodes, services, tasks, containers and volumes. Source:
//! Docker Engine API 1.41 to 1.45, `Node`, `Service`, `Task`, `ContainerSummary`, `Volume`.
//!
//! ```
//! use skep_api::Availability;
//!
//! let drain: Availability = serde_json::from_str(r#""drain""#)?;
//! assert_eq!(drain, Availability::Drain);
//!
//! let newer: Availability = serde_json::from_str(r#""hibernate""#)?;
//! assert_eq!(serde_json::to_string(&newer)?, r#""hibernate""#);
//! # Ok::<_, serde_json::Error>(())
//! ```
//!
//! Enums keep unknown values and write them back unchanged, so responses of newer engines can be
//! read.
//!
//! The objects ([`Node`], [`Service`], [`Task`] and the others) are read-only: they drop unknown fields, so do
//! not send them back. [`raw_spec`] edits the JSON of a service instead.
//!
//! **Never here:** requests to an engine, and decisions based on its responses.
//!
//! **Start reading** at [`Service`] and [`Node`].

mod container;
mod id;
mod mount;
mod node;
mod port;
pub mod raw_spec;
mod service;
mod task;
mod volume;
mod word;

pub use container::{Container, ContainerPort, MountPoint};
pub use id::{Id, Version};
pub use mount::{Mount, MountKind, clean_path};
pub use node::{
    Availability, ManagerStatus, Node, NodeId, NodeRole, NodeState, Platform, Reachability,
};
pub use port::{PortProtocol, PublishMode, PublishedPort};
pub use service::{
    ContainerSpec, Endpoint, EndpointMode, EndpointSpec, FailureAction, JobStatus, Mode, Placement,
    RestartCondition, RestartPolicy, Service, ServiceSpec, ServiceStatus, ServiceVersions,
    TaskSpec, UpdateConfig, UpdateOrder, UpdateState, UpdateStatus,
};
pub use task::{ContainerStatus, PortStatus, Task, TaskState, TaskStatus};
pub use volume::Volume;

/// docker's label with the name of an object's stack. It is here for the crates that do not read Compose files.
#[doc(hidden)]
pub const NAMESPACE_LABEL: &str = "com.docker.stack.namespace";

use serde::{Deserialize, Deserializer};

/// Deserializes `null`, which engines send for empty lists and maps, as the default.
///
/// # Errors
/// Errors of `T`.
pub fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

//! A live model of a Docker Swarm: its nodes with their tasks, and its services.
//!
//! ```
//! use skep_view::{Picture, metrics};
//!
//! let nodes: Vec<_> = serde_json::from_str(
//!     r#"[{"ID": "n1", "Description": {"Hostname": "worker1"}, "Status": {"State": "ready"}}]"#,
//! )?;
//! let services: Vec<_> = serde_json::from_str(
//!     r#"[{"ID": "s1", "Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 2}}}}]"#,
//! )?;
//! let tasks: Vec<_> = serde_json::from_str(
//!     r#"[{"ServiceID": "s1", "Slot": 1, "NodeID": "n1", "DesiredState": "running",
//!          "Status": {"State": "running"}}]"#,
//! )?;
//! let picture = Picture::of(&nodes, &services, &tasks);
//! assert_eq!(picture.nodes[0].tasks[0].name, "web.1");
//! assert_eq!((picture.services[0].running, picture.services[0].wanted), (1, 2));
//! assert!(metrics::text(&picture, &metrics::ExtraMetrics::default()).contains("skep_service_tasks_wanted"));
//! # Ok::<_, serde_json::Error>(())
//! ```
//!
//! - [`Picture`]: the state of a swarm. The terminal, the dashboard, [`svg`] and [`metrics`] all
//!   show this model.
//! - [`Live`]: keeps a [`Picture`] up to date, and reconnects to another manager if necessary.
//! - [`CrashLoop`]: a service whose tasks fail repeatedly.
//! - [`Slots`]: the task history of a service.
//! - [`logs`]: the logs of services and tasks.
//! - [`probe`]: response times of a service at each node.
//! - [`Change`]: changes to nodes and services.
//!
//! **Never here:** terminals, web servers, connecting to a manager, reading the clock: callers
//! provide the last two.
//!
//! **Start reading** at [`Picture`], then [`Live`].

mod change;
mod crash;
mod details;
mod live;
pub mod logs;
pub mod metrics;
mod news;
mod picture;
pub mod probe;
#[cfg(feature = "sample")]
pub mod sample;
mod slots;
pub mod svg;
#[doc(hidden)]
pub mod usage;

pub use change::{Change, ChangeError};
pub use crash::CrashLoop;
pub use details::ServiceDetails;
pub use live::{Live, Manager, Seen};
pub use news::News;
pub use picture::{Managers, NodeColumn, Phase, Picture, Rank, ServiceRow, TaskBox};
pub use skep_api as api;
pub use slots::{PastTask, Slot, Slots};

//! The life of a cluster's machines: creation, power, restarts, snapshots, upgrades and removal.
//!
//! ```no_run
//! use skep_access::{Cluster, ClusterError};
//! use skep_context::Context;
//! use skep_lifecycle::snapshots;
//!
//! /// Saves all machines at one moment, with their memory.
//! async fn save(cluster: &Cluster, now: u64, context: Context<'_>) -> Result<(), ClusterError> {
//!     snapshots::save(cluster, "seeded", now, context).await.map(drop)
//! }
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | [`machines`] | creates, starts, stops, provisions and removes machines |
//! | [`guard`] | protects the quorum when managers are stopped or removed |
//! | [`restarts`] | restarts engines in an order that services survive |
//! | [`certificates`] | CA certificates on running machines |
//! | `network` | the firewall of existing hosts, and what their overlay networks need |
//! | [`snapshots`] | saved swarms and their clones |
//! | [`upgrade`] | new guest systems and engines, node by node |
//! | [`import`] | machines of docker-machine |
//!
//! Most functions are single steps, whose caller holds the locks and has asked the guard. `skep_cluster::change` does both.
//!
//! **Never here:** the desired state of a cluster, stacks, and the order of a plan.
//!
//! **Start reading** at [`machines`].

pub mod certificates;
pub mod guard;
pub mod import;
pub mod machines;
#[doc(hidden)]
pub mod network;
pub mod restarts;
pub mod snapshots;
pub mod upgrade;

//! The data that nodes store: their volumes and bound directories, and a manager's copy of the swarm's state.
//!
//! ```no_run
//! use skep_access::{ClusterError, connect::nodes::SwarmAccess};
//! use skep_data::volumes::list_volumes;
//! use tokio_util::sync::CancellationToken;
//!
//! /// Returns the volumes that no service or container uses, as `NODE:VOLUME`.
//! async fn list_unused(access: &SwarmAccess) -> Result<Vec<String>, ClusterError> {
//!     let all = list_volumes(access, false, &CancellationToken::new()).await?;
//!     let unused = all.iter().filter(|volume| volume.is_unused());
//!     Ok(unused.map(|volume| format!("{}:{}", volume.node, volume.name)).collect())
//! }
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | [`volumes`] | the [inventory](volumes::Inventory) of all nodes, what new tasks would lack, copies and moves |
//! | [`manager_state`] | a manager's Raft log and keys, as files |
//!
//! **Never here:** treating a node that did not answer as one without data.
//!
//! **Start reading** at [`volumes::Inventory`].

pub mod manager_state;
pub mod volumes;

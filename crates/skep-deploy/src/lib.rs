//! Turns a stack and the observed swarm into the phases of a deployment.
//!
//! ```no_run
//! use skep_access::{ClusterError, Home, connect::nodes::SwarmAccess};
//! use skep_context::Context;
//! use crate::deployment::Deployment;
//! use skep_service::stack::Stacks;
//!
//! /// Returns the number of images that nodes lack. Changes nothing.
//! async fn count_transfers(
//!     deployment: &Deployment,
//!     home: &Home,
//!     access: &SwarmAccess,
//!     context: Context<'_>,
//! ) -> Result<usize, ClusterError> {
//!     let stacks = Stacks::new(access.services().engine());
//!     Ok(deployment.plan(&stacks, access, home.engine(), &[], context).await?.1.transfers.len())
//! }
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | [`deployment`] | what a stack needs on the nodes: builds, images, pinned volumes, directories of this host |
//! | [`images`] | images on all machines, without a registry |
//! | [`watch`] | follows the files of stacks |
//! | [`tasks`] | files and ports of running containers |
//! | [`tree`] | directories of this host without their ignored files |
//!
//! **Never here:** machines, cluster files, and running the phases: the executor of `skep-cluster` does that.
//!
//! **Start reading** at [`deployment`].

pub mod deployment;
pub mod images;
pub mod tasks;
pub mod tree;
pub mod watch;

//! Turns a stack and the observed swarm into the phases of a deployment.
//!
//! ```no_run
//! use skep_access::{ClusterError, Home, connect::nodes::SwarmAccess};
//! use skep_context::Context;
//! use skep_deploy::{deployment::Deployment, rollout::Rollout};
//!
//! /// Returns what a deployment would change: `update service shop_web: …`.
//! async fn preview(
//!     deployment: &Deployment,
//!     home: &Home,
//!     access: &SwarmAccess,
//!     context: Context<'_>,
//! ) -> Result<Vec<String>, ClusterError> {
//!     let stacks = deployment.connect(access);
//!     let rollout = Rollout::observe(deployment, &stacks, access, home.engine(), &[], context).await?;
//!     Ok(rollout.list_changes())
//! }
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | [`rollout`] | the phases: build, send, pin, apply in order, wait, prune |
//! | [`deployment`] | what a stack needs on the nodes: builds, images, pinned volumes, directories of this host |
//! | [`revisions`] | the last deployments of each stack, for rollbacks |
//! | [`images`] | images on all machines, without a registry |
//! | [`proxy`] | HTTPS by host name, with Caddy as a service |
//! | [`watch`] | follows the files of stacks |
//! | [`tasks`] | files and ports of running containers |
//! | [`tree`] | directories of this host without their ignored files |
//!
//! **Never here:** machines, cluster files, and running the phases: the executor of `skep-cluster` does that.
//!
//! **Start reading** at [`rollout::DeployPhase`].

#[doc(hidden)]
pub mod alerts;
#[doc(hidden)]
pub mod backups;
mod compat;
pub mod deployment;
mod digests;
#[doc(hidden)]
pub mod earlier_releases;
mod gzip;
pub mod images;
#[doc(hidden)]
pub mod node_program;
#[doc(hidden)]
pub mod overlay;
#[doc(hidden)]
pub mod ownership;
pub mod proxy;
pub mod revisions;
pub mod rollout;
#[doc(hidden)]
pub mod scheduler;
pub mod tasks;
pub mod tree;
pub mod watch;

#[doc(hidden)]
#[deprecated = "use `node_program`"]
pub mod health_program {
    pub use crate::node_program::{ProgramInstall as HealthCheckInstall, equip_machines};
}

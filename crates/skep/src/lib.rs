//! Docker Swarm clusters from Rust: create, use and remove them, manage services, log in to hosts.
//!
//! ```no_run
//! use skep::prelude::*;
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // One manager and two workers, removed at the end, also after an error or a panic.
//!     let spec = ClusterSpec::with_nodes(1, 2);
//!     Skep::open()?.with_cluster(spec, async |cluster| {
//!         cluster.deploy("shop", "compose.yaml").await?;
//!         let web = cluster.services().await?.cause("shop_web").await?;
//!         assert!(web.is_none(), "it does not run: {web:?}");
//!         Ok(())
//!     }).await
//! }
//! ```
//!
//! Choose features. None is enabled by default, so programs compile only what they use.
//!
//! | feature | for | start at |
//! |---|---|---|
//! | `cluster` | clusters of containers, virtual machines and existing hosts; includes the others | [`Skep`] |
//! | `machines` | the same without the driver for containers, which needs bollard | [`Skep`] |
//! | `services` | services of any swarm | [`connect()`], [`Services`](service::Services) |
//! | `stacks` | the same with stacks of Compose files | [`Stacks`](service::stack::Stacks) |
//! | `swarm` | nodes of any swarm | [`connect()`], [`Swarm`](swarm::Swarm) |
//! | `ssh` | hosts over SSH: commands, files, CA certificates | [`log_in()`] |
//! | `tcp` | engines at `tcp://` addresses, and of docker contexts | [`connect()`] |
//! | `cli` | the command: `cargo install skep --features cli` | `skep --help` |
//!
//! `examples/tasks.rs` has ten common tasks, in ten lines each. The modules are the crates of skep, which can be used on
//! their own.
//!
//! To cancel an operation, drop its future. What it has begun is completed by the next call, or removed with the cluster.
//!
//! Clusters are in the store of the command `skep`, so `skep ls` lists them. [`environment`] finds it; the other
//! crates get everything as arguments.
//!
//! **Never here:** the work itself. A function here prepares a call of another crate.
//!
//! **Start reading** at [`Skep`].

#[cfg(feature = "ssh")]
mod certificates;
#[cfg(feature = "machines")]
mod cluster_file;
#[cfg(feature = "machines")]
mod cluster_handle;
#[cfg(feature = "ssh")]
mod log_in;
#[cfg(feature = "machines")]
mod open;
#[cfg(feature = "machines")]
mod temporary;

pub use skep_environment::{ConnectError, connect};
#[cfg(feature = "ssh")]
pub use {
    certificates::{InstallError, install_certificates},
    log_in::{LogIn, log_in},
};
#[cfg(feature = "machines")]
pub use {cluster_handle::ClusterHandle, open::Skep, temporary::TemporaryCluster};

#[cfg(feature = "machines")]
pub use skep_cluster as cluster;
pub use skep_engine as engine;
pub use skep_environment as environment;
#[cfg(feature = "ssh")]
pub use skep_guest as guest;
#[cfg(feature = "machines")]
pub use skep_machine as machine;
pub use skep_model as model;
#[cfg(feature = "ssh")]
pub use skep_pki as pki;
#[cfg(feature = "services")]
pub use skep_service as service;
#[cfg(feature = "swarm")]
pub use skep_swarm as swarm;

/// The types of most programs.
pub mod prelude {
    pub use skep_engine::Engine;

    pub use crate::connect;
    #[cfg(feature = "machines")]
    pub use crate::{ClusterHandle, Skep, TemporaryCluster};
    #[cfg(feature = "services")]
    pub use skep_service::Services;
    #[cfg(feature = "swarm")]
    pub use skep_swarm::Swarm;
    #[cfg(feature = "ssh")]
    pub use {crate::log_in, skep_guest::Guest};
    #[cfg(feature = "machines")]
    pub use {
        skep_cluster::{ClusterSpec, machines::power::Power},
        skep_machine::DriverKind,
    };
}

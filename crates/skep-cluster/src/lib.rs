//! Changes clusters to their desired state: machines, their guests, engines and the swarm.
//!
//! ```no_run
//! use skep_cluster::{ClusterSpec, Home, execute::up, machines::down};
//! use skep_context::Context;
//!
//! /// Makes a swarm of four machines, uses it, and removes it with everything that was made for it.
//! async fn with_a_swarm(
//!     home: &Home,
//!     context: Context<'_>,
//! ) -> Result<(), Box<dyn std::error::Error>> {
//!     let name = "demo".parse()?;
//!     up(home, &name, ClusterSpec::with_nodes(1, 3), context).await?;
//!     // The swarm is ready: four engines, one manager.
//!     down(home, &name, context).await?;
//!     Ok(())
//! }
//! ```
//!
//! A change has four stages:
//!
//! | stage | module |
//! |---|---|
//! | desired state: from flags, or a [`file`](mod@file) | [`spec`] |
//! | observed state: from the store, the driver, the engines and the swarm | [`state`] |
//! | plan: the steps from one to the other, and their [operations](plan::Operation) | [`plan`] |
//! | execution: locks, guard, order, cancellation | [`execute`] |
//!
//! A single [`change`], such as a restart, needs no spec. Every change begins in [`change::Change::submit`], which has the
//! guards.
//!
//! The code of the operations is in the crates below. This one re-exports their modules, and adds functions that execute
//! a change at once:
//!
//! | crate | modules |
//! |---|---|
//! | [`skep_access`] | [`store`], [`team`], [`connect`], [`drivers`], [`error`], most of [`state`] |
//! | [`skep_data`] | [`volumes`] |
//! | [`skep_deploy`] | [`rollout`], [`deployment`], [`proxy`], [`images`], [`tasks`], [`watch`] |
//! | [`skep_spec`] | [`spec`], [`file`](mod@file) |
//! | [`skep_lifecycle`] | [`machines`], [`guard`], [`restarts`], [`certificates`], [`snapshots`], [`upgrade`], [`import`] |
//! | [`skep_recovery`] | [`backup`], [`recovery`] |
//!
//! [`hosts`] finds the cluster that a file describes, and adds it to a further store. [`support`] writes an archive for a bug report, without secrets.
//!
//! `tests/simulation` plays random histories of clusters in memory, with faults.
//!
//! **Never here:** terminals, exit codes, and text for users other than errors and events.
//!
//! **Start reading** at [`change::Change::submit`], and then [`plan::Operation`] and `executor.rs`.

mod apply;
pub mod certificates;
pub mod change;
mod compat;
mod consent;
#[doc(hidden)]
pub mod doctor;
pub mod execute;
mod executor;
mod from_snapshot;
#[doc(hidden)]
pub mod guest_system_removal;
pub mod hosts;
pub mod images;
pub mod import;
pub mod machines;
mod observe;
mod operation;
mod planner;
pub mod recovery;
#[doc(hidden)]
pub mod resumed;
pub mod state;
pub mod support;
pub mod watch;

pub use from_snapshot::create_from_snapshot;
pub use skep_access::{
    Cluster, ClusterError, ClusterRecord, EngineOptions, Home, MachineFailure, MachineRecord,
    Settings, connect,
    drivers::{self, Choice, choose},
    error, store, team,
};
pub use skep_data::volumes;
#[doc(hidden)]
pub use skep_deploy::{alerts, backups, overlay};
pub use skep_deploy::{deployment, proxy, revisions, rollout, tasks};
#[doc(hidden)]
pub use skep_lifecycle::network;
pub use skep_lifecycle::{guard, restarts, snapshots, upgrade};
pub use skep_machine::HostEngine;
pub use skep_recovery::backup;
pub use skep_spec::ClusterSpec;

/// The desired state of a cluster.
pub mod spec {
    pub use skep_access::{
        engine_options, engine_versions::EngineVersions, error::conflict::Conflict,
    };
    pub use skep_spec::{Certificates, ClusterSpec, Nodes, resolve_mounts};

    pub use crate::file;
}

/// The cluster file, `skep.toml`.
pub mod file {
    #[doc(hidden)]
    pub use crate::compat::file::*;
    pub use skep_spec::{
        ClusterFile, Description, UserEnvironment, describe_directory, describe_hosts, file::*,
        find_environment, find_nearest, find_other_origin, inspect_directory, is_protected,
        name_environment, record_origin, record_protection,
    };
    #[doc(hidden)]
    pub use skep_spec::{
        HostCache, add_project_keys, is_from_own_file, list_environments, resolve_path, secrets,
    };
}

/// Plans: the steps that lead to the desired state, with their costs.
pub mod plan {
    #[doc(hidden)]
    #[deprecated]
    pub use crate::compat::plan::*;
    pub use crate::{
        change::action::{ClusterAction, MachineAction},
        executor::ActionPlan,
        operation::{Assembly, Cost, Operation, ServiceChange, Step},
        planner::{Plan, Preview, UnhealthyService, plan, preview},
    };
}

#[doc(hidden)]
#[deprecated]
#[expect(deprecated, reason = "programs for earlier versions use them")]
pub use compat::{desired::Desired, modules::*};

#[cfg(test)]
mod tests;

//! Backups of a swarm, and the recovery of one that has lost its quorum, its certificates or its state.
//!
//! ```no_run
//! use std::path::Path;
//!
//! use skep_access::ClusterError;
//! use skep_recovery::backup::{Backup, BackupKey};
//! use tokio_util::sync::CancellationToken;
//!
//! /// Checks a backup, and describes its contents.
//! async fn describe(file: &Path) -> Result<String, ClusterError> {
//!     let backup = Backup::open(file, BackupKey::None, &CancellationToken::new()).await?;
//!     Ok(backup.manifest().to_string())
//! }
//! ```
//!
//! | module | purpose |
//! |---|---|
//! | [`backup`] | a swarm's state and volumes in one file |
//! | [`diagnosis`] | which state a broken swarm continues with, and what that loses |
//! | [`swarm`], [`rejoin`] | the steps of a recovery |
//! | `replacement` | new machines for nodes, with the newest data |
//! | [`addresses`] | the addresses with which nodes have joined |
//!
//! **Never here:** the order of the steps and their locks. `skep_cluster::change` has them.
//!
//! **Start reading** at [`diagnosis`].

pub mod addresses;
pub mod backup;
pub mod diagnosis;
#[doc(hidden)]
pub mod hosts;
mod pins;
#[doc(hidden)]
pub mod redirect;
pub mod rejoin;
#[doc(hidden)]
pub mod replacement;
mod replacement_mark;
pub mod swarm;

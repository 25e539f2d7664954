//! Off-site backups: one scheduled job that runs restic on each node.
//!
//! ```text
//! job: check the owner ──► the swarm's state ──► each node ──► index ──► retention ──► report
//!                                                   │
//!                          node: dumps ──► volumes, in groups ──► images ──► bound files
//!                                             │
//!                                live copy ──► pause ──► copy the difference ──► resume
//! ```
//!
//! The modules that only decide, or that define a stored format, are also used by skep itself:
//!
//! | module | purpose |
//! |---|---|
//! | [`records`], [`catalog`] | the index of a backup, and the backups among restic's snapshots |
//! | [`dumps`] | the dump commands of a service, and the volumes that its dump fills |
//! | [`groups`] | the volumes that are saved at one moment, also by backups to a file |
//! | [`owner`] | the swarm that may write to a repository |
//! | [`retention`] | the snapshots that may be removed |
//!
//! `docs/internals/design/0022-a-backup-is-a-scheduled-job.md` has the reasons. `skep-deploy` deploys the job, and
//! `skep-recovery` restores the backups.

pub mod catalog;
#[cfg(feature = "program")]
mod completeness;
pub mod dumps;
pub mod groups;
#[cfg(feature = "program")]
pub mod host;
#[cfg(feature = "program")]
mod image_check;
#[cfg(feature = "program")]
pub mod job;
#[cfg(feature = "program")]
mod locks;
#[cfg(feature = "program")]
mod moment;
#[cfg(feature = "program")]
pub mod node;
pub mod owner;
#[cfg(feature = "program")]
pub mod pause;
pub mod records;
#[cfg(feature = "program")]
mod remote;
#[cfg(feature = "program")]
mod report;
#[cfg(feature = "program")]
mod restic;
pub mod retention;
#[cfg(feature = "program")]
pub mod state;

/// The stack that takes the backups.
pub const BACKUP_STACK: &str = "skep-backup";

/// The scheduled job of [`BACKUP_STACK`].
pub const BACKUP_JOB: &str = "skep-backup_job";

/// The label of the config with the records of the last run.
pub const REPORT_LABEL: &str = "skep.backup.report";

/// The config that lets the next run write to the repository of another swarm. That run removes it.
pub const TAKE_OVER: &str = "skep-backup-take-over";

/// The config that marks a swarm as a copy. A copy has its original's ID.
pub const COPY_MARK: &str = "skep-copy";

/// The volume with restic's cache, which no backup saves.
pub const CACHE_VOLUME: &str = "skep-backup-cache";

/// The container label with a shell command that writes the service's data to its standard output.
pub const DUMP_LABEL: &str = "skep.backup.dump";

/// The container label with a shell command that reads a dump from its standard input.
pub const RESTORE_LABEL: &str = "skep.backup.restore";

/// The service label with the paths in its containers whose volumes backups leave to the dump. Even with no path, it says
/// that the service may pause for its other volumes.
pub const REPLACES_LABEL: &str = "skep.backup.replaces";

/// The job's secret, with the line that [`RESTIC_SCRIPT`] reads first.
pub const LOGIN_PATH: &str = "/run/secrets/login";

/// Logs in to the target, and runs its arguments. Restores use it too, so that they work without this program.
pub const RESTIC_SCRIPT: &str = include_str!("backup/restic.sh");

/// The end of a line in the job's log that begins a step which a display must not skip.
pub const STEP_BEGINS: &str = " ...";

/// The start of a message in the job's log that ends such a step.
pub const STEP_ENDS: &str = "... ";

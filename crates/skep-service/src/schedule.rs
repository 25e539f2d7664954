//! Scheduled jobs: services that run at the times of a cron expression.
//!
//! A job is a replicated service that is never restarted, with its schedule in labels. It has no replica until its first
//! run, and one afterwards. `docs/internals/design/0021-a-run-is-an-empty-rollback.md` has the reasons.

mod copies;
mod listing;
mod runs;
mod times;

pub use skep_node::{judge::job::JobOutcome, schedule::HOLD_LABEL};

pub use self::{listing::ScheduledJob, runs::Run, times::Schedule};
pub use crate::job_labels::{forget_runs, has_schedule, is_any_job, is_scheduled};

/// The stack that starts the runs of all jobs.
pub const SCHEDULER_STACK: &str = skep_node::SCHEDULER_STACK;

/// The only service of [`SCHEDULER_STACK`].
pub const SCHEDULER_SERVICE: &str = "skep-scheduler_cron";

/// The value of [`HOLD_LABEL`] while a restore has not loaded all data. The names of single volumes follow it, each
/// after a space.
pub const RESTORING: &str = skep_node::schedule::RESTORING;

//! Scheduled jobs: when they are due, and how their runs start.
//!
//! `docs/internals/design/0021-a-run-is-an-empty-rollback.md` has the reasons for the requests of a start.

mod expression;
mod rule;
#[cfg(feature = "program")]
pub mod scheduler;
mod start;

pub use self::{
    expression::Expression,
    rule::{Rule, SEARCHED_DAYS},
    start::{Progress, advance_start, is_in_progress, update_job},
};

/// The service label with the text of a job's [`Rule`].
pub const RULE_LABEL: &str = "skep.schedule.rule";

/// The service label with the Unix time up to which no run is due any more. A scheduler appends its host name.
pub const CLAIM_LABEL: &str = "skep.schedule.claim";

/// The scheduler starts nothing while any node has this label, with any value.
pub const HOLD_LABEL: &str = "skep.schedules";

/// The start of the value of [`HOLD_LABEL`] while a restore has not loaded all data.
pub const RESTORING: &str = "restoring";

/// The value of [`HOLD_LABEL`] in the restored copy of a swarm, where it stays.
pub const COPY: &str = "copy";

/// Returns whether a service is a scheduled job.
pub fn is_scheduled(spec: &skep_api::ServiceSpec) -> bool {
    spec.labels.contains_key(RULE_LABEL)
}

/// Returns the time in the value of [`CLAIM_LABEL`].
pub fn parse_claim(claim: &str) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_second(claim.split(' ').next()?.parse().ok()?).ok()
}

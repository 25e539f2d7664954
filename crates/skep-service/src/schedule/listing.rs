//! Lists the scheduled jobs of a swarm.

use jiff::Timestamp;
use skep_node::schedule::{HOLD_LABEL, Rule};
use tokio_util::sync::CancellationToken;

use super::JobOutcome;
use crate::{
    ServiceError, Services,
    api::{Id, Service},
    job_labels::{CRON_LABEL, RULE_LABEL, ZONE_LABEL, is_scheduled},
};

/// A job with its last and next run.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ScheduledJob {
    pub id: Id,
    pub name: String,
    /// The cron expression as it was written.
    pub cron: String,
    /// The IANA name of its time zone.
    pub timezone: String,
    /// The newest run, whereas [`JobOutcome::of_job`] reports a failure until a later run has succeeded.
    pub last: JobOutcome,
    /// `None` if its labels are invalid.
    pub next: Option<Timestamp>,
    /// Whether a node has [`HOLD_LABEL`], so that no run starts.
    pub is_held: bool,
}

impl Services {
    /// Returns the scheduled jobs as they are at the time `now`, in the order of their names.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn list_jobs(
        &self,
        now: Timestamp,
        cancel: &CancellationToken,
    ) -> Result<Vec<ScheduledJob>, ServiceError> {
        let (mut services, nodes, tasks) =
            tokio::try_join!(self.list(cancel), self.nodes(cancel), self.tasks(&[], cancel))?;
        services.retain(|one| is_scheduled(&one.spec));
        services.sort_by_key(|one| one.spec.name.clone());
        let describe = |job: &Service| {
            let read_label = |key| job.spec.labels.get(key).cloned().unwrap_or_default();
            let newest = tasks
                .iter()
                .filter(|task| task.service_id == job.id)
                .max_by_key(|task| task.created_at);
            ScheduledJob {
                id: job.id.clone(),
                name: job.spec.name.clone(),
                cron: read_label(CRON_LABEL),
                timezone: read_label(ZONE_LABEL),
                last: JobOutcome::of_job(
                    job,
                    newest.map_or(&[], std::slice::from_ref),
                    &nodes,
                    now,
                ),
                next: Rule::parse(&read_label(RULE_LABEL))
                    .ok()
                    .and_then(|rule| rule.find_next_due(now)),
                is_held: nodes.iter().any(|node| node.labels.contains_key(HOLD_LABEL)),
            }
        };
        Ok(services.iter().map(describe).collect())
    }
}

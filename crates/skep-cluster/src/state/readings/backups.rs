//! The age of the backups, and the errors of the last off-site one.

use std::time::{Duration, UNIX_EPOCH};

use skep_access::{Cluster, ClusterError, store::marks};
use skep_deploy::backups::{BACKUP_JOB, Report};
use skep_engine::Engine;
use skep_model::{Reading, ReadingKind as Kind};
use skep_service::api::Service;
use tokio_util::sync::CancellationToken;

use super::{format_span, judge_backup, seconds_between};

/// Returns the reading of the last off-site backup, or without those, of the last backup file.
///
/// # Errors
/// As [`Report::read`].
pub async fn read_last_backup(
    cluster: &Cluster,
    manager: &Engine,
    services: &[Service],
    cancel: &CancellationToken,
) -> Result<Option<Reading>, ClusterError> {
    let report = match services.iter().any(|service| service.spec.name == BACKUP_JOB) {
        true => Some(Report::read(manager, cancel).await?),
        false => None,
    };
    Ok(judge_backups(cluster, report.as_ref(), None).pop())
}

/// `report` is `None` for a swarm without off-site backups.
pub(super) fn judge_backups(
    cluster: &Cluster,
    report: Option<&Report>,
    limit: Option<Duration>,
) -> Vec<Reading> {
    let record = cluster.record();
    let now = seconds_between(UNIX_EPOCH, cluster.home().now());
    let measure_age = |time: i64| (now - time).max(0);
    let Some(report) = report else {
        let last = marks::last_backup(cluster.home(), &record.name).get().ok().flatten();
        let last = last.filter(|last| Some(&last.swarm) == record.swarm.as_ref());
        return vec![judge_backup(last.map(|last| now - i64::from(last.created)), limit)];
    };
    let mut all = Vec::from_iter(report.volumes.iter().map(|volume| {
        let age = measure_age(volume.time);
        let text = format!("{}: {} old", volume.name, format_span(age));
        let is_late = judge_backup(Some(age), limit).is_problem;
        Reading::new(Kind::VolumeBackup, &volume.node, Some(age), text, is_late)
    }));
    // The metrics have one value for each node, which is that of its last reading.
    all.sort_by_key(|reading| reading.value);
    let mut whole = judge_backup(report.succeeded.map(measure_age), limit);
    whole.kind = Kind::OffSiteBackup;
    if !report.errors.is_empty() {
        whole.text = format!("the last run has failed: {}", report.errors.join("; "));
        whole.is_problem = true;
    }
    if !report.list_lost_images().is_empty() {
        whole.text += &format!("; it lacks the image {}", report.list_lost_images().join(", "));
    }
    all.push(whole);
    all
}

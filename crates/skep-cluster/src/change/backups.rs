//! Off-site backups. A whole swarm is restored as from a file.

use std::sync::Arc;

use skep_access::Cluster;
use skep_context::Context;
use skep_deploy::backups::{Report, find_job};
use skep_recovery::backup::VolumeRestoration;
use skep_service::Services;

use super::planned::Change;
use crate::{executor::Executor, operation::Operation};

/// Runs the cluster's backup job now. If it `takes_over`, it may continue the backups of another swarm.
pub fn run_backup<'a>(
    cluster: &'a Cluster,
    takes_over: bool,
    context: Context<'a>,
) -> Change<'a, Report> {
    Change::new(Executor::of_cluster(cluster, context), move || async move {
        find_job(&Services::new(&cluster.manager(context.cancel).await?.0), context.cancel).await?;
        Ok(vec![Operation::RunBackup { takes_over }.into()])
    })
}

/// Replaces single volumes by those of a backup.
pub fn restore_volume<'a>(
    cluster: &'a Cluster,
    restoration: VolumeRestoration,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::of_phase(
        Executor::of_cluster(cluster, context),
        Operation::RestoreVolume(Arc::new(restoration)),
    )
}

//! Off-site backups. A whole swarm is restored as from a file.

use std::sync::Arc;

use skep_access::{Cluster, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_deploy::{
    backups::{Report, find_job},
    deployment::Deployment,
};
use skep_recovery::backup::{Backup, DataRestoration, Permissions, VolumeRestoration};
use skep_service::Services;

use super::{planned::Change, stacks::plan_deployment};
use crate::{executor::Executor, operation::Operation, planner::phases::plan_builds};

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

/// Restores the volumes that the `stacks` of a cluster file mount, and loads their dumps. The caller then applies the file.
pub fn restore_data<'a>(
    cluster: &'a Cluster,
    backup: &'a Arc<Backup>,
    stacks: &'a [Deployment],
    permissions: Permissions,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::of_cluster(cluster, context), move || async move {
        let restoration = Arc::new(
            Box::pin(DataRestoration::plan(cluster, backup, stacks, permissions, context)).await?,
        );
        let access = SwarmAccess::of_cluster(cluster, context.cancel).await?;
        let mut missing = restoration.list_loaders();
        for service in access.services().list(context.cancel).await? {
            missing.remove(&service.spec.name);
        }
        let mut drafts = Vec::new();
        for stack in stacks {
            let draft = stack.to_draft_of(&missing);
            if draft.project.services.is_empty() {
                continue;
            }
            // The deployment of the draft would only refuse after the data is replaced.
            if cluster.record().driver.is_public() {
                Box::pin(stack.refuse_leaks(context.cancel)).await?;
            }
            drafts.push(draft);
        }
        let restore = |loads_dumps| {
            Operation::RestoreData { restoration: restoration.clone(), loads_dumps }.into()
        };
        // A build can fail, so it comes before any data is replaced.
        let mut phases = vec![
            plan_builds(&drafts, cluster.home().engine(), Some(&access), context).await,
            restore(false),
        ];
        phases.extend(drafts.into_iter().flat_map(plan_deployment));
        phases.push(restore(true));
        Ok(phases)
    })
}

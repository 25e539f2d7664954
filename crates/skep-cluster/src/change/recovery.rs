//! Backups, and the recovery of a swarm.

use std::{future::ready, sync::Arc};

use skep_access::{Cluster, ClusterError, Home, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_deploy::deployment::{Deployment, Supplies};
use skep_guest::Command;
use skep_recovery::{
    backup::{Backup, BackupRequest, Manifest, choose_manager, list_objects},
    diagnosis::{RecoveryOptions, plan_recovery, plan_restoration},
    swarm::{Recovery, Source},
};
use skep_spec::{ClusterSpec, Nodes};

use super::{
    planned::Change,
    temporary::{name_cluster, run_trial},
    up::apply_spec,
};
use crate::{
    executor::Executor,
    operation::{Locks, Operation, list_recovery_phases},
};

/// Lets a machine and its containers answer, but not connect. The engine does not use this table on its own.
const ISOLATE: &str = "
iptables -t mangle -I OUTPUT ! -o lo -m conntrack --ctstate NEW -j DROP
iptables -t mangle -I FORWARD -j DROP
";

/// Writes a backup. With volumes, the containers that write to them pause briefly.
pub fn back_up_swarm<'a>(
    cluster: &'a Cluster,
    request: &'a BackupRequest,
    context: Context<'a>,
) -> Change<'a, Manifest> {
    Change::new(Executor::of_cluster(cluster, context), move || async move {
        let manager = choose_manager(
            cluster,
            &SwarmAccess::of_cluster(cluster, context.cancel).await?,
            request,
        )?;
        Ok(vec![Operation::BackUpSwarm { manager, request: Box::new(request.clone()) }.into()])
    })
}

/// Brings back a swarm whose quorum is lost, whose certificates have expired, whose managers have other addresses, or
/// whose state is damaged. It has no steps if the swarm works. After a restoration that has not started its swarm, it
/// returns to the state and the volumes before it.
pub fn recover_swarm<'a>(
    cluster: &'a Cluster,
    options: &'a RecoveryOptions,
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::of_cluster(cluster, context), move || async move {
        Ok(plan_recovery(cluster, options, context.cancel)
            .await?
            .map(list_recovery_phases)
            .unwrap_or_default())
    })
    .claiming(Locks::Cluster { waits: false })
}

/// Replaces a cluster's swarm and volumes by those of a backup. Unless forced, it is refused if that swarm works and is not
/// empty, or if managers do not respond. It sends missing images, loads the dumps, and waits for the services.
pub fn restore_swarm<'a>(
    cluster: &'a Cluster,
    backup: &'a Arc<Backup>,
    force: bool,
    context: Context<'a>,
) -> Change<'a, ()> {
    restore_with_project(cluster, backup, force, &[], context)
}

/// As [`restore_swarm`]. Images and bound files that no machine has come from the stacks of the `project`.
pub fn restore_with_project<'a>(
    cluster: &'a Cluster,
    backup: &'a Arc<Backup>,
    force: bool,
    project: &'a [Deployment],
    context: Context<'a>,
) -> Change<'a, ()> {
    Change::new(Executor::of_cluster(cluster, context), move || async move {
        let mut recovery = plan_restoration(cluster, backup, force, context.cancel).await?;
        let supplies = plan_supplies(cluster, backup, &mut recovery, project, context).await?;
        let resumption =
            Operation::ResumeServices { backup: backup.clone(), recovery: recovery.clone().into() };
        let mut phases = list_recovery_phases(recovery);
        // A build can fail, so it directly follows the findings, before anything is replaced.
        phases.insert(1, Operation::SupplyMachines(supplies.into()).into());
        phases.push(resumption.into());
        Ok(phases)
    })
    .claiming(Locks::Cluster { waits: false })
}

/// Returns whether a restoration lacks images or bound files without a project.
///
/// # Errors
/// Those of the plan of [`restore_swarm`].
pub async fn needs_project(
    cluster: &Cluster,
    backup: &Arc<Backup>,
    force: bool,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    let mut recovery = Box::pin(plan_restoration(cluster, backup, force, context.cancel)).await?;
    Ok(!plan_supplies(cluster, backup, &mut recovery, &[], context).await?.is_complete())
}

async fn plan_supplies(
    cluster: &Cluster,
    backup: &Backup,
    recovery: &mut Recovery,
    project: &[Deployment],
    context: Context<'_>,
) -> Result<Supplies, ClusterError> {
    let services = backup.list_services().unwrap_or_else(|| {
        let text = "cannot read which images the services need".into();
        recovery.findings.push((text, "missing images are not sent"));
        Vec::new()
    });
    let mut machines = vec![recovery.manager.clone()];
    machines.extend(recovery.joining.iter().map(|(machine, ..)| machine.clone()));
    Box::pin(Supplies::plan(cluster, &machines, &services, project, context.cancel)).await
}

/// Restores a backup on a temporary machine that cannot open connections, compares its swarm with the backup's table of
/// contents, and removes the machine. `spec` may choose its driver, size and subnet.
///
/// # Errors
/// Those of [`apply_spec`] and [`restore_swarm`]; [`ClusterError::Guarded`] if objects are missing.
pub async fn verify_backup(
    home: &Home,
    backup: &Arc<Backup>,
    mut spec: ClusterSpec,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let name = name_cluster("verify", &backup.manifest.swarm)?;
    spec.nodes = Nodes::Count { managers: Some(1), workers: Some(0) };
    let trial = async {
        Box::pin(apply_spec(home, &name, spec, context).execute()).await?;
        Box::pin(compare_restored(&Cluster::open(home, &name)?, backup, context)).await
    };
    run_trial(home, &name, trial, context).await
}

async fn compare_restored(
    cluster: &Cluster,
    backup: &Arc<Backup>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (engine, machine) = cluster.manager(context.cancel).await?;
    cluster
        .guest(machine, context.cancel)
        .await?
        .run(&Command::script("isolating the machine", ISOLATE).as_root(), context.cancel)
        .await?;
    let machines = backup
        .manifest
        .nodes
        .iter()
        .map(|node| (node.name.clone(), machine.name.clone()))
        .collect();
    let mut recovery = Recovery::new(&machine.name, Source::Backup(backup.clone(), Some(machines)));
    recovery.leaving = vec![machine.name.clone()];
    Change::<()>::new(Executor::of_cluster(cluster, context), move || {
        ready(Ok(list_recovery_phases(recovery.clone())))
    })
    .execute()
    .await?;
    let restored = list_objects(&engine, context.cancel).await?;
    let missing = backup
        .manifest
        .objects
        .iter()
        .filter(|(id, saved)| restored.get(*id).is_none_or(|one| one.version < saved.version));
    match Vec::from_iter(missing.map(|(_, object)| format!("{} {}", object.kind, object.name))) {
        missing if missing.is_empty() => Ok(()),
        missing => Err(ClusterError::refusal(
            format!("missing or outdated in the restored swarm: {}", missing.join(", ")),
            "take a new backup",
        )),
    }
}

//! Updates of one machine's CA certificates.

use std::collections::BTreeSet;

use skep_context::Context;
use skep_guest::{
    Guest,
    certificate::{self, Changed},
};
use skep_pki::{Anchor, AnchorName};
use tokio_util::sync::CancellationToken;

use crate::{
    Cluster, ClusterError, ClusterRecord, MachineRecord, certificates::trust::TrustRecord,
};

/// Installs missing certificates, and removes those that are not desired if skep has installed them
/// or `besides` names them. The caller restarts the engine if necessary.
pub async fn sync_certificates(
    cluster: &Cluster,
    machine: &MachineRecord,
    guest: &Guest,
    besides: &[AnchorName],
    cancel: &CancellationToken,
) -> Result<Changed, ClusterError> {
    let home = cluster.home();
    // Another command may have changed the record since this one began.
    let record = ClusterRecord::load(home, &cluster.record().name)?;
    let record = record.unwrap_or_else(|| cluster.record().clone());
    let machine = record.machine(machine.name.as_str()).unwrap_or(machine);
    let desired = record.anchors_of(machine);
    let names: BTreeSet<AnchorName> = desired.iter().map(Anchor::name).collect();
    let mut given = TrustRecord::load(home, &record, &machine.name).unwrap_or_default();
    let mut unwanted: Vec<AnchorName> = given.may_have.difference(&names).cloned().collect();
    for name in besides {
        if !unwanted.contains(name) && !names.contains(name) {
            unwanted.push(name.clone());
        }
    }
    // Noted first, because the machine may have them even if the installation is interrupted.
    if !names.is_subset(&given.may_have) {
        given.may_have.extend(names.iter().cloned());
        given.save(home, &record, &machine.name)?;
    }
    let changed = certificate::bring_up_to_date(guest, &desired, &unwanted, cancel).await?;
    let now = TrustRecord::just(names);
    if now != given {
        now.save(home, &record, &machine.name)?;
    }
    Ok(changed)
}

/// Runs [`sync_certificates`] as a step if there may be something to change. Returns whether the
/// engine must be restarted.
pub async fn install(
    cluster: &Cluster,
    machine: &MachineRecord,
    guest: &Guest,
    context: Context<'_>,
) -> Result<bool, ClusterError> {
    if !has_any(cluster, machine)? {
        return Ok(false);
    }
    let step = context.events.step(&machine.name, "installing CA certificates");
    let changed = sync_certificates(cluster, machine, guest, &[], context.cancel).await;
    Ok(step.end_with(changed)?.restart_due)
}

/// Returns whether a machine may need changes: certificates are desired, or were installed.
fn has_any(cluster: &Cluster, machine: &MachineRecord) -> Result<bool, ClusterError> {
    let home = cluster.home();
    let record = ClusterRecord::load(home, &cluster.record().name)?;
    let record = record.as_ref().unwrap_or(cluster.record());
    let machine = record.machine(machine.name.as_str()).unwrap_or(machine);
    let given = TrustRecord::load(home, record, &machine.name).unwrap_or_default();
    Ok(!given.may_have.is_empty() || !record.anchors_of(machine).is_empty())
}

/// Forgets the certificates of a deleted machine. Its replacement is created with the desired ones.
pub fn forget(cluster: &Cluster, machine: &MachineRecord) -> Result<(), ClusterError> {
    Ok(skep_store::file::remove(&cluster.files(&machine.name).trust())?)
}

/// Updates a machine that was just started, and restarts its engine if certificates have changed
/// while it was off. The machine's tasks, if any, have only just started.
pub async fn catch_up(
    cluster: &Cluster,
    machine: &MachineRecord,
    guest: &Guest,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Context { events, cancel, .. } = context;
    if !has_any(cluster, machine)? {
        return Ok(());
    }
    let step = events.step(&machine.name, "checking the CA certificates");
    let done = async {
        let changed = sync_certificates(cluster, machine, guest, &[], cancel).await?;
        let nothing = changed.new.is_empty() && changed.gone.is_empty() && !changed.repaired;
        if changed.restart_due && !nothing {
            step.progress("restarting the engine");
            certificate::restart_engine(guest, cancel).await?;
        }
        Ok::<_, ClusterError>(())
    };
    let done = done.await;
    step.end_with(done)
}

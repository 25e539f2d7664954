//! Removes new machines that failed to start, and keeps their console output.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use skep_access::{Cluster, ClusterError, MachineFailure, MachineRecord};
use skep_guest::Guest;
use skep_machine::{Provider, Work};
use skep_model::{Advice, MachineName, Reason, Role, Setting};

use super::membership::Membership;

/// Removes the failed machines that this command has created. As far as is known, none of them has been a node. A
/// manager whose engine has responded stays: others may already count it, and without its disk it could not return.
pub(super) async fn remove_new(
    cluster: &Cluster,
    driver: &dyn Provider,
    before: &BTreeSet<MachineName>,
    membership: &Membership<'_>,
    failures: &[MachineFailure],
    work: Work<'_>,
) {
    // `before` includes machines of which only the disk was left. One in neither list is not new, either.
    let now = driver.states(&cluster.record().name).await.unwrap_or_default();
    let is_new = |one: &&MachineRecord| {
        now.contains_key(&one.name) && !before.contains(&one.name) && one.node.is_none()
    };
    let may_count =
        |one: &MachineRecord| one.role == Some(Role::Manager) && membership.has_arrived(&one.name);
    let failed = failures.iter().filter(|failure| is_its_own(&failure.error));
    let failed = failed.filter_map(|failure| cluster.record().machine(failure.machine.as_str()));
    let new = failed.filter(is_new).filter(|one| !may_count(one));
    join_all(new.map(|machine| remove(cluster, driver, machine, work))).await;
}

/// Returns whether the machine itself failed to start, and was not just rejected by the swarm.
fn is_its_own(error: &ClusterError) -> bool {
    matches!(
        error,
        ClusterError::Guest(_)
            | ClusterError::Machine(_)
            | ClusterError::Engine(_)
            | ClusterError::Silent { .. }
    )
}

async fn remove(cluster: &Cluster, driver: &dyn Provider, machine: &MachineRecord, work: Work<'_>) {
    let id = cluster.id(machine);
    let events = work.context.events;
    let log = cluster.home().layout().cluster(&cluster.record().name).failed_log(&machine.name);
    // The console only adds to the error that the user gets.
    let printed = driver.console(&id).await.unwrap_or_default();
    let kept = !printed.is_empty() && skep_store::write_private(&log, printed.as_bytes()).is_ok();
    let step = events.step(&machine.name, "removing a machine that failed to start");
    if let Ok(access) = cluster.access(machine) {
        // An SSH master that does not end on request ends by itself once its machine is removed.
        let _ = Guest::forget(&access, work.context.cancel).await;
    }
    if step.end_with(driver.remove(&id, work).await).is_ok() {
        let text = match kept {
            true => {
                format!("failed to start and was removed; its log is in {}", log.display())
            }
            false => "failed to start and was removed".to_owned(),
        };
        let advice = Advice::set("{} keeps it for inspection", [Setting::KeepFailed]);
        events.warn(&machine.name, Reason::new(text, advice));
    }
}

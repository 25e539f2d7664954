//! What operations refuse before their first change, for previews. A run learns that from the operation itself.

use skep_access::{
    Cluster, ClusterError, MachineFailure,
    connect::answers::{Answer, Scope, all, sort},
    error::with_causes,
};
use skep_context::Context;
use skep_model::{Events, MachineName};

/// Returns an error as a phase does for one of its machines.
pub(super) fn of_machine(
    machine: &MachineName,
    result: Result<(), ClusterError>,
) -> Result<(), ClusterError> {
    all(vec![Answer { machine: machine.clone(), result }]).map(drop)
}

pub(super) fn refuse_host(cluster: &Cluster, machine: &MachineName) -> Result<(), ClusterError> {
    match cluster.record().driver.features().makes_machines {
        true => Ok(()),
        false => {
            of_machine(machine, Err(ClusterError::request("existing hosts cannot be stopped")))
        }
    }
}

pub(super) async fn require_running(
    cluster: &Cluster,
    machine: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let (_, off) = Scope { cluster, machines: &[machine.to_string()], context }.running().await?;
    off.into_iter().try_for_each(|(_, state)| of_machine(machine, Err(ClusterError::Off { state })))
}

/// Turns failures of only some machines into warnings and `None`, because the run changes the others.
pub(super) fn refuse_if_all_fail<T>(
    checked: Result<T, ClusterError>,
    events: &Events,
) -> Result<Option<T>, ClusterError> {
    match checked {
        Err(ClusterError::Partly { failures, of }) if failures.len() < of => {
            warn_of_failures(&failures, events);
            Ok(None)
        }
        checked => checked.map(Some),
    }
}

/// Returns the answers of the machines that respond, and warns of the others, unless all fail.
pub(super) fn keep_answers<T>(
    answers: Vec<Answer<T>>,
    events: &Events,
) -> Result<Vec<(MachineName, T)>, ClusterError> {
    let (given, failed) = sort(answers);
    refuse_if_all_fail(failed, events).map(|_| given)
}

pub(super) fn warn_of_failures(failures: &[MachineFailure], events: &Events) {
    for MachineFailure { machine, error } in failures {
        events.warn(machine, format!("its step would fail: {}", with_causes(error)));
    }
}

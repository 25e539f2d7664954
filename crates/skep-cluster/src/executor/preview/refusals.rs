//! What operations refuse before their first change, for previews. A run learns that from the operation itself.

use skep_access::{
    Cluster, ClusterError,
    connect::answers::{Answer, all},
};
use skep_model::{MachineName, MachineState};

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
) -> Result<(), ClusterError> {
    let record = cluster.record();
    let states = cluster.home().provider(record.driver).states(&record.name).await?;
    match states.get(machine).copied().unwrap_or(MachineState::Absent) {
        MachineState::Running => Ok(()),
        state => of_machine(machine, Err(ClusterError::Off { state })),
    }
}

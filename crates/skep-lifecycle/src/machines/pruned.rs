//! Machines of which only the disk is left, as after `docker system prune`.
//!
//! `up` recreates them, but it can refuse and advise to start them: during a recovery, or if the quorum needs a manager
//! that its plan removes. So `start` recreates them, too.

use skep_access::{Cluster, ClusterError};
use skep_context::Context;
use skep_machine::Work;
use skep_model::{MachineName, MachineState};
use skep_store::Journal;

use crate::machines::{adopt::Allowed, provision::MachineProvisioner};

/// Recreates and starts a machine if only its disk is left. The caller holds its lock.
pub(crate) async fn recreate_if_pruned(
    cluster: &Cluster,
    name: &MachineName,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let record = cluster.record();
    let machine = cluster.machine(name.as_str())?;
    let home = cluster.home().clone().with_engine_version(cluster.read_chosen_engine(name)?);
    let driver = home.provider(machine.options.clone());
    if driver.states(&record.name).await?.contains_key(name)
        || !driver.disks(&record.name).await?.contains(name)
    {
        return Ok(());
    }
    context
        .events
        .warn(name, "it is recreated from its disk; files outside /var/lib/docker are lost");
    let journal = &Journal::open(&home.layout().cluster(&record.name).journal())?;
    // Its network and its image may be pruned, too.
    driver.prepare(&record.name, record.subnet, Work { journal, context }).await?;
    let driver = driver.as_ref();
    let authority = &home.authority()?;
    let allowed = Allowed::default();
    let provisioner = MachineProvisioner { cluster, driver, authority, journal, allowed, context };
    provisioner.make(machine, MachineState::Absent).await
}

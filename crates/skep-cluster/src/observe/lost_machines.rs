//! Machines that were deleted outside of skep, and what they return with.

use std::collections::BTreeMap;

use skep_access::{ClusterError, ClusterRecord, Home, MachineRecord, state::survey::Survey};
use skep_model::{Check, MachineName, MachineState};
use skep_service::{pins::list_pinned_volumes, routes::is_entrance_volume};

/// Returns a warning for each machine that was deleted outside of skep, for example by `docker system prune`, and
/// that `returns`. Also describes the pinned volumes that return empty.
pub(super) async fn check_lost_machines(
    home: &Home,
    target: &ClusterRecord,
    states: &BTreeMap<MachineName, MachineState>,
    survey: &Survey,
    returns: impl Fn(&MachineRecord) -> bool,
) -> Result<(Vec<Check>, Vec<String>), ClusterError> {
    let is_lost = |one: &&MachineRecord| one.node.is_some() && !states.contains_key(&one.name);
    let lost: Vec<_> = target.machines.iter().filter(is_lost).filter(|one| returns(one)).collect();
    // An existing host keeps its data without its record.
    if lost.is_empty() || target.driver.adopts_hosts() {
        return Ok((Vec::new(), Vec::new()));
    }
    let disks = home.provider(target.driver).disks(&target.name).await?;
    let warn = |machine: &MachineRecord| {
        let (found, fix) = match disks.contains(&machine.name) {
            true => (
                "it is recreated with its images, volumes and swarm state, but files outside /var/lib/docker are lost",
                "keep data in volumes",
            ),
            false => (
                "its disk was deleted, so it is recreated empty",
                "restore the data of its volumes from a backup",
            ),
        };
        Check::warn(machine.name.to_string(), found, fix)
    };
    let nodes = survey
        .swarm_of_cluster(target)
        .and_then(|swarm| swarm.nodes.as_deref())
        .unwrap_or_default();
    let describe_risk = |machine: &&MachineRecord| {
        let node = nodes.iter().find(|node| Some(&node.id) == machine.node.as_ref())?;
        let mut pinned = list_pinned_volumes(&node.labels);
        // The proxy orders its certificates again.
        pinned.retain(|volume| !is_entrance_volume(volume));
        (!pinned.is_empty() && !disks.contains(&machine.name)).then(|| {
            format!(
                "services start with an empty volume {}, because the disk of {} was deleted; to keep the data, replace \
                 that node from a backup first",
                pinned.join(", "),
                machine.name
            )
        })
    };
    let risks = lost.iter().filter_map(describe_risk).collect();
    Ok((lost.into_iter().map(warn).collect(), risks))
}

//! Existing hosts that are down. skep cannot switch them on, so a plan can leave them out.

use skep_access::{
    ClusterRecord, MachineRecord,
    state::survey::{Part, Survey},
};
use skep_model::MachineName;
use skep_spec::ClusterSpec;
use skep_swarm::NodeState;

use super::is_omitted;

/// Returns the hosts that a plan for `spec` leaves out: their engines do not respond, and the swarm lists them as down.
/// Any other node could get tasks whose images it lacks.
pub(crate) fn list_skipped_hosts(
    spec: &ClusterSpec,
    record: &ClusterRecord,
    survey: &Survey,
) -> Vec<MachineName> {
    if !spec.skips_down_hosts || !record.driver.adopts_hosts() {
        return Vec::new();
    }
    let nodes = survey.swarm_of_cluster(record).and_then(|swarm| swarm.nodes.as_deref());
    let is_skipped = |host: &&MachineRecord| {
        let node = nodes.into_iter().flatten().find(|node| Some(&node.id) == host.node.as_ref());
        node.is_some_and(|node| node.state == NodeState::Down)
            && matches!(survey.part(&host.name), Some(Part::Off(_) | Part::Silent(_)))
            && !is_omitted(spec, host)
    };
    record.machines.iter().filter(is_skipped).map(|host| host.name.clone()).collect()
}

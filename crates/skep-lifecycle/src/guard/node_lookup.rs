//! Membership of machines in the swarms of a survey.

use skep_access::{
    ClusterRecord, MachineRecord,
    state::{
        stale_nodes::former_nodes,
        survey::{Part, Survey},
    },
};
use skep_model::{MachineState, Role};
use skep_swarm::{LocalNodeState, Node, NodeId, Reachability};

/// A machine's membership in the swarms of a survey.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MachineMembership {
    /// Not a manager, as far as is known.
    Free,
    /// Listed by the swarm at this index as these nodes: its current one, and stale ones.
    Listed(usize, Vec<NodeId>),
    /// A manager whose swarm's list is not available.
    Unasked,
}

pub(crate) fn membership_of(
    record: &ClusterRecord,
    survey: &Survey,
    machine: &MachineRecord,
) -> MachineMembership {
    let part = survey.part(&machine.name);
    let local = part.and_then(Part::local);
    let own = local.and_then(|local| local.node.as_ref());
    let lists = survey.swarms.iter().enumerate();
    for (place, nodes) in lists.filter_map(|(place, swarm)| Some((place, swarm.nodes.as_ref()?))) {
        let entries = node_entries(record, machine, own, nodes);
        // A machine that reports its node only belongs to the swarm that lists this node.
        let is_here = own.is_none_or(|own| entries.contains(own));
        if is_here && !entries.is_empty() {
            return MachineMembership::Listed(place, entries);
        }
    }
    match part {
        Some(Part::Known(local)) => match local.state {
            LocalNodeState::Inactive => MachineMembership::Free,
            LocalNodeState::Active if !local.is_manager => MachineMembership::Free,
            LocalNodeState::Active | LocalNodeState::Locked => MachineMembership::Unasked,
            LocalNodeState::Pending | LocalNodeState::Error => {
                unlisted_membership(record, survey, machine)
            }
        },
        // This machine never existed, so it never was a node.
        Some(Part::Off(MachineState::Absent)) if machine.node.is_none() => MachineMembership::Free,
        Some(Part::Off(_) | Part::Silent(_)) | None => unlisted_membership(record, survey, machine),
    }
}

/// Returns the membership of a machine that no available list contains, and whose engine does not know it.
fn unlisted_membership(
    record: &ClusterRecord,
    survey: &Survey,
    machine: &MachineRecord,
) -> MachineMembership {
    let address = record.address(machine).map(|address| address.to_string());
    let is_heard_of = survey
        .swarms
        .iter()
        .filter(|swarm| swarm.nodes.is_none())
        .any(|swarm| address.as_ref().is_some_and(|own| swarm.manager_hosts.contains(own)));
    if is_heard_of || (machine.role == Some(Role::Manager) && !survey.has_leader()) {
        return MachineMembership::Unasked;
    }
    MachineMembership::Free
}

/// Returns the current and stale nodes of a machine, the current one first.
pub(crate) fn node_entries(
    record: &ClusterRecord,
    machine: &MachineRecord,
    own: Option<&NodeId>,
    nodes: &[Node],
) -> Vec<NodeId> {
    let none = NodeId::new("");
    let known = [own, machine.node.as_ref()].into_iter().flatten();
    let known = known.filter(|id| nodes.iter().any(|node| node.id == **id));
    let former = former_nodes(record, machine, nodes, own.unwrap_or(&none));
    let mut entries: Vec<NodeId> = Vec::new();
    for id in known.chain(former.into_iter().map(|node| &node.id)) {
        if !entries.contains(id) {
            entries.push(id.clone());
        }
    }
    entries
}

/// Returns a swarm's nodes, with managers marked as unreachable whose machines are off, or whose engines no longer run
/// them. The other managers only notice that some seconds later.
pub(crate) fn corrected_nodes(record: &ClusterRecord, survey: &Survey, place: usize) -> Vec<Node> {
    let mut nodes = survey.swarms.get(place).and_then(|one| one.nodes.clone()).unwrap_or_default();
    for machine in record.machines.iter().filter(|machine| machine.system().has_login()) {
        let is_gone = match survey.part(&machine.name) {
            Some(Part::Off(_)) => true,
            Some(Part::Known(local)) => {
                local.state == LocalNodeState::Inactive || local.is_broken()
            }
            Some(Part::Silent(_)) | None => false,
        };
        if is_gone {
            let gone = node_entries(record, machine, None, &nodes);
            mark_unreachable(&mut nodes, &gone);
        }
    }
    nodes
}

/// As [`corrected_nodes`], for a change of `targets`. A machine that does not respond to this host may still vote: the
/// quorum cannot rely on it, but may need it if it is a target.
pub(super) fn worst_case(
    record: &ClusterRecord,
    survey: &Survey,
    place: usize,
    targets: &[NodeId],
) -> Vec<Node> {
    let mut nodes = corrected_nodes(record, survey, place);
    for machine in &record.machines {
        if let Some(Part::Silent(_)) = survey.part(&machine.name) {
            let mut silent = node_entries(record, machine, None, &nodes);
            silent.retain(|id| !targets.contains(id));
            mark_unreachable(&mut nodes, &silent);
        }
    }
    nodes
}

fn mark_unreachable(nodes: &mut [Node], ids: &[NodeId]) {
    let nodes = nodes.iter_mut().filter(|node| ids.contains(&node.id));
    for manager in nodes.filter_map(|node| node.manager.as_mut()) {
        manager.reachability = Reachability::Unreachable;
    }
}

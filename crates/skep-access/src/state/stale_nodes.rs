//! Former nodes of a machine.
//!
//! An engine that leaves a swarm and joins again is a new node. Its old node stays in the list as down: a manager's
//! still counts for the quorum, and the labels and availability that were set on it have no effect. So a command that
//! lets a machine join copies these settings to the new node, and removes the old one from the list.

use std::{collections::BTreeMap, net::Ipv4Addr};

use skep_context::Context;
use skep_machine::subnet::{MAX_MACHINES, machine_address};
use skep_model::MachineName;
use skep_swarm::{Availability, Node, NodeId, NodeState, NodeUpdate, Swarm, SwarmError};
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError, ClusterRecord, MachineRecord};

impl Cluster {
    /// Copies the settings of a machine's former nodes to its current node `own`, and removes the former ones from the
    /// list. The swarm works without the removal, so only its step reports a failure.
    ///
    /// # Errors
    /// [`ClusterError::Swarm`] if the nodes cannot be listed, or the settings cannot be copied.
    pub async fn replace_former_nodes(
        &self,
        swarm: &Swarm,
        machine: &MachineName,
        own: &NodeId,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Context { events, cancel, .. } = context;
        let nodes = swarm.nodes(cancel).await?;
        let Some(record) = self.record().machine(machine.as_str()) else { return Ok(()) };
        let former = former_nodes(self.record(), record, &nodes, own);
        let Some(own) = nodes.iter().find(|node| node.id == *own) else { return Ok(()) };
        if former.is_empty() {
            return Ok(());
        }
        let kept = handed_over(own, &former);
        if kept != NodeUpdate::default() {
            let what = describe_update(&kept);
            let step = events.step(machine, format!("restoring settings of its node: {what}"));
            step.end_with(swarm.update(&own.id, &kept, cancel).await)?;
        }
        for old in former {
            self.forget_node(swarm, old, context).await;
        }
        Ok(())
    }

    /// Removes a stale node from the swarm's list. The swarm works without that, so only the step reports a failure.
    pub async fn forget_node(&self, swarm: &Swarm, node: &Node, context: Context<'_>) {
        let step = context.events.step(&node.hostname, "removing its stale node entry");
        let _ = step.end_with(remove(swarm, node, context.cancel).await);
    }
}

/// Removes a node that never returns from the list, after demoting it if it is a manager.
pub async fn remove(
    swarm: &Swarm,
    node: &Node,
    cancel: &CancellationToken,
) -> Result<(), SwarmError> {
    demote(swarm, node, cancel).await?;
    swarm.remove(&node.id, true, cancel).await?;
    Ok(())
}

/// Demotes a node if it is a manager, and waits until it is a worker.
pub async fn demote(
    swarm: &Swarm,
    node: &Node,
    cancel: &CancellationToken,
) -> Result<(), SwarmError> {
    if node.manager.is_some() {
        swarm.update(&node.id, &NodeUpdate::demote(), cancel).await?;
        swarm.until_role_settled(&node.id, cancel).await?;
    }
    Ok(())
}

/// Returns the former nodes of a machine, newest first. They have its name, and are known by their ID or at an address
/// of the cluster's machines. A host of that name elsewhere belongs to another user. A running manager at another
/// machine's address is listed with this name after an election.
pub fn former_nodes<'a>(
    record: &ClusterRecord,
    machine: &MachineRecord,
    nodes: &'a [Node],
    own: &NodeId,
) -> Vec<&'a Node> {
    let address = record.address(machine);
    let is_another = |node: &Node| {
        let mut others = record.machines.iter().filter(|other| other.name != machine.name);
        let is_there = |other| record.address(other).is_some_and(|address| is_at(node, address));
        node.state != NodeState::Down && others.any(is_there)
    };
    let mut former: Vec<&Node> = nodes
        .iter()
        .filter(|node| node.id != *own && node.hostname == machine.name.as_str())
        .filter(|node| !is_another(node))
        .filter(|node| {
            machine.node.as_ref() == Some(&node.id)
                || address.is_some_and(|address| is_at(node, address))
                || is_at_own_address(record, node)
        })
        .collect();
    former.sort_by_key(|node| std::cmp::Reverse(node.version));
    former
}

/// Returns the nodes of deleted machines: they are down, at an address that only machines of the cluster have, and
/// no machine has their name.
pub fn orphaned_nodes<'a>(record: &ClusterRecord, nodes: &'a [Node]) -> Vec<&'a Node> {
    let is_left = |node: &&Node| {
        node.state == NodeState::Down
            && record.machine(&node.hostname).is_none()
            && is_at_own_address(record, node)
    };
    nodes.iter().filter(is_left).collect()
}

/// Returns whether a node is at an address that the cluster's network reserves for its machines.
fn is_at_own_address(record: &ClusterRecord, node: &Node) -> bool {
    let Some(subnet) = record.subnet.filter(|_| record.driver.features().has_own_network()) else {
        return false;
    };
    let mut addresses = (0..MAX_MACHINES).filter_map(|place| machine_address(subnet, place));
    addresses.any(|address| is_at(node, address))
}

/// Returns whether a node is at an address. A manager's is in its status as a manager, because its status as
/// a node may have `0.0.0.0`.
fn is_at(node: &Node, address: Ipv4Addr) -> bool {
    let address = address.to_string();
    let of_manager = node.manager.as_ref().and_then(|manager| manager.addr.rsplit_once(':'));
    node.address == address || of_manager.is_some_and(|(host, _)| host == address)
}

/// Returns the settings of former nodes that the new one lacks: labels, and an availability other than active, which is
/// the default of a node that joins. The newest node takes precedence. Settings of the new node stay.
#[doc(hidden)]
pub fn handed_over(own: &Node, former: &[&Node]) -> NodeUpdate {
    let mut labels = BTreeMap::new();
    for node in former.iter().rev() {
        labels.extend(node.labels.clone());
    }
    labels.retain(|name, _| !own.labels.contains_key(name));
    let set =
        former.iter().map(|node| &node.availability).find(|one| **one != Availability::Active);
    let availability = set.filter(|_| own.availability == Availability::Active).cloned();
    NodeUpdate { availability, label_add: labels, ..NodeUpdate::default() }
}

fn describe_update(update: &NodeUpdate) -> String {
    let labels = update.label_add.iter().map(|(name, value)| format!("label {name}={value}"));
    let availability = update.availability.as_ref().map(|one| format!("availability {one}"));
    labels.chain(availability).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_machine::DriverKind;

    use super::*;

    fn node(id: &str, version: u64, address: &str, availability: &str, labels: &[&str]) -> Node {
        let labels: BTreeMap<_, _> = labels.iter().map(|label| (*label, id)).collect();
        serde_json::from_value(json!({"ID": id, "Version": {"Index": version},
            "Spec": {"Role": "worker", "Availability": availability, "Labels": labels},
            "Description": {"Hostname": "worker1"}, "Status": {"State": "down", "Addr": address}}))
        .unwrap()
    }

    fn record() -> ClusterRecord {
        let mut record = ClusterRecord::new("demo".parse().unwrap(), DriverKind::Container);
        record.subnet = Some("10.0.0.0/24".parse().unwrap());
        let mut machine = MachineRecord::new("worker1".parse().unwrap(), None, 0, record.driver);
        machine.address = Some([10, 0, 0, 5].into());
        record.machines.push(machine);
        record
    }

    #[test]
    fn a_machine_is_known_by_its_address_or_by_the_node_it_was() {
        let mut record = record();
        let nodes = [
            node("own", 9, "10.0.0.5", "active", &[]),
            node("old", 3, "10.0.0.5", "active", &[]),
            node("newer", 6, "10.0.0.5", "active", &[]),
            node("stranger", 8, "192.0.2.1", "active", &[]),
        ];
        let found = |record: &ClusterRecord| -> Vec<String> {
            let former = former_nodes(record, &record.machines[0], &nodes, &NodeId::new("own"));
            former.iter().map(|node| node.id.to_string()).collect()
        };
        assert_eq!(found(&record), ["newer", "old"]);
        record.machines[0].node = Some(NodeId::new("stranger"));
        assert_eq!(found(&record), ["stranger", "newer", "old"], "it was seen to be that one");
    }

    #[test]
    fn what_was_set_comes_back_and_what_is_set_now_stays() {
        let own = node("own", 9, "10.0.0.5", "active", &["here"]);
        let newer = node("newer", 6, "10.0.0.5", "active", &["here", "both"]);
        let old = node("old", 3, "10.0.0.5", "pause", &["both", "rare"]);
        let update = handed_over(&own, &[&newer, &old]);
        let labels: Vec<_> = update.label_add.into_iter().collect();
        assert_eq!(labels, [("both".into(), "newer".into()), ("rare".into(), "old".into())]);
        assert_eq!(update.availability, Some(Availability::Pause));
        let drained = node("own", 9, "10.0.0.5", "drain", &[]);
        assert_eq!(handed_over(&drained, &[&old]).availability, None);
    }
}

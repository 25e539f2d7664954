//! Role changes. First the node's role is set (`Spec.Role`), then the Raft group adds or removes it
//! (`ManagerStatus`). In between the group still counts a leaving member, and rejects changes that
//! it would accept a moment later.
//!
//! Source: `manager/role_manager.go` and `manager/controlapi/node.go` of swarmkit: incomplete
//! changes are retried every 5 s.

use std::{ops::ControlFlow, time::Duration};

use skep_context::{Polled, Unmet, deadline_after, poll_for, scaled};
use tokio_util::sync::CancellationToken;

use crate::{
    Cause, Swarm,
    error::SwarmError,
    node::{Node, NodeId, NodeRole, NodeState},
    quorum::{Change, Judgement, judge},
    retry::RETRY_INTERVAL,
};

/// How long to wait for the managers to remove a node from their group.
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(15);

/// Timeout for a role change. A promotion takes 0.6 s on an idle host, but rounds of 16 s if the node was demoted just
/// before. Near its end the node is an unreachable member, and so no other manager can be demoted or stopped.
const ROLE_CHANGE_TIMEOUT: Duration = Duration::from_secs(90);

/// Whether a promotion is not complete yet, and the node is able to become a manager. A new leader lists nodes as
/// unknown at first.
fn is_entering_managers(node: &Node) -> bool {
    node.role == NodeRole::Manager && node.state != NodeState::Down && !node.is_reachable_manager()
}

/// Whether a query may have failed because the managers change. One that has not missed its leader yet forwards a query
/// until its deadline, and a demoted one drops the queries that it has when it stops.
fn is_transitional(error: &SwarmError) -> bool {
    error.may_pass() || error.cause() == Some(Cause::ManagerUnreachable)
}

/// The nodes after all pending demotions.
fn once_settled(nodes: &[Node]) -> Vec<Node> {
    let settled = |node: &Node| {
        let manager = if node.is_being_demoted() { None } else { node.manager.clone() };
        Node { manager, ..node.clone() }
    };
    nodes.iter().map(settled).collect()
}

impl Swarm {
    /// [`Swarm::nodes`] without pending demotions, as [`quorum::judge`](crate::quorum::judge) needs
    /// it. Waits only briefly for a demotion that the managers cannot complete without a quorum;
    /// [`Node::is_being_demoted`] shows such a node in the result.
    ///
    /// # Errors
    /// As [`Swarm::nodes`].
    pub async fn settled_nodes(&self, cancel: &CancellationToken) -> Result<Vec<Node>, SwarmError> {
        let polled = poll_for(
            "the end of demotions",
            cancel,
            RETRY_INTERVAL,
            deadline_after(scaled(DEMOTION_TIMEOUT)),
            async || {
                let nodes = self.nodes(cancel).await?;
                let leaving = nodes.iter().find(|node| node.is_being_demoted());
                let reason = leaving.map(|node| format!("{} is still a manager", node.called()));
                Ok::<_, SwarmError>(Unmet::continue_if(reason, nodes))
            },
        );
        Ok(polled.await?.met().unwrap_or_else(|late| late.seen))
    }

    /// Waits until the managers have completed a role change, before the next one. Does not wait
    /// for nodes that cannot complete it (a down node does not become a manager). The node may be this manager.
    ///
    /// # Errors
    /// [`SwarmError::NotReady`] after 90 s; as [`Swarm::nodes`], except temporary ones.
    pub async fn until_role_settled(
        &self,
        node: &NodeId,
        cancel: &CancellationToken,
    ) -> Result<(), SwarmError> {
        let deadline = scaled(ROLE_CHANGE_TIMEOUT);
        let polled = poll_for(
            "a role change",
            cancel,
            RETRY_INTERVAL,
            deadline_after(deadline),
            async || {
                let nodes = match self.nodes(cancel).await {
                    Ok(nodes) => nodes,
                    // A demoted leader first transfers its leadership.
                    Err(error) if is_transitional(&error) => {
                        return Ok(ControlFlow::Continue(error));
                    }
                    Err(error) if error.cause() == Some(Cause::NotAManager) => {
                        // An engine stops its manager after the others have completed its demotion.
                        let is_own = self.local(cancel).await?.node.as_ref() == Some(node);
                        return if is_own { Ok(ControlFlow::Break(())) } else { Err(error) };
                    }
                    Err(error) => return Err(error),
                };
                let waiting = match nodes.iter().find(|one| one.id == *node) {
                    Some(node) if is_entering_managers(node) => format!(
                        "{}: it is promoted, but has not joined the managers",
                        node.called()
                    ),
                    Some(node) if node.is_being_demoted() => {
                        format!("{}: it is demoted, but the managers still count it", node.called())
                    }
                    _ => return Ok(ControlFlow::Break(())),
                };
                Ok(ControlFlow::Continue(SwarmError::NotReady { deadline, waiting: vec![waiting] }))
            },
        );
        match polled.await? {
            Polled::Cancelled(SwarmError::NotReady { waiting, .. }) => {
                Err(SwarmError::Cancelled { waiting })
            }
            polled => polled.met(),
        }
    }

    /// The list of nodes. Waits for a leader election, which takes seconds after a manager was
    /// lost, started or unlocked.
    ///
    /// # Errors
    /// As [`Swarm::nodes`], with the last rejection after `patience`.
    pub async fn nodes_once_led(
        &self,
        patience: Duration,
        cancel: &CancellationToken,
    ) -> Result<Vec<Node>, SwarmError> {
        let polled =
            poll_for("a leader", cancel, RETRY_INTERVAL, deadline_after(patience), async || {
                match self.nodes(cancel).await {
                    Err(error) if is_transitional(&error) => Ok(ControlFlow::Continue(error)),
                    ended => ended.map(ControlFlow::Break),
                }
            });
        polled.await?.met()
    }

    /// Whether the managers will accept the demotion of `node` later, because an earlier change is
    /// not complete yet.
    pub(crate) async fn will_allow_demotion(
        &self,
        node: &NodeId,
        cancel: &CancellationToken,
    ) -> bool {
        // Unknown without a list; the next attempt queries the managers again.
        let Ok(nodes) = self.nodes(cancel).await else { return true };
        let judged = judge(&once_settled(&nodes), Change::Demote, std::slice::from_ref(node));
        !matches!(judged, Judgement::Refuse { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::node;

    #[test]
    fn a_member_on_its_way_out_counts_no_more_once_it_is_gone() {
        let mut nodes = vec![
            node("a", "m1", "ready", Some("leader")),
            node("b", "m2", "ready", Some("reachable")),
            node("c", "m3", "ready", Some("unreachable")),
        ];
        let demote = |nodes: &[Node]| judge(nodes, Change::Demote, &[NodeId::new("b")]);
        assert!(matches!(demote(&nodes), Judgement::Refuse { .. }), "one of three is lost");
        assert!(matches!(demote(&once_settled(&nodes)), Judgement::Refuse { .. }));
        nodes[2].role = NodeRole::Worker;
        assert!(nodes[2].is_being_demoted());
        assert!(!matches!(demote(&once_settled(&nodes)), Judgement::Refuse { .. }));
    }

    #[test]
    fn a_node_that_is_down_is_not_waited_for() {
        let mut promoted = node("a", "w1", "ready", None);
        promoted.role = NodeRole::Manager;
        assert!(is_entering_managers(&promoted));
        promoted.state = NodeState::Unknown;
        assert!(is_entering_managers(&promoted));
        promoted.state = NodeState::Down;
        assert!(!is_entering_managers(&promoted));
    }
}

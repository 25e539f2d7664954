//! Waits until a manager lists the expected nodes.

use std::{ops::ControlFlow, time::Duration};

use skep_context::{Polled, deadline_after, poll_for};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    Swarm,
    error::SwarmError,
    node::{Node, NodeId, NodeState},
    select::Selector,
};

/// Polling interval. One request takes about a millisecond.
const POLL_INTERVAL: Duration = Duration::from_millis(30);

/// A node with its expected state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expected {
    node: String,
    manager: bool,
}

impl Expected {
    /// The node with this ID is ready.
    pub fn id(node: &NodeId) -> Self {
        Self { node: node.as_str().to_owned(), manager: false }
    }

    /// A node with this host name is ready. If several have it, one is sufficient, because a node
    /// that rejoins leaves a stale entry.
    pub fn host(name: impl Into<String>) -> Self {
        Self { node: name.into(), manager: false }
    }

    /// Also requires that the node is a manager, and reachable for the others.
    #[must_use]
    pub fn as_manager(self) -> Self {
        Self { manager: true, ..self }
    }

    /// The missing condition, or `None` if the node is as expected.
    fn missing(&self, nodes: &[Node]) -> Option<String> {
        let found = Selector::Named(self.node.clone()).matches(nodes, None);
        let reasons: Vec<String> = found.iter().filter_map(|node| self.missing_in(node)).collect();
        if reasons.len() < found.len() {
            return None;
        }
        let reason = reasons.into_iter().next_back();
        Some(reason.unwrap_or_else(|| "it is missing from the manager's node list".to_owned()))
    }

    fn missing_in(&self, node: &Node) -> Option<String> {
        if node.state != NodeState::Ready {
            let why = if node.message.is_empty() { "" } else { ": " };
            return Some(format!("its state is {}{why}{}", node.state.capitalized(), node.message));
        }
        if !self.manager || node.is_reachable_manager() {
            return None;
        }
        Some(match node.manager {
            None => "it is not a manager yet".to_owned(),
            Some(_) => "it is not reachable for the other managers yet".to_owned(),
        })
    }
}

impl Swarm {
    /// Waits until this manager's list shows all nodes as expected, and returns the list. Retries
    /// while the managers elect a leader.
    ///
    /// # Errors
    /// [`SwarmError::NotReady`] at the deadline, [`SwarmError::Cancelled`]; others as
    /// [`Swarm::nodes`], at once.
    pub async fn wait_until_ready(
        &self,
        expected: &[Expected],
        deadline: Duration,
        cancel: &CancellationToken,
    ) -> Result<Vec<Node>, SwarmError> {
        let end = deadline_after(deadline);
        // Another request without time for a response would hide the last result.
        let polled = poll_for(
            "the list of nodes",
            cancel,
            POLL_INTERVAL,
            end - 2 * POLL_INTERVAL,
            async || {
                let left = end.saturating_duration_since(Instant::now());
                match Swarm::new(&self.engine.with_deadline(left)).nodes(cancel).await {
                    Ok(nodes) => Ok(match pending_reasons(expected, &nodes) {
                        waiting if waiting.is_empty() => ControlFlow::Break(nodes),
                        waiting => ControlFlow::Continue(waiting),
                    }),
                    Err(error) if error.may_pass() || cancel.is_cancelled() => {
                        let reason = format!("the manager did not respond: {}", in_full(&error));
                        Ok(ControlFlow::Continue(vec![reason]))
                    }
                    Err(error) => Err(error),
                }
            },
        );
        match polled.await? {
            Polled::Met(nodes) => Ok(nodes),
            Polled::Late(waiting) => Err(SwarmError::NotReady { deadline, waiting }),
            Polled::Cancelled(waiting) => Err(SwarmError::Cancelled { waiting }),
        }
    }
}

fn pending_reasons(expected: &[Expected], nodes: &[Node]) -> Vec<String> {
    expected
        .iter()
        .filter_map(|one| one.missing(nodes).map(|reason| format!("{}: {reason}", one.node)))
        .collect()
}

fn in_full(error: &SwarmError) -> String {
    let source = std::error::Error::source(error);
    source.map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::node;

    #[test]
    fn each_thing_missing_is_named() {
        let mut nodes = vec![
            node("a1", "manager1", "ready", Some("leader")),
            node("b1", "worker1", "ready", None),
            node("c1", "worker2", "down", None),
            node("d1", "manager2", "ready", Some("unreachable")),
        ];
        nodes[2].message = "heartbeat failure".to_owned();
        let expected = [
            Expected::host("manager1").as_manager(),
            Expected::host("worker1"),
            Expected::host("worker1").as_manager(),
            Expected::host("worker2"),
            Expected::id(&NodeId::new("d1")).as_manager(),
            Expected::host("worker9"),
        ];
        assert_eq!(
            pending_reasons(&expected, &nodes),
            [
                "worker1: it is not a manager yet",
                "worker2: its state is Down: heartbeat failure",
                "d1: it is not reachable for the other managers yet",
                "worker9: it is missing from the manager's node list",
            ]
        );
    }

    #[test]
    fn an_old_self_does_not_stand_in_the_way() {
        let nodes = [node("old", "worker1", "down", None), node("new", "worker1", "ready", None)];
        assert!(pending_reasons(&[Expected::host("worker1")], &nodes).is_empty());
        assert_eq!(pending_reasons(&[Expected::id(&NodeId::new("old"))], &nodes).len(), 1);
    }
}

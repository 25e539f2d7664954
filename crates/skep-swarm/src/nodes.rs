//! Queries and updates of nodes through a manager.

use std::time::Duration;

use serde_json::Value;
use skep_context::{Unmet, deadline_after, poll_for};
use skep_engine::filters_json;
use tokio_util::sync::CancellationToken;

use crate::{
    Swarm,
    cause::Cause,
    error::SwarmError,
    local::LocalState,
    node::{Node, NodeId, NodeState},
    retry::{RETRY_INTERVAL, Retry},
    row::{self, NodeRow},
    select::{self, Selector},
    update::NodeUpdate,
};

const LIST: &str = "list the nodes";
const INSPECT: &str = "inspect the node";
const UPDATE: &str = "update the node";
const REMOVE: &str = "remove the node";

impl Swarm {
    /// The swarm's nodes, in the manager's order.
    ///
    /// # Errors
    /// [`SwarmError::Refused`] if this node is not a manager; [`SwarmError::Engine`].
    pub async fn nodes(&self, cancel: &CancellationToken) -> Result<Vec<Node>, SwarmError> {
        self.get("/nodes", LIST, cancel).await
    }

    /// The nodes and this node's own state, queried in parallel.
    async fn nodes_and_local(
        &self,
        cancel: &CancellationToken,
    ) -> Result<(Vec<Node>, LocalState), SwarmError> {
        tokio::try_join!(self.nodes(cancel), self.local(cancel))
    }

    /// The rows of `docker node ls`, in its order.
    ///
    /// # Errors
    /// As [`Swarm::nodes`].
    pub async fn rows(&self, cancel: &CancellationToken) -> Result<Vec<NodeRow>, SwarmError> {
        self.rows_of(&[], cancel).await
    }

    /// As [`Swarm::rows`], but waits until the leader knows the state of every node. A new leader
    /// lists all nodes as `unknown` until they contact it, which takes seconds.
    ///
    /// # Errors
    /// As [`Swarm::nodes`]. Nodes that are still unknown after `patience` are listed as such.
    pub async fn rows_once_heard(
        &self,
        patience: Duration,
        cancel: &CancellationToken,
    ) -> Result<Vec<NodeRow>, SwarmError> {
        let polled = poll_for(
            "the state of each node",
            cancel,
            RETRY_INTERVAL,
            deadline_after(patience),
            async || {
                let rows = self.rows(cancel).await?;
                let unheard = rows.iter().find(|row| row.state == NodeState::Unknown);
                let reason = unheard.map(|row| format!("{} has not reported", row.hostname));
                Ok::<_, SwarmError>(Unmet::continue_if(reason, rows))
            },
        );
        Ok(polled.await?.met().unwrap_or_else(|late| late.seen))
    }

    /// As [`Swarm::rows`], for nodes that match `filters` (the API's: `id`, `label`, `membership`,
    /// `name`, `node.label`, `role`).
    ///
    /// # Errors
    /// As [`Swarm::nodes`].
    pub async fn rows_of(
        &self,
        filters: &[(&str, &str)],
        cancel: &CancellationToken,
    ) -> Result<Vec<NodeRow>, SwarmError> {
        let filters = filters_json(filters);
        let query: &[_] = if filters == "{}" { &[] } else { &[("filters", filters.as_str())] };
        let nodes = async {
            let nodes = self.engine.get_json::<Vec<Node>>("/nodes", query, cancel).await;
            nodes.map_err(|error| SwarmError::of(LIST, error))
        };
        let (nodes, local) = tokio::try_join!(nodes, self.local(cancel))?;
        Ok(row::build_rows(&nodes, &local))
    }

    /// Finds a node.
    ///
    /// # Errors
    /// [`SwarmError::UnknownNode`], [`SwarmError::AmbiguousNode`], and as [`Swarm::nodes`].
    pub async fn node(
        &self,
        selector: &Selector,
        cancel: &CancellationToken,
    ) -> Result<Node, SwarmError> {
        let (nodes, own) = match selector {
            Selector::Own => {
                let (nodes, local) = self.nodes_and_local(cancel).await?;
                (nodes, local.node)
            }
            Selector::Named(_) => (self.nodes(cancel).await?, None),
        };
        select::find(&nodes, selector, own.as_ref()).cloned()
    }

    /// The complete JSON of a node.
    ///
    /// # Errors
    /// As [`Swarm::nodes`].
    pub async fn inspect(
        &self,
        node: &NodeId,
        cancel: &CancellationToken,
    ) -> Result<Value, SwarmError> {
        self.object(INSPECT, node, cancel).await
    }

    /// Changes a node. Edits the engine's JSON, so that unknown fields are kept, and retries if
    /// another client changed the node in between. Returns whether anything changed.
    ///
    /// A new role takes effect later: see [`Swarm::until_role_settled`]. To check whether a
    /// demotion is safe, use [`quorum::judge`](crate::quorum::judge), because the engine only
    /// rejects an immediate loss of the quorum. If the managers are still processing an earlier
    /// role change, this waits and retries.
    ///
    /// # Errors
    /// [`SwarmError::Refused`], with [`Cause::LastManager`] or [`Cause::QuorumLoss`] for a
    /// demotion; [`SwarmError::Engine`].
    pub async fn update(
        &self,
        node: &NodeId,
        update: &NodeUpdate,
        cancel: &CancellationToken,
    ) -> Result<bool, SwarmError> {
        let retry = Retry::new(cancel);
        loop {
            match self.update_once(node, update, cancel).await {
                Err(error) if retry.should_retry(&error).await => {}
                Err(error)
                    if error.cause() == Some(Cause::QuorumLoss)
                        && retry.is_in_time()
                        && self.will_allow_demotion(node, cancel).await =>
                {
                    retry.pause().await;
                }
                ended => return ended,
            }
        }
    }

    async fn update_once(
        &self,
        node: &NodeId,
        update: &NodeUpdate,
        cancel: &CancellationToken,
    ) -> Result<bool, SwarmError> {
        let mut object = self.object(UPDATE, node, cancel).await?;
        if !update.apply(&mut object["Spec"]) {
            return Ok(false);
        }
        let version = object["Version"]["Index"].to_string();
        let path = format!("/nodes/{node}/update");
        self.engine
            .post_json(&path, &[("version", &version)], &object["Spec"], cancel)
            .await
            .map_err(|error| SwarmError::of(UPDATE, error))?;
        Ok(true)
    }

    /// Removes a node from the swarm. Returns whether it existed.
    ///
    /// # Errors
    /// [`SwarmError::Refused`], with [`Cause::MustDemote`] for a manager (even with `force`), or
    /// [`Cause::NotDown`] without `force` for a node that is not down; [`SwarmError::Engine`].
    pub async fn remove(
        &self,
        node: &NodeId,
        force: bool,
        cancel: &CancellationToken,
    ) -> Result<bool, SwarmError> {
        let query: &[_] = if force { &[("force", "true")] } else { &[] };
        match self.engine.delete(&format!("/nodes/{node}"), query, cancel).await {
            Ok(()) => Ok(true),
            Err(error) if matches!(error.api(), Some((404, _))) => Ok(false),
            Err(error) => Err(SwarmError::of(REMOVE, error)),
        }
    }

    async fn object(
        &self,
        action: &'static str,
        node: &NodeId,
        cancel: &CancellationToken,
    ) -> Result<Value, SwarmError> {
        self.get(&format!("/nodes/{node}"), action, cancel).await
    }
}

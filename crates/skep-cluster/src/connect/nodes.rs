//! The engines of a swarm's nodes, as far as this host reaches them.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use skep_context::scaled;
use skep_engine::Engine;
use skep_guest::Guest;
use skep_model::natural;
use skep_service::Services;
use skep_swarm::{Node, NodeId, NodeState};
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError};

/// An engine that takes longer counts as unreachable.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A swarm with the engines of its nodes.
#[derive(Debug, Clone)]
pub struct SwarmAccess {
    pub(crate) manager: Engine,
    pub(crate) cluster: Option<Cluster>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) reached: Vec<NodeEngine>,
}

/// The engine of a node.
#[derive(Debug, Clone)]
pub(crate) struct NodeEngine {
    pub(crate) id: NodeId,
    /// That of its machine, or its host name.
    pub(crate) name: String,
    pub(crate) engine: Engine,
}

impl SwarmAccess {
    /// Connects to the nodes that are machines of `cluster` and not down. Without a cluster, only the manager is reached.
    ///
    /// # Errors
    /// [`ClusterError::Service`] if the manager does not list the nodes.
    pub async fn connect(
        manager: &Engine,
        cluster: Option<&Cluster>,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let mut nodes = Services::new(manager).nodes(cancel).await?;
        nodes.sort_by(|one, other| natural(one.called(), other.called()));
        let own: &Value = &match cluster {
            None => manager.get_json("/info", &[], cancel).await.unwrap_or_default(),
            Some(_) => Value::Null,
        };
        let each = nodes.iter().map(|node| async move {
            let (name, engine) = match cluster {
                None if own["Swarm"]["NodeID"] == node.id.as_str() => {
                    (node.called().to_owned(), manager.clone())
                }
                Some(cluster) if node.state != NodeState::Down => {
                    let machine = cluster.machine_of(node)?;
                    let engine = tokio::time::timeout(
                        scaled(CONNECT_TIMEOUT),
                        cluster.engine(machine, cancel),
                    );
                    (machine.name.to_string(), engine.await.ok()?.ok()?)
                }
                _ => return None,
            };
            Some(NodeEngine { id: node.id.clone(), name, engine })
        });
        let reached = join_all(each).await.into_iter().flatten().collect();
        Ok(Self { manager: manager.clone(), cluster: cluster.cloned(), nodes, reached })
    }

    /// As [`connect`](Self::connect), through any manager of a cluster.
    ///
    /// # Errors
    /// As [`Cluster::manager`] and [`connect`](Self::connect).
    pub async fn of_cluster(
        cluster: &Cluster,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        Self::connect(&Box::pin(cluster.manager(cancel)).await?.0, Some(cluster), cancel).await
    }

    /// Returns a client for the swarm's services.
    pub fn services(&self) -> Services {
        Services::new(&self.manager)
    }

    /// Returns all nodes.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the nodes whose engines are not reached.
    pub fn list_unreached(&self) -> Vec<&Node> {
        self.nodes.iter().filter(|node| self.reached.iter().all(|one| one.id != node.id)).collect()
    }

    /// Returns the engine of a node, by its name or ID.
    pub(crate) fn find_node(&self, text: &str) -> Result<&NodeEngine, ClusterError> {
        let is_meant =
            |name: &str, id: &NodeId| name.eq_ignore_ascii_case(text) || id.as_str() == text;
        self.reached.iter().find(|one| is_meant(&one.name, &one.id)).ok_or_else(|| {
            match self.nodes.iter().find(|node| is_meant(node.called(), &node.id)) {
                Some(node) => ClusterError::refusal(
                    format!("cannot reach the engine of node {}", node.called()),
                    "",
                ),
                None => ClusterError::request(format!("node {text} not found")),
            }
        })
    }

    pub(crate) async fn log_in(
        &self,
        node: &NodeEngine,
        cancel: &CancellationToken,
    ) -> Result<Guest, ClusterError> {
        let cluster = self
            .cluster
            .as_ref()
            .ok_or_else(|| ClusterError::NoLogin { machine: node.name.clone() })?;
        Box::pin(cluster.guest(cluster.machine(&node.name)?, cancel)).await
    }
}

//! The engines of a swarm's nodes, as far as this host reaches them.

use std::{fmt, time::Duration};

use futures_util::future::join_all;
use serde_json::Value;
use skep_context::scaled;
use skep_engine::Engine;
use skep_guest::{Command, Guest, Output};
use skep_model::{Advice, natural};
use skep_service::Services;
use skep_swarm::{Node, NodeId, NodeState};
use tokio_util::sync::CancellationToken;

use super::observation::{Observation, Queries};
use crate::{Cluster, ClusterError, MachineRecord, error::with_causes};

/// An engine that takes longer counts as unreachable.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A swarm with the engines of its nodes.
#[derive(Debug, Clone)]
pub struct SwarmAccess {
    pub manager: Engine,
    pub cluster: Option<Cluster>,
    pub nodes: Vec<Node>,
    pub reached: Vec<NodeEngine>,
}

/// The engine of a node.
#[derive(Debug, Clone)]
pub struct NodeEngine {
    pub id: NodeId,
    /// That of its machine, or its host name.
    pub name: String,
    pub engine: Engine,
}

/// What the nodes of a swarm have answered. Each node is in one of the two lists, so a caller must decide what it means
/// that one is silent.
#[derive(Debug)]
#[must_use]
pub struct NodeAnswers<'a, T> {
    pub answered: Vec<(&'a NodeEngine, T)>,
    pub silent: Vec<SilentNode>,
}

/// A node whose answer is unknown. It is displayed with the reason.
#[derive(Debug)]
pub struct SilentNode {
    pub id: NodeId,
    pub name: String,
    pub silence: Silence,
}

/// Why a node has not answered.
#[derive(Debug)]
pub enum Silence {
    /// It is not a machine of the cluster, so it is never asked.
    Foreign,
    /// The swarm lists it as down.
    Down,
    Unreachable,
    Failed(Box<ClusterError>),
}

impl SilentNode {
    /// Whether it should have answered, and may do so the next time.
    pub fn is_unexpected(&self) -> bool {
        matches!(self.silence, Silence::Unreachable | Silence::Failed(_))
    }

    /// Returns the refusal of an `action` that needs its answer, such as `read the volumes`.
    pub fn refuse(&self, action: &str) -> ClusterError {
        let fix = match self.is_unexpected() {
            true => "run the command again, or restart that machine",
            false => "start its machine, or remove the node",
        };
        ClusterError::refusal(format!("cannot {action}: {self}"), fix)
    }
}

impl fmt::Display for SilentNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match &self.silence {
            Silence::Foreign => write!(f, "skep has no connection to node {name}"),
            Silence::Down => write!(f, "node {name} is down"),
            Silence::Unreachable => write!(f, "node {name} does not respond"),
            Silence::Failed(error) => {
                write!(f, "node {name} has not answered ({})", with_causes(error))
            }
        }
    }
}

impl SwarmAccess {
    /// Connects to the nodes that are machines of `cluster` and not down. Without a cluster, only the manager is reached.
    ///
    /// # Errors
    /// [`ClusterError::Service`] if the manager does not list the nodes; [`ClusterError::Engine`].
    pub async fn connect(
        manager: &Engine,
        cluster: Option<&Cluster>,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let mut nodes = Services::new(manager).nodes(cancel).await?;
        nodes.sort_by(|one, other| natural(one.called(), other.called()));
        let own: &Value = &match cluster {
            None => match manager.get_json("/info", &[], cancel).await {
                // A proxy may forbid this request. Then no node is reached, so all are silent.
                Err(error) if matches!(error.api(), Some((400..500, _))) => Value::Null,
                info => info?,
            },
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
                    // A node that is not reached is silent in every answer.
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
        let observation = Observation::begin(cluster.home());
        observation.ask_early(cluster, Queries::ACCESS);
        let cluster = &observation.include(cluster);
        Self::connect(&Box::pin(cluster.manager(cancel)).await?.0, Some(cluster), cancel).await
    }

    /// Begins an observation, or joins that of the swarm's cluster, and sends the `early` queries. Also returns the swarm
    /// that shares its answers.
    #[doc(hidden)]
    pub fn observe(&self, early: &[Queries]) -> (Observation, Self) {
        let observation = Observation::begin_for(self.cluster.as_ref());
        let mut access = self.clone();
        let nodes = access.reached.iter_mut().map(|node| &mut node.engine);
        for engine in nodes.chain([&mut access.manager]) {
            *engine = engine.observed(observation.responses());
        }
        if let Some(cluster) = &mut access.cluster {
            *cluster = observation.include(cluster);
            early.iter().for_each(|queries| observation.ask_early(cluster, *queries));
        }
        (observation, access)
    }

    /// Refuses a node whose host has lost the name of its machine, which constraints depend on.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`].
    #[doc(hidden)]
    pub fn check_hostname(&self, node: &Node) -> Result<(), ClusterError> {
        let Some(cluster) = self.cluster.as_ref().filter(|one| one.record().driver.adopts_hosts())
        else {
            return Ok(());
        };
        let machine = cluster.machine_of(node).filter(|one| one.name.as_str() != node.hostname);
        let Some(MachineRecord { name, .. }) = machine else { return Ok(()) };
        let text = format!("{name}: its host name has changed to {}", node.hostname);
        let fix = Advice::ThenUp(
            "check that no constraint requires that name".into(),
            cluster.record().name.clone(),
        );
        Err(ClusterError::refusal(text, fix))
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

    /// Asks all nodes at once.
    ///
    /// # Errors
    /// [`ClusterError::Cancelled`].
    pub async fn ask_nodes<'a, T, F: Future<Output = Result<T, ClusterError>>>(
        &'a self,
        cancel: &CancellationToken,
        ask: impl Fn(&'a NodeEngine) -> F,
    ) -> Result<NodeAnswers<'a, T>, ClusterError> {
        let results = join_all(self.reached.iter().map(ask)).await;
        if cancel.is_cancelled() {
            return Err(ClusterError::Cancelled);
        }
        let unreached = self.list_unreached().into_iter().map(|node| {
            let silence = match self.cluster.as_ref().and_then(|cluster| cluster.machine_of(node)) {
                _ if node.state == NodeState::Down => Silence::Down,
                None => Silence::Foreign,
                Some(_) => Silence::Unreachable,
            };
            SilentNode { id: node.id.clone(), name: node.called().into(), silence }
        });
        let mut answers = NodeAnswers { answered: Vec::new(), silent: unreached.collect() };
        for (node, result) in self.reached.iter().zip(results) {
            match result {
                Ok(answer) => answers.answered.push((node, answer)),
                Err(error) => answers.silent.push(SilentNode {
                    id: node.id.clone(),
                    name: node.name.clone(),
                    silence: Silence::Failed(error.into()),
                }),
            }
        }
        Ok(answers)
    }

    /// Returns the engine of a node, by its name or ID.
    pub fn find_node(&self, text: &str) -> Result<&NodeEngine, ClusterError> {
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

    /// Logs in to the machine of a node.
    pub async fn log_in(
        &self,
        node: &NodeEngine,
        cancel: &CancellationToken,
    ) -> Result<Guest, ClusterError> {
        let cluster = self.require_cluster(node)?;
        Box::pin(cluster.guest(cluster.machine(&node.name)?, cancel)).await
    }

    /// Runs a command that is safe to repeat on the machine of a node: see [`Cluster::run_query`].
    ///
    /// # Errors
    /// [`ClusterError::NoLogin`]; as [`Cluster::run_query`].
    #[doc(hidden)]
    pub async fn run_query(
        &self,
        node: &NodeEngine,
        command: &Command,
        cancel: &CancellationToken,
    ) -> Result<Output, ClusterError> {
        let cluster = self.require_cluster(node)?;
        cluster.run_query(cluster.machine(&node.name)?, command, cancel).await
    }

    fn require_cluster(&self, node: &NodeEngine) -> Result<&Cluster, ClusterError> {
        self.cluster.as_ref().ok_or_else(|| ClusterError::NoLogin { machine: node.name.clone() })
    }
}

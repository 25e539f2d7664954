//! Changes of nodes, in any swarm: roles, availability, labels and removal.

use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_data::volumes::plan_moves;
use skep_lifecycle::guard::enforce;
use skep_model::Role;
use skep_swarm::{
    Change as Membership, Node, NodeId, NodeUpdate, Swarm, quorum::judge, select::find,
};

use super::{planned::Change, volumes::claim_nodes};
use crate::{
    executor::Executor,
    operation::{Operation, Order, Phase},
};

/// Nodes of a swarm to change, one after the other.
#[derive(Debug)]
pub struct SelectedNodes {
    swarm: Swarm,
    /// `None` for a swarm of other machines.
    cluster: Option<Cluster>,
    all: Vec<Node>,
    selected: Vec<(String, Node)>,
}

impl SelectedNodes {
    /// Selects nodes of a cluster by name, by the beginning of their ID, or as `self`.
    ///
    /// # Errors
    /// As [`Cluster::settled_nodes`]; [`ClusterError::Swarm`] for an unknown or ambiguous name.
    pub async fn of_cluster(
        cluster: &Cluster,
        names: &[String],
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let (swarm, all) = cluster.settled_nodes(context.cancel).await?;
        Self { swarm, cluster: Some(cluster.clone()), all, selected: Vec::new() }
            .select(names, context)
            .await
    }

    /// As [`of_cluster`](Self::of_cluster), through any manager.
    ///
    /// # Errors
    /// [`ClusterError::Swarm`].
    pub async fn of_swarm(
        swarm: Swarm,
        names: &[String],
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let all = swarm.settled_nodes(context.cancel).await?;
        Self { swarm, cluster: None, all, selected: Vec::new() }.select(names, context).await
    }

    /// Selects one node, whose role is not going to change.
    pub(super) async fn of_id(
        swarm: Swarm,
        cluster: Option<Cluster>,
        id: &NodeId,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let all = swarm.nodes(context.cancel).await?;
        let node = all.iter().find(|node| node.id == *id).cloned();
        let node = node.ok_or_else(|| ClusterError::request(format!("node {id} not found")))?;
        Ok(Self { swarm, cluster, all, selected: vec![(node.called().into(), node)] })
    }

    async fn select(
        mut self,
        names: &[String],
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        for node in self.all.iter().filter(|node| node.is_being_demoted()) {
            context.events.warn(
                node.called(),
                "its demotion has not ended, so it still counts for the quorum",
            );
        }
        let own = self.swarm.local(context.cancel).await?.node;
        for name in names {
            let Ok(plain) = name.parse();
            let selector =
                self.cluster.as_ref().map_or(plain, |one| one.to_selector(name, &self.all));
            let node = find(&self.all, &selector, own.as_ref())?;
            if self.selected.iter().all(|(_, other)| other.id != node.id) {
                self.selected.push((name.clone(), node.clone()));
            }
        }
        // The queried manager comes last: after its demotion it cannot be queried.
        self.selected.sort_by_key(|(_, node)| Some(&node.id) == own.as_ref());
        Ok(self)
    }

    /// The manager that is queried.
    pub fn swarm(&self) -> &Swarm {
        &self.swarm
    }

    /// Each node once, with the name that has selected it, in the order of the changes.
    pub fn nodes(&self) -> &[(String, Node)] {
        &self.selected
    }

    /// Returns a change for each node, to execute in order. Each results in whether the node was different. Before
    /// a drain, the images of the nodes' tasks are copied to the nodes that lack them.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if the swarm would lose its last manager or, unless forced, its quorum.
    pub fn update<'a>(
        &'a self,
        update: &'a NodeUpdate,
        force: bool,
        context: Context<'a>,
    ) -> Result<Vec<Change<'a, bool>>, ClusterError> {
        match update.role {
            Some(Role::Manager) => self.guard(Membership::Promote, force, context)?,
            Some(Role::Worker) => self.guard(Membership::Demote, force, context)?,
            None => {}
        }
        let change = |operation| Change::of_phase(self.create_executor(force, context), operation);
        Ok(self.list_updates(update).into_iter().map(change).collect())
    }

    /// Returns one change that drains all nodes. With `access`, the volumes of services with one task first move to
    /// other nodes, under the same locks: if a copy fails, no node is drained.
    pub fn drain<'a>(
        &'a self,
        access: Option<&'a SwarmAccess>,
        force: bool,
        context: Context<'a>,
    ) -> Change<'a, ()> {
        let change = Change::new(self.create_executor(force, context), move || async move {
            let moves = match access {
                Some(access) => plan_moves(access, &self.targets(), None, context.cancel).await?,
                None => Vec::new(),
            };
            Ok(vec![
                Phase::new(Order::Sequence, moves.into_iter().map(Operation::MoveVolumes)),
                Phase::new(Order::Sequence, self.list_updates(&NodeUpdate::drain())),
            ])
        });
        let nodes = self.selected.iter().map(|(_, node)| node.id.as_str());
        change.claiming(access.map(|access| claim_nodes(access, nodes)).unwrap_or_default())
    }

    fn list_updates(&self, update: &NodeUpdate) -> Vec<Operation> {
        let operation = |(place, (_, node)): (usize, &(String, Node))| {
            // The first operation checks and prepares all of them.
            let batch = if place == 0 { self.targets() } else { vec![node.id.clone()] };
            let machine = self
                .cluster
                .as_ref()
                .and_then(|cluster| Some(cluster.machine_of(node)?.name.clone()));
            Operation::UpdateNode {
                node: Box::new(node.clone()),
                update: update.clone(),
                batch,
                machine,
            }
        };
        self.selected.iter().enumerate().map(operation).collect()
    }

    fn create_executor<'a>(&self, force: bool, context: Context<'a>) -> Executor<'a> {
        let executor = match &self.cluster {
            Some(cluster) => Executor::of_cluster(cluster, context),
            None => Executor::without_cluster(context),
        };
        executor.with_swarm(&self.swarm).with_force(force)
    }

    fn targets(&self) -> Vec<NodeId> {
        self.selected.iter().map(|(_, node)| node.id.clone()).collect()
    }

    /// Returns a change for each node that removes it from the swarm's list.
    ///
    /// # Errors
    /// As [`update`](Self::update).
    pub fn remove<'a>(
        &'a self,
        force: bool,
        context: Context<'a>,
    ) -> Result<Vec<Change<'a, ()>>, ClusterError> {
        self.guard(Membership::Remove, force, context)?;
        let change = |(_, node): &(String, Node)| {
            Change::of_phase(
                self.create_executor(force, context),
                Operation::RemoveNode(Box::new(node.clone())),
            )
        };
        Ok(self.selected.iter().map(change).collect())
    }

    fn guard(
        &self,
        change: Membership,
        force: bool,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        enforce(judge(&self.all, change, &self.targets()), force, context.events)
    }
}

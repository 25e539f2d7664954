//! Changes of nodes, in any swarm: roles, availability, labels and removal.

use skep_context::Context;
use skep_model::Role;
use skep_swarm::{
    Availability, Change as Membership, Node, NodeId, NodeRole, NodeUpdate, Swarm, quorum::judge,
    select::find,
};

use super::Change;
use crate::{
    Cluster, ClusterError,
    guard::{enforce, guard_demotion},
    images::{copy_for_drain, plan_for_drain},
    planner::{ActionPlan, MOVES_CONSTRAINED, MOVES_TASKS},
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
        Self::none(cluster, context).await?.select(names, context).await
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

    /// Selects the node of a machine: the recorded one, because stale nodes may have the same name.
    pub(crate) async fn of_machine(
        cluster: &Cluster,
        machine: &str,
        context: Context<'_>,
    ) -> Result<(Self, NodeId), ClusterError> {
        let nodes = Self::none(cluster, context).await?;
        let own = cluster.machine(machine)?.node.as_ref();
        let node = nodes.all.iter().find(|node| Some(&node.id) == own);
        let node = node.or_else(|| nodes.all.iter().find(|node| node.hostname == machine));
        let node = node.cloned().ok_or_else(|| ClusterError::Request {
            reason: format!("{machine} is no longer a node of the swarm").into(),
        })?;
        let id = node.id.clone();
        Ok((Self { selected: vec![(machine.to_owned(), node)], ..nodes }, id))
    }

    async fn none(cluster: &Cluster, context: Context<'_>) -> Result<Self, ClusterError> {
        let (swarm, all) = cluster.settled_nodes(context.cancel).await?;
        Ok(Self { swarm, cluster: Some(cluster.clone()), all, selected: Vec::new() })
    }

    async fn select(
        mut self,
        names: &[String],
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let own = self.swarm.local(context.cancel).await?.node;
        for name in names {
            let Ok(selector) = name.parse();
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
        let change = |(place, (_, node)): (usize, &'a (String, Node))| {
            // The first change checks and prepares all of them.
            let cluster = self.cluster.as_ref().filter(|_| place == 0);
            let drained = cluster.filter(|_| update.availability == Some(Availability::Drain));
            let check = move || async move {
                match cluster.filter(|_| self.demotes(update)) {
                    Some(cluster) => guard_demotion(cluster, &self.targets(), context).await,
                    None => Ok(()),
                }
            };
            let plan = move || async move {
                check().await?;
                let mut plan = ActionPlan::default();
                if let Some(cluster) = drained {
                    plan.steps = plan_for_drain(cluster, &self.targets(), context).await?;
                }
                plan.steps.extend(steps(node, update));
                Ok(plan)
            };
            Change::new(plan, async move {
                check().await?;
                if let Some(cluster) = drained {
                    copy_for_drain(cluster, &self.targets(), force, context).await?;
                }
                self.update_node(node, update, context).await
            })
        };
        Ok(self.selected.iter().enumerate().map(change).collect())
    }

    /// Updates a node. A change of its role is waited for, because the quorum was judged for one at a time, and a node
    /// must not stop in between.
    async fn update_node(
        &self,
        node: &Node,
        update: &NodeUpdate,
        Context { cancel, .. }: Context<'_>,
    ) -> Result<bool, ClusterError> {
        if let (Some(cluster), Some(Role::Manager)) = (&self.cluster, update.role) {
            cluster.until_demoted(std::slice::from_ref(node), cancel).await;
        }
        let has_changed = self.swarm.update(&node.id, update, cancel).await?;
        if update.role.is_some() {
            self.swarm.until_role_settled(&node.id, cancel).await?;
        }
        if let (Some(cluster), Some(Role::Worker)) = (&self.cluster, update.role)
            && node.is_reachable_manager()
        {
            let demoted = Node { role: NodeRole::Worker, ..node.clone() };
            cluster.until_demoted(&[demoted], cancel).await;
        }
        Ok(has_changed)
    }

    fn demotes(&self, update: &NodeUpdate) -> bool {
        update.role == Some(Role::Worker)
            && self.selected.iter().any(|(_, node)| node.manager.is_some())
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
        let change = |(_, node): &'a (String, Node)| {
            let steps = vec![(format!("- remove node {}", node.called()), "")];
            Change::planned(ActionPlan { steps, ..ActionPlan::default() }, async move {
                self.swarm.remove(&node.id, force, context.cancel).await?;
                Ok(())
            })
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

/// The steps of an update of one node; none for what it has already.
fn steps(node: &Node, update: &NodeUpdate) -> Vec<(String, &'static str)> {
    let name = node.called();
    let mut steps = Vec::new();
    let is_manager = node.manager.is_some();
    match update.role {
        Some(Role::Manager) if !is_manager => {
            steps.push((format!("~ promote {name} to manager"), ""));
        }
        Some(Role::Worker) if is_manager => {
            steps.push((format!("~ demote {name} to worker"), ""));
        }
        _ => {}
    }
    if let Some(to) = update.availability.as_ref().filter(|to| **to != node.availability) {
        let moves = if *to == Availability::Drain { MOVES_TASKS } else { "" };
        steps.push((format!("~ set {name} to {to}"), moves));
    }
    let set = update.label_add.iter().filter(|(key, value)| node.labels.get(*key) != Some(value));
    let set = set.map(|(key, value)| format!(" {key}={value}"));
    let labels: String = set.chain(update.label_rm.iter().map(|key| format!(" -{key}"))).collect();
    if !labels.is_empty() {
        steps.push((format!("~ label {name}{labels}"), MOVES_CONSTRAINED));
    }
    steps
}

//! Nodes that cannot start, because their certificates have expired or their Raft logs are damaged.

use skep_access::{Cluster, ClusterError, MachineRecord, state::readiness::describe_reconnection};
use skep_context::Context;
use skep_lifecycle::machines::reset::reset_node;
use skep_recovery::addresses;
use skep_swarm::LocalState;

/// A node that cannot start.
pub(super) struct BrokenNode<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) machine: &'a MachineRecord,
    pub(super) local: &'a LocalState,
    pub(super) context: Context<'a>,
}

impl BrokenNode<'_> {
    /// Leaves its swarm if that is the running one with this ID, whose managers have all its data. Returns whether it has
    /// left.
    pub(super) async fn leave_to_rejoin(&self, swarm_id: &str) -> Result<bool, ClusterError> {
        let subject = self.cluster.node_subject(self.machine, self.context.cancel).await?;
        if !subject.is_some_and(|subject| subject.contains(swarm_id)) {
            return Ok(false);
        }
        let text = format!("its node cannot start, so it joins again: {}", self.local.problem());
        addresses::remember(self.cluster, self.machine, self.context).await?;
        self.leave(text).await.map(|()| true)
    }

    /// Leaves a swarm that the user replaces. It may have the last copy of the swarm's state, which is saved first.
    pub(super) async fn leave_replaced_swarm(&self) -> Result<(), ClusterError> {
        let archive = self
            .cluster
            .save_swarm_state(self.machine, "swarm-replaced", self.context.cancel)
            .await?;
        self.leave(format!("leaving the old swarm; its state is in {archive} there")).await
    }

    async fn leave(&self, warning: String) -> Result<(), ClusterError> {
        self.context.events.warn(&self.machine.name, warning);
        if !self.local.has_expired() {
            // Only a restart closes the swarm's port, which a manager with a damaged log keeps open.
            self.context.events.announce_steps(&[describe_reconnection(&self.machine.name)]);
        }
        reset_node(self.cluster, &self.machine.name, self.context).await
    }
}

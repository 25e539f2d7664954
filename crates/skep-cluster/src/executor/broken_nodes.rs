//! Nodes that cannot start, because their certificates have expired or their Raft logs are damaged.

use skep_context::Context;
use skep_guest::certificate::restart_engine;
use skep_swarm::{LocalState, Swarm};

use crate::{Cluster, ClusterError, MachineRecord};

/// A node that cannot start.
pub(super) struct BrokenNode<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) machine: &'a MachineRecord,
    pub(super) swarm: &'a Swarm,
    pub(super) local: &'a LocalState,
    pub(super) context: Context<'a>,
}

impl BrokenNode<'_> {
    /// Leaves its swarm if that is the running one with this ID, whose managers have all its data. Returns whether it has
    /// left.
    pub(super) async fn leave_to_rejoin(&self, swarm_id: &str) -> Result<bool, ClusterError> {
        let subject = self.cluster.node_subject(self.machine, self.context.cancel).await;
        if !subject.is_some_and(|subject| subject.contains(swarm_id)) {
            return Ok(false);
        }
        let text = format!("its node cannot start, so it joins again: {}", self.local.problem());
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
        let Context { events, cancel, .. } = self.context;
        events.warn(&self.machine.name, warning);
        self.swarm.leave(true, cancel).await?;
        if self.local.has_expired() {
            return Ok(());
        }
        // A manager that fails on its Raft log keeps the swarm's port open.
        let guest = self.cluster.guest(self.machine, cancel).await?;
        let step = events.step(&self.machine.name, "restarting the engine");
        step.end_with(restart_engine(&guest, cancel).await)?;
        Ok(())
    }
}

//! The wait after operations that change single nodes. Rolling restarts, upgrades, recoveries and operations on whole
//! clusters wait themselves, because their next steps depend on it.

use skep_access::{Cluster, ClusterError, ClusterRecord, state::readiness::NodeWait};
use skep_lifecycle::machines::switch::Power;
use skep_model::{MachineName, MachineState};
use skep_swarm::{Node, NodeState};

use super::{Run, lock};
use crate::operation::Operation;

impl Run<'_> {
    /// Waits until the nodes that operations have changed are ready, and until a leader that they have cost is replaced.
    pub(super) async fn await_changed_nodes(
        &self,
        operations: &[Operation],
    ) -> Result<(), ClusterError> {
        let mut changed = Vec::new();
        let mut stopped = Vec::new();
        let mut needs_check = false;
        for operation in operations {
            match operation {
                Operation::Power { power: Power::On, from: MachineState::Running, .. } => {
                    needs_check = true;
                }
                Operation::Power { machine, power: Power::On, .. }
                | Operation::InitSwarm { machine, .. }
                | Operation::JoinSwarm { machine, .. } => changed.push(machine.clone()),
                Operation::UpdateNode { node, update, machine, .. } if update.role.is_some() => {
                    needs_check = true;
                    changed.extend(machine.clone().filter(|_| node.state != NodeState::Down));
                }
                // `Power::Cut` imitates a failure, and returns at once.
                Operation::Power { power: Power::Off, .. }
                | Operation::LeaveSwarm { .. }
                | Operation::RemoveMachines { .. } => stopped.extend(operation.machines()),
                _ => {}
            }
        }
        if changed.is_empty() && !needs_check && !self.had_leader(&stopped) {
            return Ok(());
        }
        let Some((home, name)) = &self.executor.place else { return Ok(()) };
        // The cluster ends with its last machine.
        let Some(record) = ClusterRecord::load(home, name)? else { return Ok(()) };
        self.await_swarm(&Cluster::new(home, record), &changed, &stopped).await
    }

    /// Whether one of these machines was the leader before this run.
    pub(super) fn had_leader(&self, machines: &[MachineName]) -> bool {
        machines.iter().filter_map(|name| self.cleared.survey.node_of(name)).any(Node::is_leader)
    }

    pub(super) async fn await_swarm(
        &self,
        cluster: &Cluster,
        changed: &[MachineName],
        stopped: &[MachineName],
    ) -> Result<(), ClusterError> {
        if cluster.record().machines.iter().all(|machine| machine.node.is_none()) {
            return Ok(());
        }
        let holds_quorum = lock(&self.locks).holds_quorum(cluster.record());
        let wait = NodeWait::new(cluster, changed, self.executor.context);
        wait.with_quorum_held(holds_quorum).settle(stopped).await
    }
}

//! The wait after operations that change single nodes. Rolling restarts, upgrades, recoveries and operations on whole
//! clusters wait themselves, because their next steps depend on it.

use skep_access::{Cluster, ClusterError, ClusterRecord, state::readiness::NodeWait};
use skep_context::Context;
use skep_lifecycle::machines::switch::Power;
use skep_model::{MachineName, MachineState};
use skep_swarm::{Node, NodeState};

use super::Run;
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
        let was_leader = |name| self.cleared.survey.node_of(name).is_some_and(Node::is_leader);
        if changed.is_empty() && !needs_check && !stopped.iter().any(was_leader) {
            return Ok(());
        }
        let Some((home, name)) = &self.executor.place else { return Ok(()) };
        // The cluster ends with its last machine.
        let Some(record) = ClusterRecord::load(home, name)? else { return Ok(()) };
        await_swarm(&Cluster::new(home, record), &changed, &stopped, self.executor.context).await
    }
}

pub(super) async fn await_swarm(
    cluster: &Cluster,
    changed: &[MachineName],
    stopped: &[MachineName],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if cluster.record().machines.iter().all(|machine| machine.node.is_none()) {
        return Ok(());
    }
    let step = context.events.step("", "waiting for the swarm");
    step.end_with(NodeWait::new(cluster, changed, context).settle(stopped).await)
}

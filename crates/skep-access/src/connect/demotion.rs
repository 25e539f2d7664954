//! Waits for the end of a demotion, before the node is promoted again or stops.
//!
//! The managers apply a demotion at once. The node's engine then stops its manager and requests a worker's
//! certificate, which takes one to two seconds. If the node is promoted in that time, the engine waits for a worker's
//! role that does not come (`superviseManager` in swarmkit's `node/node.go`, twice 16 s), starts as a manager that the
//! others may not know, and can stay like that permanently. The managers' list does not show that, but the role in the
//! node's own certificate does.

use std::{convert::Infallible, time::Duration};

use futures_util::future::join_all;
use skep_context::{break_if, deadline_after, poll_until, scaled};
use skep_model::Role;
use skep_swarm::{Cause, Node, NodeState, Swarm};
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError, MachineRecord};

/// The time limit for an engine, which itself stops waiting after two rounds of 16 s.
pub const ROLE_CHANGE_TIMEOUT: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Cluster {
    /// Returns a manager, and the swarm's nodes without pending demotions. The first manager may be the one
    /// that is being demoted; then another one is queried.
    ///
    /// # Errors
    /// As [`Cluster::manager`] and [`Swarm::nodes`].
    pub async fn settled_nodes(
        &self,
        cancel: &CancellationToken,
    ) -> Result<(Swarm, Vec<Node>), ClusterError> {
        let swarm = Swarm::new(&self.manager(cancel).await?.0);
        match swarm.settled_nodes(cancel).await {
            Err(error) if error.cause() == Some(Cause::NotAManager) => {}
            ended => return Ok((swarm, ended?)),
        }
        let swarm = Swarm::new(&self.manager(cancel).await?.0);
        let nodes = swarm.settled_nodes(cancel).await?;
        Ok((swarm, nodes))
    }

    /// Waits until the nodes that the managers list as workers have a worker's certificate. Skips nodes that are on
    /// none of the cluster's machines, and those whose certificate cannot be read.
    pub async fn until_demoted(&self, nodes: &[Node], cancel: &CancellationToken) {
        // A new leader does not know the state of a node at first, so only those that are down are skipped.
        let workers =
            nodes.iter().filter(|node| node.role == Role::Worker && node.state != NodeState::Down);
        let machines = workers.filter_map(|node| self.machine_of(node));
        join_all(machines.map(|machine| async move {
            let Ok(_) = poll_until(
                cancel,
                POLL_INTERVAL,
                deadline_after(scaled(ROLE_CHANGE_TIMEOUT)),
                async || {
                    Ok::<_, Infallible>(break_if(!matches!(
                        self.has_manager_certificate(machine, cancel).await,
                        Ok(true)
                    )))
                },
            )
            .await;
        }))
        .await;
    }

    /// Returns the machine of a node, if it is one of the cluster's.
    pub fn machine_of(&self, node: &Node) -> Option<&MachineRecord> {
        let machines = &self.record().machines;
        let by_id = machines.iter().find(|machine| machine.node.as_ref() == Some(&node.id));
        by_id.or_else(|| machines.iter().find(|machine| machine.name.as_str() == node.hostname))
    }
}

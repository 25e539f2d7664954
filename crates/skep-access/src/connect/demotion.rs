//! Waits for the end of a demotion, before the node is promoted again or stops.
//!
//! The managers apply a demotion at once. The node's engine then stops its manager and requests a worker's
//! certificate, which takes one to two seconds. If the node is promoted in that time, the engine waits for a worker's
//! role that does not come (`superviseManager` in swarmkit's `node/node.go`, twice 16 s), starts as a manager that the
//! others may not know, and can stay like that permanently. The managers' list does not show that, but the role in the
//! node's own certificate does.

use std::{ops::ControlFlow, time::Duration};

use futures_util::future::join_all;
use skep_context::{Context, Polled, deadline_after, poll_for, scaled};
use skep_model::{Events, MachineState, Role};
use skep_swarm::{Cause, Node, NodeState, Selector, Swarm, SwarmError};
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
    #[deprecated(note = "use `await_demotion`, which reports a demotion that does not end")]
    pub async fn until_demoted(&self, nodes: &[Node], cancel: &CancellationToken) {
        let events = Events::none();
        join_all(nodes.iter().map(|node| self.await_demotion(node, Context::new(&events, cancel))))
            .await;
    }

    /// Waits until a node that the managers list as a worker has a worker's certificate. Skips a node that is on none of
    /// the cluster's running machines, and warns if its certificate cannot be read.
    ///
    /// # Errors
    /// [`SwarmError::NotReady`] if it keeps a manager's certificate; [`ClusterError::Machine`], [`ClusterError::Cancelled`].
    pub async fn await_demotion(
        &self,
        node: &Node,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        // A new leader does not know the state of a node at first, so only one that is down is skipped.
        let is_worker = node.role == Role::Worker && node.state != NodeState::Down;
        let Some(machine) = self.machine_of(node).filter(|_| is_worker) else { return Ok(()) };
        let cancel = context.cancel;
        let driver = self.home().provider(self.record().driver);
        let deadline = scaled(2 * ROLE_CHANGE_TIMEOUT);
        let end = deadline_after(deadline);
        let polled = poll_for("a worker's certificate", cancel, POLL_INTERVAL, end, || async {
            Ok::<_, ClusterError>(match self.has_manager_certificate(machine, cancel).await {
                Ok(false) => ControlFlow::Break(()),
                Ok(true) => ControlFlow::Continue(Ok("it still has a manager's certificate")),
                Err(error) => match driver.states(&self.record().name).await?.get(&machine.name) {
                    Some(MachineState::Running) => ControlFlow::Continue(Err(error)),
                    _ => ControlFlow::Break(()),
                },
            })
        });
        match polled.await? {
            Polled::Met(()) => Ok(()),
            Polled::Late(Ok(reason)) => {
                let waiting = vec![format!("{}: {reason}", machine.name)];
                Err(SwarmError::NotReady { deadline, waiting }.into())
            }
            Polled::Late(Err(error)) => {
                let text = format!("it is unknown whether its engine has become a worker: {error}");
                context.events.warn(&machine.name, text);
                Ok(())
            }
            Polled::Cancelled(_) => Err(ClusterError::Cancelled),
        }
    }

    /// Returns the selector for a user's word. The name of a machine also finds its node after its host was renamed.
    #[doc(hidden)]
    pub fn to_selector(&self, word: &str, nodes: &[Node]) -> Selector {
        let Ok(selector) = word.parse::<Selector>();
        let own = self.record().machine(word).and_then(|machine| machine.node.as_ref());
        let renamed = own.filter(|id| {
            nodes.iter().any(|node| node.id == **id)
                && nodes.iter().all(|node| node.hostname != word)
        });
        renamed.map_or(selector, Selector::from)
    }

    /// Returns the machine of a node, if it is one of the cluster's.
    pub fn machine_of(&self, node: &Node) -> Option<&MachineRecord> {
        let machines = &self.record().machines;
        let by_id = machines.iter().find(|machine| machine.node.as_ref() == Some(&node.id));
        by_id.or_else(|| machines.iter().find(|machine| machine.name.as_str() == node.hostname))
    }
}

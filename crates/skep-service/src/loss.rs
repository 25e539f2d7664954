//! Waits until services have recovered from the loss of a node.

use std::{fmt, time::Duration};

use skep_context::Context;
use skep_model::{Events, listed::with_reasons};
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    drain::{DrainBaseline, DrainOutcome, Stuck},
    error::ServiceError,
};

/// Why services have not recovered.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LossError {
    /// Services that lack tasks at the end of the wait, or cannot get them.
    #[error(fmt = not_recovered)]
    NotRecovered(Vec<Stuck>),
    #[error(transparent)]
    Service(#[from] ServiceError),
}

fn not_recovered(stuck: &[Stuck], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    with_reasons(f, "the services have not recovered", stuck)
}

/// The services on nodes that are about to be lost.
#[derive(Debug, Clone)]
pub struct NodeLoss {
    services: Services,
    before: DrainBaseline,
}

impl Services {
    /// Notes how many tasks the services on these nodes have. Call it before you stop, drain or remove the nodes, which
    /// are named by host name or ID.
    ///
    /// # Errors
    /// [`ServiceError::NoNode`], [`ServiceError::Engine`].
    pub async fn before_loss(&self, nodes: &[&str]) -> Result<NodeLoss, ServiceError> {
        let cancel = CancellationToken::new();
        let known = self.nodes(&cancel).await?;
        let id = |name: &&str| {
            let node =
                known.iter().find(|node| [node.hostname.as_str(), node.id.as_str()].contains(name));
            let missing = || ServiceError::NoNode { name: (*name).to_owned() };
            node.map(|node| node.id.clone()).ok_or_else(missing)
        };
        let ids: Vec<_> = nodes.iter().map(id).collect::<Result<_, _>>()?;
        let (_, before) = self.before_drain(&ids, &cancel).await?;
        Ok(NodeLoss { services: self.clone(), before })
    }
}

impl NodeLoss {
    /// Waits until the nodes have no tasks, and every service that had some has as many running tasks as before. A swarm
    /// replaces the tasks of a node that was cut off after 15 to 30 seconds.
    ///
    /// # Errors
    /// [`LossError`].
    pub async fn recovered(&self, timeout: Duration) -> Result<(), LossError> {
        let (events, cancel) = (Events::none(), CancellationToken::new());
        let context = Context::new(&events, &cancel).within(timeout);
        match self.services.until_drained(&self.before, context).await? {
            DrainOutcome::Drained => Ok(()),
            DrainOutcome::NotDrained(stuck) => Err(LossError::NotRecovered(stuck)),
        }
    }
}

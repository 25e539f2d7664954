//! Keeps a node from rejoining an overlay network just after a migration has made it leave.
//!
//! A node leaves a network when its last task there ends, and tells the other nodes by gossip. If it rejoins while that
//! message is still queued, the engine can lose the new message: memberlist's `queue.go` restarts its IDs when one message
//! replaces the only other one, so a later message overwrites it. The other nodes then ignore this node's tasks until their
//! periodic synchronization, which can take over a minute. Engines 26.1 and 29.7 both have that queue.

use std::{collections::BTreeSet, time::Duration};

use serde_json::Value;
use skep_context::{Context, pause, scaled};

use super::{Stacks, apply::Deployed};
use crate::{ServiceError, converge::may_pass};

/// No request shows the queue, so there is nothing to poll. The engine allows its gossip the same time before it stops a
/// task (`defaultGossipConvergeDelay`).
const GOSSIP_DELAY: Duration = Duration::from_secs(2);

/// The limit of the delay on a slow host.
const MAX_GOSSIP_DELAY: Duration = Duration::from_secs(10);

impl Stacks {
    /// Allows time for gossip if the end of a migration makes a node leave a network.
    pub(super) async fn await_gossip(
        &self,
        migration: &Deployed,
        context: Context<'_>,
    ) -> Result<(), ServiceError> {
        let services = self.services();
        let list_tasks = |filter| async move {
            services.listed("/tasks", &[filter], "list the tasks", context.cancel).await
        };
        let found = tokio::try_join!(
            services.nodes(context.cancel),
            list_tasks(("service", migration.id.as_str())),
            list_tasks(("desired-state", "running")),
        );
        let must_wait = match found {
            Ok((nodes, ended, others)) => nodes.len() > 1 && leaves_network(&ended, &others),
            Err(error) if may_pass(&error) => true,
            Err(error) => return Err(error),
        };
        if must_wait {
            let step = context.events.step(&migration.name, "waiting for the overlay network");
            pause(context.cancel, scaled(GOSSIP_DELAY).min(MAX_GOSSIP_DELAY)).await;
            step.done();
        }
        Ok(())
    }
}

/// Returns whether one of the `ended` tasks had a network in which its node runs none of the `others`.
fn leaves_network(ended: &[Value], others: &[Value]) -> bool {
    let running = others.iter().filter(|task| task["Status"]["State"] == "running");
    let kept: BTreeSet<_> = running.flat_map(list_attachments).collect();
    ended.iter().flat_map(list_attachments).any(|attachment| !kept.contains(&attachment))
}

/// Returns the ID of a task's node with the ID of each of its networks.
fn list_attachments(task: &Value) -> impl Iterator<Item = (&str, &str)> {
    let networks = task["Spec"]["Networks"].as_array().into_iter().flatten();
    networks.filter_map(|network| task["NodeID"].as_str().zip(network["Target"].as_str()))
}

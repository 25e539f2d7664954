//! Waits for the election that follows the restart of a leader that returns locked.
//!
//! The other managers miss their leader only after 10 to 20 s. Until then their engines answer no query about the
//! swarm, so the next command would take them for lost.

use skep_access::state::survey::{ELECTION_TIMEOUT, Survey};
use skep_context::{Context, scaled};
use skep_model::MachineName;
use skep_swarm::{Node, Quorum, Swarm};

/// Waits for a new leader if the former one is among the `locked` machines, and the other managers are a quorum. The
/// restart itself is done, so only the step can fail.
pub async fn await_election(before: &Survey, locked: &[MachineName], context: Context<'_>) {
    let leader = locked.iter().find(|name| before.node_of(name).is_some_and(Node::is_leader));
    let Some(swarm) = leader.and_then(|name| before.swarm_of(name)) else { return };
    let others = swarm.managers.iter().filter(|name| !locked.contains(name));
    let engines: Vec<_> = others.filter_map(|name| before.engine(name)).collect();
    if !(Quorum { reachable: engines.len(), ..swarm.quorum() }).is_there() {
        return;
    }
    let Some(engine) = engines.first() else { return };
    let step = context.events.step("", "waiting for a leader election");
    match Swarm::new(engine).nodes_once_led(scaled(ELECTION_TIMEOUT), context.cancel).await {
        Ok(_) => step.done(),
        Err(error) => step.failed(error.to_string()),
    }
}

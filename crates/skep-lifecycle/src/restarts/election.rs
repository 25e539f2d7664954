//! Waits for the election that follows the restart of a leader that returns locked.
//!
//! The other managers miss their leader only after 10 to 20 s. Until then their engines answer no query about the
//! swarm, so the next command would take them for lost.

use skep_access::{
    ClusterError,
    state::survey::{ELECTION_TIMEOUT, Survey},
};
use skep_context::{Context, scaled};
use skep_model::MachineName;
use skep_swarm::{Node, Quorum, Swarm};

/// Waits for a new leader if the former one is among the `locked` machines, and the other managers are a quorum.
///
/// # Errors
/// [`ClusterError::Swarm`] if they elect none in time.
pub async fn require_election(
    before: &Survey,
    locked: &[MachineName],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let leader = locked.iter().find(|name| before.node_of(name).is_some_and(Node::is_leader));
    let Some(swarm) = leader.and_then(|name| before.swarm_of(name)) else { return Ok(()) };
    let others = swarm.managers.iter().filter(|name| !locked.contains(name));
    let engines: Vec<_> = others.filter_map(|name| before.engine(name)).collect();
    if !(Quorum { reachable: engines.len(), ..swarm.quorum() }).is_there() {
        return Ok(());
    }
    let Some(engine) = engines.first() else { return Ok(()) };
    let step = context.events.step("", "waiting for a leader election");
    step.end_with(
        Swarm::new(engine).nodes_once_led(scaled(ELECTION_TIMEOUT), context.cancel).await,
    )?;
    Ok(())
}

/// As [`require_election`], but only the step fails.
#[deprecated(note = "use `require_election`")]
pub async fn await_election(before: &Survey, locked: &[MachineName], context: Context<'_>) {
    drop(require_election(before, locked, context).await);
}

//! Drains nodes for restarts of their engines, and restores their availability.
//!
//! The previous availability is in the store while a node is drained. If a command is killed
//! meanwhile, the next one restores it.

use std::{ops::ControlFlow, time::Duration};

use skep_access::{
    Cluster, ClusterError, MachineRecord,
    store::marks::{self, Drained},
};
use skep_context::{Context, Polled, deadline_after, poll_for, scaled};
use skep_model::{Advice, Events, Reason};
use skep_service::{Services, api::Id, drain::DrainOutcome};
use skep_swarm::{Availability, NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

use super::workload::query_error;

/// Timeout for a manager to respond and restore a node's availability.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Drains a node, and waits until its tasks run elsewhere. Those of `staying` only stop.
pub(crate) async fn drain_node(
    cluster: &Cluster,
    machine: &MachineRecord,
    node: &Id,
    availability: &Availability,
    staying: &[Id],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let Context { events, cancel, .. } = context;
    let (engine, _) = cluster.manager(cancel).await?;
    let services = Services::new(&engine);
    let target = [node.clone()];
    let (_, mut before) = services.before_drain(&target, cancel).await.map_err(query_error)?;
    staying.iter().for_each(|service| before.allow_to_stop(service));
    if *availability != Availability::Drain {
        let availability = availability.clone();
        marks::drained(&cluster.files(&machine.name)).set(Drained { availability })?;
        skep_access::team::publish_state(cluster.home(), &cluster.record().name).await?;
    }
    let step = events.step(&machine.name, "draining");
    step.end_with(Swarm::new(&engine).update(node, &NodeUpdate::drain(), cancel).await)?;
    match services.until_drained(&before, context).await.map_err(query_error)? {
        DrainOutcome::Drained => Ok(()),
        DrainOutcome::NotDrained(stuck) => {
            let stuck: Vec<_> = stuck.iter().map(ToString::to_string).collect();
            let reason = format!(
                "its tasks cannot move to other nodes, so its engine was not restarted: {}",
                stuck.join("; ")
            );
            Err(ClusterError::Request { reason: reason.into() })
        }
    }
}

/// Restores the availability that a node had before it was drained. This is not interrupted
/// together with the command, but has a timeout.
pub(crate) async fn give_back(
    cluster: &Cluster,
    machine: &MachineRecord,
    events: &Events,
) -> Result<(), ClusterError> {
    let mark = marks::drained(&cluster.files(&machine.name));
    let Some(before) = mark.get()? else { return Ok(()) };
    let cancel = CancellationToken::new();
    let step = events.step(&machine.name, format!("availability {} again", before.availability));
    let end = deadline_after(scaled(RESTORE_TIMEOUT));
    let back = poll_for(
        "the former availability",
        &cancel,
        RETRY_INTERVAL,
        end - RETRY_INTERVAL,
        || async {
            let tried = async {
                let (engine, _) = cluster.manager(&cancel).await?;
                let swarm = Swarm::new(&engine);
                let nodes = swarm.nodes(&cancel).await?;
                let own = nodes.iter().filter(|node| {
                    (node.hostname == machine.name.as_str()
                        || Some(&node.id) == machine.node.as_ref())
                        && node.availability == Availability::Drain
                });
                let update = NodeUpdate {
                    availability: Some(before.availability.clone()),
                    ..NodeUpdate::default()
                };
                for node in own {
                    swarm.update(&node.id, &update, &cancel).await?;
                }
                Ok::<_, ClusterError>(())
            };
            match tokio::time::timeout_at(end, tried).await {
                Ok(tried) => Ok(tried.map_or_else(ControlFlow::Continue, ControlFlow::Break)),
                Err(_elapsed) => {
                    let reason = Reason::new("no manager responded in time", Advice::Activate);
                    Err(ClusterError::Request { reason })
                }
            }
        },
    );
    step.end_with(back.await.and_then(Polled::met))?;
    Ok(mark.clear()?)
}

/// Restores the availability of nodes that a killed command has left drained. Without such nodes, no engine is queried.
///
/// # Errors
/// [`ClusterError::Store`], [`ClusterError::NoManager`], [`ClusterError::Swarm`];
/// [`ClusterError::Request`] if no manager responds in time.
pub async fn restore_availability(
    cluster: &Cluster,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    for machine in &cluster.record().machines {
        give_back(cluster, machine, context.events).await?;
    }
    Ok(())
}

/// Restores availabilities as above, with a warning instead of an error.
pub async fn try_to_restore(cluster: &Cluster, context: Context<'_>) {
    if let Err(error) = restore_availability(cluster, context).await {
        let text = format!("a node is still drained by an interrupted command: {error}");
        context.events.warn("", Reason::about(text, &error));
    }
}

/// Earlier name of [`restore_availability`].
#[doc(hidden)]
#[deprecated(note = "use `restore_availability`")]
pub async fn put_back(cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
    restore_availability(cluster, context).await
}

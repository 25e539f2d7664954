//! Separates a clone from its original: its CA, its join tokens, its schedules and its backups.

use skep_access::{Cluster, ClusterError, ClusterRecord, store::marks};
use skep_context::Context;
use skep_engine::Engine;
use skep_node::{
    alerts::WATCHER_SERVICE,
    schedule::{COPY, HOLD_LABEL, is_scheduled},
};
use skep_service::Services;
use skep_swarm::{NodeUpdate, Swarm};
use tokio_util::sync::CancellationToken;

/// Rotates the CA and join tokens of a clone's swarm, unless they are its own already. The managers
/// renew the nodes' certificates one by one, while services keep running. `manager` saves the search for one.
/// Any clone also stops running the scheduled jobs of its original.
pub async fn renew_secrets(
    cluster: &Cluster,
    manager: Option<Engine>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let mark = marks::clone(cluster.home(), &cluster.record().name);
    if !mark.is_set() && !cluster.record().shares_secrets {
        return Ok(());
    }
    let engine = match manager {
        Some(engine) => engine,
        None => cluster.manager(context.cancel).await?.0,
    };
    if Services::new(&engine)
        .list(context.cancel)
        .await?
        .iter()
        .any(|one| is_scheduled(&one.spec) || one.spec.name == WATCHER_SERVICE)
    {
        hold_copy(&engine, context.cancel).await?;
    }
    mark.clear()?;
    if !cluster.record().shares_secrets {
        return Ok(());
    }
    let step = context.events.step("", "rotating the swarm's CA and join tokens");
    step.end_with(Swarm::new(&engine).renew_secrets(context.cancel).await)?;
    // Another command may have changed the record since it was read; the caller holds the cluster's lock.
    if let Some(mut record) = ClusterRecord::load(cluster.home(), &cluster.record().name)? {
        record.shares_secrets = false;
        record.save(cluster.home())?;
    }
    Ok(())
}

/// Keeps a swarm from running scheduled jobs, from writing backups and from sending alerts.
///
/// # Errors
/// If the manager does not respond.
pub async fn hold_copy(manager: &Engine, cancel: &CancellationToken) -> Result<(), ClusterError> {
    let swarm = Swarm::new(manager);
    let label_add = [(HOLD_LABEL.into(), COPY.into())].into();
    let update = NodeUpdate { label_add, ..NodeUpdate::default() };
    for node in swarm.nodes(cancel).await? {
        swarm.update(&node.id, &update, cancel).await?;
    }
    Ok(Services::new(manager).mark_as_copy(cancel).await?)
}

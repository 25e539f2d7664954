//! Rotation of the CA and join tokens that a clone inherits.

use skep_access::{Cluster, ClusterError, ClusterRecord};
use skep_context::Context;
use skep_engine::Engine;
use skep_service::Services;
use skep_swarm::Swarm;

/// Rotates the CA and join tokens of a clone's swarm, unless they are its own already. The managers
/// renew the nodes' certificates one by one, while services keep running. `manager` saves the search for one.
/// The clone also stops writing the off-site backups of its original.
pub async fn renew_secrets(
    cluster: &Cluster,
    manager: Option<Engine>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if !cluster.record().shares_secrets {
        return Ok(());
    }
    let step = context.events.step("", "rotating the swarm's CA and join tokens");
    let renewed = async {
        let engine = match manager {
            Some(engine) => engine,
            None => cluster.manager(context.cancel).await?.0,
        };
        Services::new(&engine).mark_as_copy(context.cancel).await?;
        Ok::<_, ClusterError>(Swarm::new(&engine).renew_secrets(context.cancel).await?)
    };
    step.end_with(renewed.await)?;
    // Another command may have changed the record since it was read; the caller holds the cluster's lock.
    if let Some(mut record) = ClusterRecord::load(cluster.home(), &cluster.record().name)? {
        record.shares_secrets = false;
        record.save(cluster.home())?;
    }
    Ok(())
}

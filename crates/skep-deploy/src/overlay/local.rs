//! Encrypts the overlay networks of local machines whose traffic all users of the computer can read.
//!
//! No mark records that. The network `ingress` does, so clones and restored swarms follow it too.

use skep_access::{
    Cluster, ClusterError,
    connect::nodes::SwarmAccess,
    store::network::{ENCRYPTED_OPTION, NetworkSettings},
};
use skep_context::Context;
use skep_engine::Engine;
use tokio_util::sync::CancellationToken;

use super::ingress::{await_nodes, find_ingress, list_overlays, replace_ingress};

/// Returns whether the swarm of a node has an encrypted ingress network.
///
/// # Errors
/// [`ClusterError::Engine`].
pub async fn has_encrypted_ingress(
    engine: &Engine,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    let networks = list_overlays(engine, cancel).await?;
    Ok(find_ingress(&networks).is_some_and(|one| !one["Options"][ENCRYPTED_OPTION].is_null()))
}

/// Returns the settings for the new networks of a cluster.
///
/// # Errors
/// [`ClusterError::Store`], [`ClusterError::Engine`].
pub async fn read_settings(
    cluster: &Cluster,
    manager: &Engine,
    cancel: &CancellationToken,
) -> Result<NetworkSettings, ClusterError> {
    let record = cluster.record();
    let mut settings = NetworkSettings::load(cluster.home(), &record.name)?;
    if record.driver.has_open_network() && has_encrypted_ingress(manager, cancel).await? {
        settings.keys.encrypt = Some(true);
    }
    Ok(settings)
}

/// Encrypts the ingress network of a swarm that has only this manager, unless it has services.
///
/// # Errors
/// [`ClusterError::Engine`]; [`ClusterError::Guarded`] if the engine does not follow the change in time.
pub async fn encrypt_ingress(manager: &Engine, context: Context<'_>) -> Result<(), ClusterError> {
    let access = SwarmAccess::connect(manager, None, context.cancel).await?;
    if access.nodes.len() > 1 || !access.services().list(context.cancel).await?.is_empty() {
        return Ok(());
    }
    let mut settings = NetworkSettings::default();
    settings.keys.encrypt = Some(true);
    // An engine that is still creating the first network would keep its namespace.
    if find_ingress(&list_overlays(manager, context.cancel).await?).is_some() {
        await_nodes(&access, true, context).await?;
    }
    replace_ingress(&access, &settings, context).await?;
    await_nodes(&access, true, context).await
}

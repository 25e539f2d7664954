//! Gives the overlay networks of a stack the encryption and the MTU of their cluster.

use skep_access::{
    ClusterError,
    connect::nodes::SwarmAccess,
    store::network::{ENCRYPTED_OPTION, MTU_OPTION, NetworkSettings},
};
use skep_service::stack::Project;
use tokio_util::sync::CancellationToken;

use crate::overlay::list_overlays;

/// Existing networks keep their options, so that older stacks can still be deployed. A revision `is_restored` with the
/// options of today, which it cannot tell from those of its own time.
pub(super) async fn add_options(
    project: &mut Project,
    access: &SwarmAccess,
    is_restored: bool,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let Some(cluster) = &access.cluster else { return Ok(()) };
    let settings = NetworkSettings::load(cluster.home(), &cluster.record().name)?;
    if settings.keys.encrypt.is_none() && settings.keys.mtu.is_none() {
        return Ok(());
    }
    let existing = list_overlays(&access.manager, cancel).await?;
    for network in &mut project.networks {
        let Some(create) = &mut network.create else { continue };
        let Some(known) = existing.iter().find(|one| one["Name"] == *network.name) else {
            settings.add_options(create);
            continue;
        };
        for name in [ENCRYPTED_OPTION, MTU_OPTION] {
            if let Some(options) = create["Options"].as_object_mut().filter(|_| is_restored) {
                options.remove(name);
            }
            if create["Options"][name].is_null() && !known["Options"][name].is_null() {
                create["Options"][name] = known["Options"][name].clone();
            }
        }
    }
    Ok(())
}

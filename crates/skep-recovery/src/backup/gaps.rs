//! Completes an incomplete off-site backup, so that a whole restore starts no service without its data.

use skep_access::ClusterError;
use skep_context::Context;
use skep_data::manager_state::ManagerState;
use skep_deploy::backups::{ListedBackup, Restic, VolumeRecord};

use super::index::Index;
use crate::pins::list_pins;

/// Gives an index the newest copy of each volume that it lacks, and that a service in its `state` mounts. It searches
/// `all` backups back to the last complete one.
pub(super) async fn fill_gaps(
    index: &mut Index,
    state: &ManagerState,
    all: &[ListedBackup],
    restic: &Restic<'_>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let objects = state.read_objects()?;
    let labels = objects.list_labels().unwrap_or_default();
    let mounted = objects.list_mount_sources().unwrap_or_default();
    let pins = list_pins(&labels);
    let nodes = index.to_manifest(state)?.nodes;
    for listed in index.list_older(all) {
        let older = Index::read(restic, listed, context.cancel).await?;
        for volume @ VolumeRecord { name, node: former, .. } in &older.volumes {
            // A pinned volume may have moved since.
            let pinned =
                pins.get(name.as_str()).and_then(|id| nodes.iter().find(|one| one.id == **id));
            let node = pinned.map_or(former, |pinned| &pinned.name);
            let has_copy = |index: &Index| {
                index.volumes.iter().any(|one| one.name == *name && one.node == *node)
            };
            let is_stray = node != former && has_copy(&older);
            if mounted.contains(name)
                && !has_copy(index)
                && !is_stray
                && nodes.iter().any(|one| one.name == *node)
            {
                index.borrow_volume(&older, volume, node);
                let text = format!("volume {node}:{name} comes from backup {}", older.describe());
                context.events.warn("", text);
            }
        }
        for service in index.borrow_dumps(&older) {
            context
                .events
                .warn("", format!("the dump of {service} comes from backup {}", older.describe()));
        }
        if listed.is_complete {
            break;
        }
    }
    Ok(())
}

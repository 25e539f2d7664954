//! Removes the images and the copies of bound files that neither a service nor a rollback needs.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_service::stack::{NO_REGISTRY, Plan, Release};
use tokio_util::sync::CancellationToken;

use super::bind_copies::remove_old_copies;
use crate::{images::list_needed_images, revisions::list_kept_releases};

/// Removes the earlier builds of a plan's services that no rollback needs. One that a stopped container uses stays until a later call.
///
/// # Errors
/// [`ClusterError::Engine`] if the services cannot be listed.
pub async fn remove_old_images(
    access: &SwarmAccess,
    plan: &Plan,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    prune_nodes(access, plan, false, cancel).await
}

/// As [`remove_old_images`]. For a stack that `copies_binds`, it also removes old copies.
pub(crate) async fn prune_nodes(
    access: &SwarmAccess,
    plan: &Plan,
    copies_binds: bool,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let images = plan
        .steps
        .iter()
        .filter_map(|step| step.image())
        .filter(|name| name.starts_with(NO_REGISTRY));
    let repositories =
        BTreeSet::from_iter(images.filter_map(|name| Some(name.rsplit_once(':')?.0)));
    if repositories.is_empty() && !copies_binds {
        return Ok(());
    }
    // Unknown revisions may need anything. The deployment has warned of them.
    let Ok(kept) = Box::pin(list_kept_releases(access, cancel)).await else { return Ok(()) };
    if copies_binds {
        remove_old_copies(access, &kept, cancel).await?;
    }
    remove_builds(access, &repositories, &kept, cancel).await
}

async fn remove_builds(
    access: &SwarmAccess,
    repositories: &BTreeSet<&str>,
    kept: &[Release],
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let needed = &list_needed_images(&access.manager, kept, cancel).await?;
    let each = access.reached.iter().map(|node| async move {
        // A node that does not answer keeps its images until a later call.
        for image in node.engine.images(cancel).await.unwrap_or_default() {
            for name in &image.repo_tags {
                let is_own = name.rsplit_once(':').is_some_and(|(one, tag)| {
                    repositories.contains(one) && !tag.starts_with("build-")
                });
                if is_own && !needed.contains(name) {
                    let _ = node.engine.remove_image(name, false, cancel).await;
                }
            }
        }
    });
    join_all(each).await;
    Ok(())
}

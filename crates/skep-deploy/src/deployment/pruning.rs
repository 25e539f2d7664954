//! Removes the images and the copies of bound files that neither a service nor a rollback needs.

use std::collections::BTreeSet;

use futures_util::future::{OptionFuture, join_all};
use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_engine::{Engine, EngineError};
use skep_service::stack::{NO_REGISTRY, Plan, Release};
use tokio_util::sync::CancellationToken;

use super::bind_copies::remove_old_copies;
use crate::{
    images::list_needed_images,
    revisions::{list_kept_releases, storage},
};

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
    let copies = OptionFuture::from(copies_binds.then(|| remove_old_copies(access, &kept, cancel)));
    let (copies, builds) =
        tokio::join!(copies, remove_builds(access, &repositories, &kept, cancel));
    copies.transpose()?;
    builds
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

/// Removes the images from registries that only the expired revisions of a stack name. An image that cannot be removed
/// now stays in the history's list until a later call.
pub(crate) async fn remove_expired_images(
    access: &SwarmAccess,
    stack: &str,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let mut history = storage::read_history(access, stack, cancel).await?;
    if history.expired_images.is_empty() {
        return Ok(());
    }
    let kept = list_kept_releases(access, cancel).await?;
    let mut needed = list_needed_images(&access.manager, &kept, cancel).await?;
    needed.extend(kept.iter().flat_map(Release::list_all_images).map(str::to_owned));
    // An image that is still needed expires again with its last revision.
    let mut expired = history.expired_images.clone();
    expired.retain(|name| !needed.contains(name));
    if !expired.is_empty() {
        let each = access
            .reached
            .iter()
            .map(|node| remove_pulled(&node.engine, &expired, &needed, cancel));
        let left = join_all(Vec::from_iter(each)).await;
        if access.list_unreached().is_empty() {
            let is_left =
                |name| left.iter().any(|one| one.as_ref().map_or(true, |all| all.contains(&name)));
            expired.retain(|name| is_left(name.clone()));
        }
    }
    if expired == history.expired_images {
        return Ok(());
    }
    history.expired_images = expired;
    storage::write_history(access, history, cancel).await
}

/// Removes the `expired` images of one engine, unless they also have a `needed` name. Returns those that are in use.
async fn remove_pulled(
    engine: &Engine,
    expired: &[String],
    needed: &BTreeSet<String>,
    cancel: &CancellationToken,
) -> Result<Vec<String>, EngineError> {
    let mut kept = BTreeSet::new();
    for name in needed {
        kept.extend(engine.image(name, cancel).await?.map(|image| image.id));
    }
    let mut left = Vec::new();
    for name in expired {
        let Some(image) = engine.image(name, cancel).await? else { continue };
        // A node pulls by the digest, so another program has set any other tag.
        let is_tagged = image
            .repo_tags
            .iter()
            .any(|tag| !tag.contains('@') && !name.starts_with(&format!("{tag}@")));
        if is_tagged || kept.contains(&image.id) {
            continue;
        }
        if engine.remove_image(&image.id, false, cancel).await.is_err() {
            left.push(name.clone());
        }
    }
    Ok(left)
}

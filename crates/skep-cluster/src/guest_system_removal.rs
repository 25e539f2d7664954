//! Removes guest systems from the store's cache and from this host's engine.

use skep_access::{ClusterError, Home};
use skep_context::Context;
use skep_lifecycle::snapshots::guest_systems::{User, users};
use skep_machine::{MachineError, container::GuestImage};
use skep_os::{Entry, OsError, cache};
use tokio_util::sync::CancellationToken;

/// A guest system that cannot be removed.
#[derive(Debug)]
pub struct InUse {
    pub digest: String,
    /// The machines, snapshots and remaining templates that need it.
    pub users: Vec<User>,
}

/// Sorts guest systems, given by prefixes of their digests, so that each follows its templates. Results in the first one
/// that is in use instead.
pub fn order_removal(
    home: &Home,
    mut systems: Vec<String>,
) -> Result<Result<Vec<String>, InUse>, ClusterError> {
    let built = cache::list(&home.layout().os())?;
    let mut users = users(home, &built)?;
    let is_named = |digest: &str| systems.iter().any(|system| digest.starts_with(&**system));
    for entry in &built {
        // Damaged guest systems are always removable, because they must be removed before a rebuild.
        if matches!(entry, Entry::Unfinished { .. }) || !is_named(entry.digest()) {
            continue;
        }
        let mut users = Vec::from_iter(users.remove(entry.digest()).into_iter().flatten());
        users.retain(|user| !matches!(user, User::Template(digest) if is_named(digest)));
        if !users.is_empty() {
            return Ok(Err(InUse { digest: entry.digest().into(), users }));
        }
    }
    let is_template = |system: &String| {
        let mut templates = built.iter().filter(|entry| matches!(entry, Entry::Template(_)));
        templates.any(|template| template.digest().starts_with(&**system))
    };
    systems.sort_by_key(|system| !is_template(system));
    Ok(Ok(systems))
}

/// Guest systems that exist only as images of the Docker Engine: those of other or deleted stores.
pub async fn list_engine_only(
    home: &Home,
    built: &[Entry],
    cancel: &CancellationToken,
) -> Vec<GuestImage> {
    // A host without an engine has none.
    let mut found = home.engine().list_guest_images(cancel).await.unwrap_or_default();
    found.retain(|image| !built.iter().any(|entry| entry.digest().starts_with(&image.digest)));
    found
}

/// Removes a built guest system, and its image from the engine. Returns its digest, or `None` if there is none.
pub async fn remove_built(
    home: &Home,
    prefix: &str,
    context: Context<'_>,
) -> Result<Option<String>, ClusterError> {
    let engine = home.engine();
    let digest = match cache::remove(&home.layout().os(), prefix) {
        Err(OsError::NotFound(_)) => {
            let others = list_engine_only(home, &[], context.cancel).await;
            let mut matching = others.iter().filter(|image| image.digest.starts_with(prefix));
            return match (prefix.is_empty(), matching.next(), matching.next()) {
                (false, Some(image), None) => {
                    engine.remove_guest_image(&image.digest, context.cancel).await?;
                    Ok(Some(image.digest.clone()))
                }
                (false, Some(_), Some(_)) => Err(OsError::Ambiguous(prefix.into()).into()),
                _ => Ok(None),
            };
        }
        other => other?,
    };
    let removed = engine.remove_guest_image(&digest, context.cancel).await;
    if let Err(MachineError::Shared { action, source }) = removed
        && let Some((_, reason)) = source.api()
    {
        context.events.warn("", format!("cannot {action}: {reason}"));
    }
    Ok(Some(digest))
}

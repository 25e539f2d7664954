//! The part of the removal that reaches the images of this host's engine, which only the driver for containers can do.

use skep_access::{ClusterError, Home};
use skep_context::Context;
use skep_machine::{MachineError, container::GuestImage};
use skep_os::{Entry, OsError, cache};
use tokio_util::sync::CancellationToken;

/// Returns the guest systems that exist only as images of the Docker Engine: those of other or deleted stores.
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

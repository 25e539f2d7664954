//! What engines would refuse, for previews.

use skep_access::{
    ClusterError,
    connect::answers::{Answer, Scope, all},
};
use skep_context::Context;
use skep_engine::{Engine, EngineError, image::Image};
use skep_model::{Events, MachineName};
use skep_service::api::Container;
use tokio_util::sync::CancellationToken;

use super::prune::list_service_images;

/// Asks the selected engines, without a step for each.
async fn ask_all<T, F: Future<Output = Result<T, EngineError>>>(
    scope: Scope<'_>,
    ask: impl Fn(Engine) -> F,
) -> Result<Vec<(MachineName, T)>, ClusterError> {
    let context = Context { events: &Events::none(), ..scope.context };
    all(Scope { context, ..scope }.on_engines("", ask).await?)
}

/// Checks that the engines respond, and accept the name of an image.
///
/// # Errors
/// [`ClusterError::Partly`].
pub async fn check_name(scope: Scope<'_>, image: &str) -> Result<(), ClusterError> {
    ask_all(scope, |engine| async move { engine.image(image, scope.context.cancel).await })
        .await
        .map(drop)
}

/// Returns the refusals of [`prune`](super::prune()).
///
/// # Errors
/// [`ClusterError::NoManager`], [`ClusterError::Partly`].
pub async fn check_prune(scope: Scope<'_>) -> Result<(), ClusterError> {
    list_service_images(scope.cluster, scope.context.cancel).await?;
    ask_all(scope, |_| async { Ok(()) }).await.map(drop)
}

/// Returns whether any machine has an image that is about to be removed.
///
/// # Errors
/// [`ClusterError::Partly`], also if containers or other names of the image prevent its removal.
pub async fn check_removal(
    scope: Scope<'_>,
    image: &str,
    force: bool,
) -> Result<bool, ClusterError> {
    let cancel = scope.context.cancel;
    let find = |engine: Engine| async move {
        let Some(found) = engine.image(image, cancel).await? else { return Ok(None) };
        Ok(Some(find_obstacle(&engine, image, &found, force, cancel).await?))
    };
    let answers = ask_all(scope, find).await?.into_iter().filter_map(|(machine, found)| {
        Some(Answer { machine, result: found?.map(ClusterError::request).map_or(Ok(()), Err) })
    });
    Ok(!all(answers.collect())?.is_empty())
}

/// Returns why an engine would not remove `found`, of which `image` is a name or the ID.
async fn find_obstacle(
    engine: &Engine,
    image: &str,
    found: &Image,
    force: bool,
    cancel: &CancellationToken,
) -> Result<Option<String>, EngineError> {
    let is_id =
        found.id.trim_start_matches("sha256:").starts_with(image.trim_start_matches("sha256:"));
    let has_several_names = found.repo_tags.len() > 1;
    // Only the name is removed.
    if !is_id && (force || has_several_names) {
        return Ok(None);
    }
    if has_several_names && !force {
        return Ok(Some(format!("{image} has several names: {}", found.repo_tags.join(", "))));
    }
    // Force overrides only stopped containers.
    let query: &[_] = if force { &[] } else { &[("all", "1")] };
    let containers: Vec<Container> = engine.get_json("/containers/json", query, cancel).await?;
    let user = containers.iter().find(|one| one.image_id == found.id);
    Ok(user.map(|one| format!("container {} uses {image}", one.name())))
}

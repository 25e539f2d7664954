//! What engines would refuse, for previews.

use skep_access::{
    ClusterError,
    connect::answers::{Answer, Scope, all},
};
use skep_context::Context;
use skep_engine::{Engine, EngineError};
use skep_model::{Events, MachineName};
use skep_service::api::Container;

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
/// [`ClusterError::Partly`], also if a container uses an image that would lose its last name, unless that is forced.
pub async fn check_removal(
    scope: Scope<'_>,
    image: &str,
    force: bool,
) -> Result<bool, ClusterError> {
    let cancel = scope.context.cancel;
    let find = |engine: Engine| async move {
        let Some(found) = engine.image(image, cancel).await? else { return Ok(None) };
        if force || found.repo_tags.len() > 1 {
            return Ok(Some(Ok(())));
        }
        let containers: Vec<Container> =
            engine.get_json("/containers/json", &[("all", "1")], cancel).await?;
        let user = containers.iter().find(|one| one.image_id == found.id);
        let refuse = |one: &Container| {
            ClusterError::request(format!("container {} uses {image}", one.name()))
        };
        Ok(Some(user.map(refuse).map_or(Ok(()), Err)))
    };
    let holders = ask_all(scope, find).await?.into_iter();
    let answers = holders.filter_map(|(machine, found)| Some(Answer { machine, result: found? }));
    Ok(!all(answers.collect())?.is_empty())
}

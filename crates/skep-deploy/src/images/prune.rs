//! Removes unused images. An engine only knows its own containers, but any node may get the tasks of a service.

use std::collections::BTreeSet;

use skep_access::{
    Cluster, ClusterError, MachineFailure,
    connect::{
        answers::{Answer, Scope},
        nodes::SwarmAccess,
    },
};
use skep_engine::{Engine, EngineError};
use skep_service::{
    api::{Container, ServiceVersions},
    stack::{PREVIOUS_IMAGE_LABEL, Release},
};
use skep_swarm::LocalNodeState;
use tokio_util::sync::CancellationToken;

use crate::revisions::list_kept_releases;

/// Removes images that no container uses and no service names: those without a name, or `all`. Returns the bytes that each
/// machine has reclaimed.
///
/// # Errors
/// [`ClusterError::NoManager`] if the services of a swarm cannot be listed, before anything is removed;
/// [`ClusterError::NoMachine`]. The errors of single machines are in their answers.
pub async fn prune(scope: Scope<'_>, all: bool) -> Result<Vec<Answer<u64>>, ClusterError> {
    let cancel = scope.context.cancel;
    let named = &list_service_images(scope.cluster, cancel).await?;
    let prune = |engine: Engine| async move { prune_engine(&engine, all, named, cancel).await };
    scope.on_engines("removing images", prune).await
}

/// Returns the images of all services, and those that their rollbacks need.
pub(super) async fn list_service_images(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<BTreeSet<String>, ClusterError> {
    let is_outside = |failure: &MachineFailure| match &failure.error {
        ClusterError::NotManager { local, .. } => local.state == LocalNodeState::Inactive,
        _ => cluster.machine(failure.machine.as_str()).is_ok_and(|one| one.node.is_none()),
    };
    let manager = match cluster.manager(cancel).await {
        Err(ClusterError::NoManager { tried, .. }) if tried.iter().all(is_outside) => {
            return Ok(BTreeSet::new());
        }
        found => found?.0,
    };
    let access = SwarmAccess::connect(&manager, Some(cluster), cancel).await?;
    let kept = Box::pin(list_kept_releases(&access, cancel)).await?;
    list_needed_images(&manager, &kept, cancel).await
}

/// Returns the images of a swarm's services, of their previous versions, and of the `kept` releases.
pub(crate) async fn list_needed_images(
    manager: &Engine,
    kept: &[Release],
    cancel: &CancellationToken,
) -> Result<BTreeSet<String>, ClusterError> {
    let services: Vec<ServiceVersions> = manager.get_json("/services", &[], cancel).await?;
    let specs = services.iter().flat_map(|one| one.previous_spec.iter().chain([&one.spec]));
    let images = specs.map(|spec| &spec.task_template.container_spec.image);
    let earlier = services.iter().filter_map(|one| one.spec.labels.get(PREVIOUS_IMAGE_LABEL));
    let all =
        images.chain(earlier).map(String::as_str).chain(kept.iter().flat_map(Release::list_images));
    // A service may run a plugin instead.
    Ok(all.filter(|name| !name.is_empty()).map(str::to_owned).collect())
}

async fn prune_engine(
    engine: &Engine,
    all: bool,
    named: &BTreeSet<String>,
    cancel: &CancellationToken,
) -> Result<u64, EngineError> {
    let mut kept = BTreeSet::new();
    for name in named {
        kept.extend(engine.image(name, cancel).await?.map(|image| image.id));
    }
    if kept.is_empty() {
        return engine.prune_images(all, cancel).await;
    }
    let containers: Vec<Container> =
        engine.get_json("/containers/json", &[("all", "true")], cancel).await?;
    kept.extend(containers.into_iter().map(|one| one.image_id));
    let before = engine.size_of_images(cancel).await?;
    // Engines list the newest first, so an image goes before the one it is built on.
    for image in engine.images(cancel).await? {
        let has_name = image.repo_tags.iter().any(|name| name != "<none>:<none>");
        if kept.contains(&image.id) || has_name && !all {
            continue;
        }
        // Forced, because it may have several names.
        match engine.remove_image(&image.id, true, cancel).await {
            // Another image is built on it, or a container has just started.
            Err(error) if error.api().is_some_and(|(status, _)| status == 409) => {}
            removed => drop(removed?),
        }
    }
    Ok(before.saturating_sub(engine.size_of_images(cancel).await?))
}

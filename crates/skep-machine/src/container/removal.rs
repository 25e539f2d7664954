//! Lists and removes the resources of a cluster. Uses labels and the engine's IDs, because a name
//! can belong to another owner.

use std::{collections::HashMap, ops::ControlFlow};

use bollard::{
    Docker,
    errors::Error as ApiError,
    models::{ContainerSummary, ContainerSummaryStateEnum},
    query_parameters::{
        ListContainersOptions, ListNetworksOptions, ListVolumesOptions, RemoveContainerOptions,
        RemoveVolumeOptions,
    },
};
use skep_context::{Polled, deadline_after, poll_for, scaled};
use skep_engine::EngineError;
use skep_model::ClusterName;
use skep_store::{Journal, Resource};
use tokio_util::sync::CancellationToken;

use super::{
    ContainerDriver, POLL_INTERVAL, REQUEST_TIMEOUT,
    api::{api_error, gone_is_fine, is_status},
    objects::{self, kind},
};
use crate::MachineError;

/// A resource of a cluster on the host's engine.
#[derive(Debug)]
pub(super) struct LabeledResource {
    pub(super) resource: Resource,
    pub(super) id: String,
}

impl LabeledResource {
    fn new(kind: &str, name: impl Into<String>, id: impl Into<String>) -> Self {
        Self { resource: Resource::new(kind, name), id: id.into() }
    }
}

impl ContainerDriver {
    /// Returns all resources with a cluster's labels, machines before the resources that they use.
    pub(super) async fn list(
        &self,
        cluster: &ClusterName,
    ) -> Result<Vec<LabeledResource>, EngineError> {
        let docker = self.client().await?;
        let filters = Some(objects::cluster_filter(&self.store, cluster));
        let containers =
            ListContainersOptions { all: true, filters: filters.clone(), ..Default::default() };
        let (containers, volumes, networks) = tokio::try_join!(
            docker.list_containers(Some(containers)),
            docker.list_volumes(Some(ListVolumesOptions { filters: filters.clone() })),
            docker.list_networks(Some(ListNetworksOptions { filters })),
        )
        .map_err(api_error("list its containers, volumes and networks"))?;
        let containers = containers.into_iter().filter_map(|found| {
            let name = found.names?.into_iter().next()?;
            Some(LabeledResource::new(kind::CONTAINER, name.trim_start_matches('/'), found.id?))
        });
        let volumes = volumes.volumes.unwrap_or_default().into_iter();
        let volumes =
            volumes.map(|found| LabeledResource::new(kind::VOLUME, &found.name, &found.name));
        let networks = networks.into_iter();
        let networks = networks
            .filter_map(|found| Some(LabeledResource::new(kind::NETWORK, found.name?, found.id?)));
        Ok(containers.chain(volumes).chain(networks).collect())
    }

    /// Removes the `wanted` resources in `found`, and records each in the journal before. Waits for
    /// removals that the engine still executes for an interrupted command.
    pub(super) async fn remove_labelled(
        &self,
        wanted: impl Fn(&Resource) -> bool,
        found: Vec<LabeledResource>,
        journal: &Journal,
    ) -> Result<(), MachineError> {
        let shared = |resource: &Resource| {
            let action = format!("remove {resource}");
            move |source| MachineError::Shared { action, source }
        };
        for LabeledResource { resource, id } in found.iter().filter(|found| wanted(&found.resource))
        {
            journal.going(resource)?;
            let docker = self.client().await.map_err(shared(resource))?;
            if resource.kind == kind::NETWORK {
                self.leave_network(id).await;
            }
            remove_with_retries(docker, &resource.kind, id).await.map_err(shared(resource))?;
        }
        Ok(())
    }
}

/// Returns whether the engine is removing a container, or has failed to. Such a container can only be removed.
pub(super) fn is_leaving(container: &ContainerSummary) -> bool {
    use ContainerSummaryStateEnum::{DEAD, REMOVING};
    matches!(container.state, Some(REMOVING | DEAD))
}

/// Removes a container with its anonymous volumes, even if it is running. Succeeds if it does not exist.
pub(super) async fn remove_container(docker: &Docker, id: &str) -> Result<(), EngineError> {
    remove_with_retries(docker, kind::CONTAINER, id).await
}

/// Retries a removal until it succeeds, fails permanently, or exceeds [`REQUEST_TIMEOUT`].
async fn remove_with_retries(docker: &Docker, what: &str, id: &str) -> Result<(), EngineError> {
    let uncancelled = CancellationToken::new();
    let end = deadline_after(scaled(REQUEST_TIMEOUT));
    let polled = poll_for("a removal", &uncancelled, POLL_INTERVAL, end, || async {
        match remove_once(docker, what, id).await {
            Err(error) if is_transient(docker, what, id, &error).await => {
                Ok(ControlFlow::Continue(error))
            }
            ended => ended.map(ControlFlow::Break),
        }
    });
    gone_is_fine(polled.await.and_then(Polled::met)).map_err(api_error("remove it"))
}

async fn remove_once(docker: &Docker, what: &str, id: &str) -> Result<(), ApiError> {
    match what {
        kind::CONTAINER => {
            let options = RemoveContainerOptions { force: true, v: true, ..Default::default() };
            docker.remove_container(id, Some(options)).await
        }
        kind::VOLUME => docker.remove_volume(id, Some(RemoveVolumeOptions { force: true })).await,
        _ => docker.remove_network(id).await,
    }
}

/// Returns whether an error is temporary: the engine is already removing the resource, for an
/// interrupted command, or the last container that uses it.
async fn is_transient(docker: &Docker, what: &str, id: &str, error: &ApiError) -> bool {
    match what {
        kind::CONTAINER => is_status(error, 409),
        kind::VOLUME => is_status(error, 409) && !is_used(docker, "volume", id).await,
        // Engines before 28 respond with 403 while a container is connected.
        _ => {
            (is_status(error, 403) || is_status(error, 409))
                && !is_used(docker, "network", id).await
        }
    }
}

/// Returns whether a container that is not being removed uses a volume or network. Returns true if
/// this is unknown, because the engine's own error says more.
async fn is_used(docker: &Docker, what: &str, name: &str) -> bool {
    let filters = Some(HashMap::from([(what.to_owned(), vec![name.to_owned()])]));
    let options = ListContainersOptions { all: true, filters, ..Default::default() };
    match docker.list_containers(Some(options)).await {
        Ok(users) => users.iter().any(|user| !is_leaving(user)),
        Err(_) => true,
    }
}

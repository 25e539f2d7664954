//! Whether nodes can get an image from its registry. The login that a service stores may have expired when another node
//! needs the image, and it cannot be read back for a test.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::{join_all, try_join_all};
use secrecy::SecretString;
use serde_json::Value;
use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
    error::with_causes,
};
use skep_context::{Context, scaled};
use skep_engine::{Engine, EngineError};
use skep_model::Advice;
use skep_service::{api::Service, pins::VolumeGroup, spec::image::registry};
use tokio_util::sync::CancellationToken;

use super::FoundImage;

/// A registry that takes longer counts as one without the image.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns whether an engine finds an image in its registry.
pub(crate) async fn is_in_registry(
    engine: &Engine,
    image: &str,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    let path = format!("/distribution/{image}/json");
    match engine.with_deadline(scaled(REGISTRY_TIMEOUT)).get_json::<Value>(&path, &[], cancel).await
    {
        Err(EngineError::Api { .. } | EngineError::Deadline { .. }) => Ok(false),
        found => Ok(found.map(|_| true)?),
    }
}

/// Returns a client with which an engine finds an image in its registry. It only has the `login` if the image needs it.
pub(crate) async fn find_puller(
    engine: &Engine,
    image: &str,
    login: Option<&SecretString>,
    cancel: &CancellationToken,
) -> Result<Option<Engine>, ClusterError> {
    for client in [Some(engine.clone()), login.map(|login| engine.with_registry_auth(login))]
        .into_iter()
        .flatten()
    {
        if is_in_registry(&client, image, cancel).await? {
            return Ok(Some(client));
        }
    }
    Ok(None)
}

/// Refuses to move a service whose image is from a registry, if none of the `takers` has it or can pull it without a login.
///
/// # Errors
/// [`ClusterError::Guarded`], [`ClusterError::Engine`].
pub async fn check_pullable(
    service: &Service,
    takers: &[&NodeEngine],
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let image = &service.spec.task_template.container_spec.image;
    let Some(first) = takers.first().filter(|_| image.contains('@')) else { return Ok(()) };
    let each = takers.iter().map(|node| FoundImage::find(&node.engine, image, cancel));
    if try_join_all(Vec::from_iter(each)).await?.iter().any(Option::is_some)
        || is_in_registry(&first.engine, image, cancel).await?
    {
        return Ok(());
    }
    let nodes = Vec::from_iter(takers.iter().map(|node| node.name.as_str())).join(", ");
    Err(ClusterError::refusal(
        format!(
            "the image of {} is not on {nodes}, and its registry needs a login or does not answer",
            service.spec.name
        ),
        Advice::PullImage(image.clone()),
    ))
}

/// Pulls the private images of `services` on each node that may run them, while the `logins` are valid. A failure is a
/// warning, because the services run, and a drain checks the images again.
pub(crate) async fn spread_private_images(
    access: &SwarmAccess,
    services: Vec<Service>,
    logins: &BTreeMap<String, SecretString>,
    Context { events, cancel, .. }: Context<'_>,
) {
    let mut pulls = BTreeMap::new();
    for service in services {
        let image = service.spec.task_template.container_spec.image.clone();
        let Some(login) = logins.get(registry(&image)).filter(|_| image.contains('@')) else {
            continue;
        };
        let mut group = VolumeGroup::default();
        group.services.push(service);
        for node in &access.reached {
            if access.nodes.iter().any(|one| one.id == node.id && !group.excludes(one)) {
                pulls.insert((image.clone(), &node.name), (&node.engine, login));
            }
        }
    }
    let each = pulls.iter().map(|((image, node), (engine, login))| async move {
        let name = image.split_once('@').map_or(&**image, |(name, _)| name);
        let pull = async {
            if FoundImage::find(engine, image, cancel).await?.is_none()
                && let Some(puller) = find_puller(engine, image, Some(login), cancel).await?
                && puller.has_registry_auth()
            {
                let step = events.step(node.as_str(), format!("pulling {name}"));
                step.end_with(puller.pull_image(image, cancel).await.map_err(ClusterError::from))?;
            }
            Ok::<_, ClusterError>(())
        };
        if let Some(error) = pull.await.err().filter(|error| !error.is_cancelled()) {
            events.warn(
                node.as_str(),
                format!("cannot pull {name} in advance: {}", with_causes(&error)),
            );
        }
    });
    join_all(Vec::from_iter(each)).await;
}

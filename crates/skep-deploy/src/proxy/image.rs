//! Finds a newer image for the proxy, whose service keeps the digest of its first deployment.

use std::time::Duration;

use serde_json::Value;
use skep_access::ClusterError;
use skep_context::scaled;
use skep_engine::Engine;
use skep_service::{
    Services,
    routes::{PROXY_SERVICE, is_entrance},
};
use tokio_util::sync::CancellationToken;

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns `NAME:TAG@DIGEST` if the tag of the proxy's image has moved in its registry. The registry may count the query as
/// a pull.
///
/// # Errors
/// [`ClusterError::Service`], also without a proxy; [`ClusterError::Engine`] if the registry does not answer.
pub async fn find_newer_image(
    manager: &Engine,
    cancel: &CancellationToken,
) -> Result<Option<String>, ClusterError> {
    let client = Services::new(manager);
    let proxy = match client.list(cancel).await?.into_iter().find(|one| is_entrance(&one.spec.name))
    {
        Some(entrance) => entrance,
        None => client.service(PROXY_SERVICE, cancel).await?,
    };
    let Some((name, running)) = split_digest(&proxy.spec.task_template.container_spec.image) else {
        return Ok(None);
    };
    let manager = manager.with_deadline(scaled(REGISTRY_TIMEOUT));
    let found: Value = manager.get_json(&format!("/distribution/{name}/json"), &[], cancel).await?;
    let newer = found["Descriptor"]["digest"].as_str().filter(|digest| *digest != running);
    Ok(newer.map(|digest| format!("{name}@{digest}")))
}

/// Returns `None` for an image without a digest, which is not from a registry, or without a tag to follow.
fn split_digest(image: &str) -> Option<(&str, &str)> {
    let (name, digest) = image.split_once('@')?;
    name.rsplit('/').next()?.contains(':').then_some((name, digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tag_from_a_registry_is_looked_up() {
        let images = ["caddy:2@sha256:1", "localhost/caddy:2", "localhost:5000/caddy@sha256:1"];
        assert_eq!(images.map(split_digest), [Some(("caddy:2", "sha256:1")), None, None]);
    }
}

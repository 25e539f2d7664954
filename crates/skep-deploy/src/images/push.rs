//! Pushes images to a cluster's registry.

use skep_access::{Cluster, ClusterError, ClusterRecord};
use skep_context::Context;
use skep_model::{Advice, Reason};

use super::source::{find_host_image, host_engine};

/// Pushes an image of this host's engine to a cluster's registry. The image keeps its name there, so that services can
/// use it unchanged. Returns that name.
///
/// # Errors
/// [`ClusterError::Request`] if the cluster has no registry, or the image's name has another one;
/// [`ClusterError::Image`], [`ClusterError::Engine`].
pub async fn push(
    cluster: &Cluster,
    image: &str,
    context: Context<'_>,
) -> Result<String, ClusterError> {
    let cancel = context.cancel;
    let Some(own) = &cluster.record().registry else {
        return Err(no_registry_error(cluster.record()));
    };
    let engine = host_engine(cluster.home(), cancel).await?;
    let found = find_host_image(&engine, image, cancel).await?;
    let before = format!("{}/", own.address());
    let name = found.name.strip_prefix(&before).unwrap_or(&found.name).to_owned();
    if name.starts_with("sha256:") || is_of_registry(&name) {
        let text = format!("{image} names another registry: tag it without a registry name");
        return Err(ClusterError::Request { reason: text.into() });
    }
    let step = context.events.step("", format!("pushing {name}"));
    let pushed = async {
        let there = format!("{before}{name}");
        let is_new = found.name != there && engine.image(&there, cancel).await?.is_none();
        engine.tag_image(&found.name, &there, cancel).await?;
        let pushed = engine.push_image(&there, cancel).await;
        if is_new {
            // The name was only needed for the push.
            engine.remove_image(&there, false, cancel).await?;
        }
        Ok::<_, ClusterError>(pushed?)
    };
    step.end_with(pushed.await)?;
    Ok(name)
}

/// Returns whether an image's name includes a registry.
fn is_of_registry(name: &str) -> bool {
    let host = name.split_once('/').map_or("", |(host, _)| host);
    host == "localhost" || host.contains(['.', ':'])
}

fn no_registry_error(record: &ClusterRecord) -> ClusterError {
    let text = format!("cluster {} has no registry", record.name);
    ClusterError::Request { reason: Reason::new(text, Advice::MakeRegistry) }
}

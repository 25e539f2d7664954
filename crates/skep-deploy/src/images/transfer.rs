//! One image of any engine, for the nodes that lack it.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::try_join_all;
use skep_access::{
    ClusterError,
    connect::{answers::Scope, nodes::NodeEngine},
    error::image::ImageError,
};
use skep_context::{Context, scaled};
use skep_engine::{Engine, EngineError};
use skep_machine::HostEngine;
use tokio_util::sync::CancellationToken;

use super::{
    FoundImage, ImageSource, Node,
    delivery::deliver,
    find_host_image,
    names::{can_run, is_same},
    short_digest,
};

/// An engine that takes longer counts as unresponsive.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to this host's engine. Returns `None` if there is none to use, and a reason if it does not answer.
pub(crate) async fn connect_to_host(
    host: &HostEngine,
    cancel: &CancellationToken,
) -> Result<Option<Engine>, &'static str> {
    match tokio::time::timeout(scaled(CONNECT_TIMEOUT), Box::pin(host.connect(cancel))).await {
        Err(_) | Ok(Err(EngineError::Deadline { .. })) => {
            Err("this host's engine does not respond")
        }
        Ok(connected) => Ok(connected.ok()),
    }
}

impl ImageSource {
    /// Returns the [digest](FoundImage::digest) of its image with this name.
    pub(crate) fn find_digest(&self, name: &str) -> Option<String> {
        let wanted = self.wanted().into_iter().find(|one| one.names.contains(&name))?;
        Some(short_digest(wanted.content.to_canonical_json()))
    }
}

/// Replaces images of this host by later builds of the same name on a machine, which they would overwrite. Also returns
/// a warning for each.
pub async fn prefer_later_builds(
    scope: Scope<'_>,
    sources: &[ImageSource],
) -> Result<(Vec<ImageSource>, Vec<String>), ClusterError> {
    let cancel = scope.context.cancel;
    let mut sources = sources.to_vec();
    let mut warnings = Vec::new();
    if !sources.iter().any(|source| matches!(source, ImageSource::Host(_))) {
        return Ok((sources, warnings));
    }
    let nodes = super::inspect_engines(scope, &[]).await?;
    for source in &mut sources {
        let ImageSource::Host(host) = source else { continue };
        let Some(mut latest) = FoundImage::find_on_host(&host.engine, &host.name, cancel).await?
        else {
            continue;
        };
        for (machine, node) in &nodes {
            if let Ok(node) = node
                && node
                    .images
                    .iter()
                    .any(|one| one.id != latest.id && one.repo_tags.contains(&host.name))
                && let Some(own) = FoundImage::find(&node.engine, &host.name, cancel).await?
                && own.digest != latest.digest
                && own.named > latest.current_since()
                && is_same(&own.architecture, &latest.architecture)
            {
                warnings.push(format!(
                    "using {} of {machine}, which is newer than this host's",
                    host.name
                ));
                **host = find_host_image(&node.engine, &host.name, cancel).await?;
                latest = own;
            }
        }
    }
    Ok((sources, warnings))
}

/// Adds the image and the node to an error that says only that a connection has failed.
fn name_silent_node(error: ClusterError, image: &str, node: &str) -> ClusterError {
    let is_silence = match &error {
        ClusterError::Image(ImageError::Stalled { .. } | ImageError::Endless { .. }) => true,
        ClusterError::Engine(cause) => cause.api().is_none() && !error.is_cancelled(),
        _ => false,
    };
    match is_silence {
        true => {
            ImageError::Interrupted { image: image.into(), node: node.into(), source: error.into() }
                .into()
        }
        false => error,
    }
}

/// An image that nodes get, with names.
#[derive(Debug, Clone)]
pub struct ImageTransfer {
    pub(crate) image: FoundImage,
    /// The name with which it travels.
    pub(crate) name: String,
    pub(crate) aliases: BTreeSet<String>,
    pub(crate) to: Vec<NodeEngine>,
}

impl ImageTransfer {
    /// Returns the name of the image.
    pub fn image(&self) -> &str {
        &self.name
    }

    /// Returns the names of the nodes.
    pub fn nodes(&self) -> Vec<&str> {
        self.to.iter().map(|node| node.name.as_str()).collect()
    }

    /// Sends the layers that the nodes lack, and names the image there. Skips nodes that cannot run it.
    pub async fn run(&self, context: Context<'_>) -> Result<(), ClusterError> {
        let Self { image, name, .. } = self;
        let cancel = context.cancel;
        if FoundImage::find(&image.engine, name, cancel)
            .await?
            .is_none_or(|named| named.id != image.id)
        {
            image.engine.tag_image(&image.id, name, cancel).await?;
        }
        let sources =
            [ImageSource::Host(Box::new(find_host_image(&image.engine, name, cancel).await?))];
        let nodes = try_join_all(
            self.to.iter().map(|node| Node::inspect(node.engine.clone(), &sources, cancel)),
        )
        .await?;
        let nodes = self.to.iter().map(|node| node.name.as_str()).zip(&nodes);
        let nodes: Vec<_> =
            nodes.filter(|(_, node)| can_run(&image.architecture, &node.architecture)).collect();
        let lacking: Vec<_> =
            nodes.iter().copied().filter(|(_, node)| node.ids.is_empty()).collect();
        for ((node, _), sent) in lacking.iter().zip(deliver(&sources[0], &lacking, context).await) {
            sent.map_err(|error| name_silent_node(error, name, node))?;
        }
        let each = nodes.iter().map(|(_, node)| async move {
            let known = node.ids.get(&image.id);
            for alias in known.map(|_| name).into_iter().chain(&self.aliases) {
                node.engine.tag_image(known.unwrap_or(name), alias, cancel).await?;
            }
            Ok::<_, ClusterError>(())
        });
        try_join_all(each).await.map(drop)
    }
}

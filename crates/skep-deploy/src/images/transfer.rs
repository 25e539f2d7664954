//! One image of any engine, for the nodes that lack it.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::try_join_all;
use jiff::Timestamp;
use serde_json::Value;
use skep_access::{
    ClusterError,
    connect::{answers::Scope, nodes::NodeEngine},
};
use skep_context::{Context, scaled};
use skep_engine::{Engine, EngineError, image::Content};
use skep_machine::HostEngine;
use tokio_util::sync::CancellationToken;

use super::{
    ImageSource, Node, distribute::send_to_engines, find_host_image, layers::content_digest,
    names::is_same, unneeded_files,
};

/// An engine that takes longer counts as unresponsive.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns twelve hexadecimal digits.
pub fn short_digest(content: impl AsRef<[u8]>) -> String {
    content_digest(content)["sha256:".len()..][..12].to_owned()
}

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

/// An image of an engine.
#[derive(Debug, Clone)]
pub(crate) struct FoundImage {
    engine: Engine,
    id: String,
    pub(crate) architecture: String,
    /// Equal in all engines that have it, unlike the ID.
    pub(crate) digest: String,
    /// Whether it came from a registry, or went to one.
    pub(crate) is_published: bool,
    /// When a build or a user last gave it a name. Loading and pulling do not count.
    named: Option<Timestamp>,
    created: Option<Timestamp>,
}

impl FoundImage {
    pub(crate) async fn find(
        engine: &Engine,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<Option<Self>, EngineError> {
        let found: Value = match engine.get_json(&format!("/images/{name}/json"), &[], cancel).await
        {
            Err(error) if matches!(error.api(), Some((400 | 404, _))) => return Ok(None),
            found => found?,
        };
        let text = |path| found.pointer(path).and_then(Value::as_str).unwrap_or_default();
        let layers = serde_json::from_value(found["RootFS"]["Layers"].clone()).unwrap_or_default();
        Ok(Some(Self {
            engine: engine.clone(),
            id: text("/Id").into(),
            architecture: text("/Architecture").into(),
            digest: short_digest(
                Content::new(text("/Architecture"), layers, &found["Config"]).to_canonical_json(),
            ),
            is_published: !text("/RepoDigests/0").is_empty(),
            named: text("/Metadata/LastTagTime").parse().ok(),
            created: text("/Created").parse().ok(),
        }))
    }

    /// Returns since when its name means it. A build from the cache names an old image.
    pub(crate) fn current_since(&self) -> Option<Timestamp> {
        self.named.max(self.created)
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
        let Some(mut latest) = FoundImage::find(&host.engine, &host.name, cancel).await? else {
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

    /// Sends the layers that the nodes lack, and names the image there.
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
        let lacking = self
            .to
            .iter()
            .map(|node| node.name.as_str())
            .zip(&nodes)
            .filter(|(_, node)| node.ids.is_empty());
        let lacking: Vec<_> = lacking.collect();
        let engines: Vec<_> =
            lacking.iter().map(|(name, node)| ((*name).to_owned(), node.engine.clone())).collect();
        let without = unneeded_files(&sources[0], &lacking, cancel).await;
        send_to_engines(&sources[0], without, &engines, context)
            .await
            .into_iter()
            .try_for_each(|sent| sent)?;
        let each = nodes.iter().map(|node| async move {
            let known = node.ids.get(&image.id);
            for alias in known.map(|_| name).into_iter().chain(&self.aliases) {
                node.engine.tag_image(known.unwrap_or(name), alias, cancel).await?;
            }
            Ok::<_, ClusterError>(())
        });
        try_join_all(each).await.map(drop)
    }
}

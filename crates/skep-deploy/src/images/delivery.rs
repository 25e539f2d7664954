//! Gives engines the images of a source, each with only the layers that it lacks.

use std::{collections::HashSet, fmt::Display, sync::Arc};

use futures_util::future::join_all;
use serde_json::Value;
use skep_access::{ClusterError, connect::hosts::Uplink, error::with_causes};
use skep_context::Context;
use skep_engine::{EngineError, image::ImageStore};
use skep_model::Span;
use tokio_util::sync::CancellationToken;

use super::{
    ImageSource, Node,
    distribute::send_to_engines,
    layers,
    names::is_same,
    oci_index::IndexedImage,
    reading::{LayerPaths, Reading},
    recipient::{Load, Recipient, to_source_error},
    upload::upload_to_hosts,
};

/// Loads the images of `source` on nodes, and returns the result of each. After a failure, its names have not moved.
pub(super) async fn deliver(
    source: &ImageSource,
    nodes: &[(impl Display + Sync, &Node)],
    context: Context<'_>,
) -> Vec<Result<(), ClusterError>> {
    let cancel = context.cancel;
    let start =
        |(name, _): &(_, _)| context.events.step(name, format!("loading {}", source.label()));
    let steps: Vec<Span> = nodes.iter().map(start).collect();
    let spared = join_all(nodes.iter().map(|(_, node)| list_spared(source, node, cancel))).await;
    let paths = match spared.iter().all(HashSet::is_empty) {
        true => Ok(LayerPaths::default()),
        false => {
            steps.iter().for_each(|step| step.progress(source.describe_export()));
            Box::pin(LayerPaths::find(source, &spared, cancel)).await
        }
    };
    let paths = match paths.map_err(Arc::new) {
        Ok(paths) => paths,
        Err(error) => {
            let fail = |step: Span| step.end_with(Err(to_source_error(&error)));
            return steps.into_iter().map(fail).collect();
        }
    };
    let mut recipients = Vec::new();
    for (((_, node), step), spared) in nodes.iter().zip(&steps).zip(&spared) {
        recipients.push(Recipient { node, step, without: paths.select(spared) });
    }
    let excerpt =
        paths.into_excerpt(|path| recipients.iter().any(|one| !one.without.contains(path)));
    let mut loads = Box::pin(send_archive(source, excerpt, &recipients, cancel)).await;
    let mut places = Vec::from_iter(0..nodes.len());
    for is_last in [false, true] {
        let checks = places.iter().map(|&one| lacks_layers(&recipients[one], &loads[one], cancel));
        let mut lacking = join_all(Vec::from_iter(checks)).await.into_iter();
        places.retain(|_| lacking.next().unwrap_or(false));
        for &place in &places {
            let recipient = &mut recipients[place];
            // A host usually keeps the layers of the first attempt, so the second one only has the others.
            let is_partial = !is_last && find_uplink(recipient).is_some();
            recipient.without =
                if is_partial { loads[place].layers.clone() } else { HashSet::new() };
        }
        let again = Vec::from_iter(places.iter().map(|&place| recipients[place].clone()));
        let repeated = Box::pin(send_archive(source, None, &again, cancel)).await;
        for (&place, load) in places.iter().zip(repeated) {
            loads[place].result = load.result;
        }
    }

    let each = nodes.iter().zip(loads).map(|((_, node), load)| finish(node, load, cancel));
    let results = join_all(each).await;
    steps.into_iter().zip(results).map(|(step, result)| step.end_with(result)).collect()
}

/// Compresses the archive for existing hosts. For local machines, that would take longer than it saves.
async fn send_archive(
    source: &ImageSource,
    excerpt: Option<Reading<'_>>,
    recipients: &[Recipient<'_>],
    cancel: &CancellationToken,
) -> Vec<Load> {
    match recipients.iter().find_map(find_uplink) {
        Some(uplink) => {
            upload_to_hosts(source, excerpt, recipients, &uplink.directory, cancel).await
        }
        None => send_to_engines(source, excerpt, recipients, cancel).await,
    }
}

fn find_uplink<'a>(recipient: &Recipient<'a>) -> Option<&'a Uplink> {
    recipient.node.engine.find_resource()
}

/// Returns the IDs of the layers that a node has.
async fn list_spared(
    source: &ImageSource,
    node: &Node,
    cancel: &CancellationToken,
) -> HashSet<String> {
    // Unknown layers are sent.
    let own = layers::of_engine(&node.engine, &node.images, cancel).await.unwrap_or_default();
    layers::unneeded_layers(&source.images(), &own)
}

/// Returns whether a node needs the layers that were left out. containerd's store may have them in another compression,
/// which no request tells in advance. The image would then run, but could be neither exported nor pushed.
async fn lacks_layers(recipient: &Recipient<'_>, load: &Load, cancel: &CancellationToken) -> bool {
    let Recipient { node, without, .. } = recipient;
    if node.store != ImageStore::Containerd || without.is_empty() {
        return false;
    }
    match &load.result {
        Ok(()) => !are_complete(node, &load.images, cancel).await.unwrap_or(false),
        // containerd's words for a missing file: "content digest sha256:…: not found".
        Err(error) => with_causes(error).contains(": not found"),
    }
}

/// Engines before 27.2 do not list an incomplete image, and later ones describe each of its platforms.
async fn are_complete(
    node: &Node,
    images: &[IndexedImage],
    cancel: &CancellationToken,
) -> Result<bool, EngineError> {
    let query = [("all", "1"), ("manifests", "1")];
    let listed: Vec<Value> = node.engine.get_json("/images/json", &query, cancel).await?;
    let is_available = |manifest: &Value| {
        let architecture = manifest["ImageData"]["Platform"]["architecture"].as_str();
        manifest["Available"] == true
            && architecture.is_some_and(|one| is_same(one, &node.architecture))
    };
    Ok(images.iter().all(|image| {
        listed.iter().filter(|one| one["Id"] == image.id).any(|one| {
            one["Manifests"].as_array().is_none_or(|manifests| manifests.iter().any(is_available))
        })
    }))
}

/// Names the images that containerd's store has loaded, or removes what it has kept of a failed load.
async fn finish(node: &Node, load: Load, cancel: &CancellationToken) -> Result<(), ClusterError> {
    for IndexedImage { id, name } in &load.images {
        match (&load.result, name) {
            (Ok(()), Some(name)) => node.engine.tag_image(id, name, cancel).await?,
            // An engine that has not answered would not answer this either.
            (Err(ClusterError::Engine(error)), _)
                if error.api().is_some() && node.images.iter().all(|one| one.id != *id) =>
            {
                // The load's error matters more, and `prune` removes an image without a name.
                let _ = node.engine.remove_image(id, false, cancel).await;
            }
            _ => {}
        }
    }
    load.result
}

#[cfg(test)]
mod tests;

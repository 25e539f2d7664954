//! The images of machines, and which of them are the same.

use std::collections::{HashMap, HashSet};

use futures_util::future::join_all;
use skep_access::{
    ClusterError,
    connect::answers::{Answer, Scope},
};
use skep_engine::image::ImageSummary;
use skep_model::MachineName;

use super::{FoundImage, Node, inspect_engines};

/// Lists the images of each selected machine.
///
/// # Errors
/// [`ClusterError::NoMachine`]. The errors of single machines are in their answers.
pub async fn list(scope: Scope<'_>) -> Result<Vec<Answer<Vec<ImageSummary>>>, ClusterError> {
    let answer = |(machine, node): (MachineName, Result<Node, ClusterError>)| Answer {
        machine,
        result: node.map(|node| node.images),
    };
    Ok(inspect_engines(scope, &[]).await?.into_iter().map(answer).collect())
}

/// As [`list`], with a key for each image. Images of one name have the same key if they have the same content, although
/// their IDs differ between image stores.
///
/// # Errors
/// As [`list`].
pub async fn list_with_keys(
    scope: Scope<'_>,
) -> Result<Vec<Answer<Vec<(ImageSummary, String)>>>, ClusterError> {
    let nodes = inspect_engines(scope, &[]).await?;
    let mut ids = HashMap::<&str, HashSet<&str>>::new();
    for image in nodes.iter().flat_map(|(_, node)| node).flat_map(|node| &node.images) {
        for name in image.repo_tags.iter().filter(|name| *name != "<none>:<none>") {
            ids.entry(name).or_default().insert(&image.id);
        }
    }
    let ambiguous = ids.into_values().filter(|ids| ids.len() > 1).flatten();
    let ambiguous: &HashSet<String> = &ambiguous.map(Into::into).collect();
    let add_keys = async |node: Result<Node, ClusterError>| {
        let Node { engine, images, .. } = node?;
        let mut keyed = Vec::new();
        for image in images {
            let found = match ambiguous.contains(&image.id) {
                true => FoundImage::find(&engine, &image.id, scope.context.cancel).await?,
                false => None,
            };
            let key = found.map_or_else(|| image.id.clone(), |found| found.digest);
            keyed.push((image, key));
        }
        Ok(keyed)
    };
    let (machines, nodes): (Vec<_>, Vec<_>) = nodes.into_iter().unzip();
    let results = join_all(nodes.into_iter().map(add_keys)).await;
    Ok(machines
        .into_iter()
        .zip(results)
        .map(|(machine, result)| Answer { machine, result })
        .collect())
}

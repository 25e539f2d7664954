//! Finds the layers of an archive that need not be sent, because the receiving engine has them.
//!
//! From an archive, an engine only reads the layers that it does not have on top of the same lower layers (moby,
//! `image/tarexport/load.go`). containerd's image store needs an [index](super::oci_index) for that.

use std::collections::HashSet;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use skep_engine::{Engine, EngineError, image::ImageSummary};
use tokio_util::sync::CancellationToken;

use crate::digests::content_digest;

/// A layer of an image in an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layer {
    /// `sha256:` and the digest of its uncompressed content.
    pub id: String,
    /// Its possible path in the archive.
    pub path: String,
}

/// Returns the path of a blob in an archive: `blobs/sha256/abc` for `sha256:abc`.
pub(super) fn blob_path(digest: &str) -> String {
    format!("blobs/{}", digest.replacen(':', "/", 1))
}

/// Returns the layers of each of an engine's images, from the bottom up.
pub(super) async fn of_engine(
    engine: &Engine,
    images: &[ImageSummary],
    cancel: &CancellationToken,
) -> Result<Vec<Vec<String>>, EngineError> {
    let asked: Vec<_> = images.iter().map(|image| engine.image(&image.id, cancel)).collect();
    let found =
        stream::iter(asked).buffer_unordered(engine.concurrency()).try_collect::<Vec<_>>().await?;
    Ok(found.into_iter().flatten().map(|image| image.root_fs.layers).collect())
}

/// Returns the layers of an engine's image with their paths in an archive from the classic store. Since 25.0, these
/// are digests; before, they were the IDs of Docker 1.9 and earlier (moby, `image/v1/imageid.go`). Omits the old ID of the
/// top layer, which depends on the whole image.
pub(super) fn as_saved(ids: &[String]) -> Vec<Layer> {
    let mut layers: Vec<Layer> =
        ids.iter().map(|id| Layer { id: id.clone(), path: blob_path(id) }).collect();
    let mut chain = String::new();
    let mut above = String::new();
    for id in ids.iter().take(ids.len().saturating_sub(1)) {
        chain = if chain.is_empty() { id.clone() } else { content_digest(format!("{chain} {id}")) };
        above = content_digest(format!(
            r#"{{"container_config":{NO_CONFIG},"created":"1970-01-01T00:00:00Z","layer_id":"{chain}"{above}}}"#
        ));
        let name = above.trim_start_matches("sha256:");
        layers.push(Layer { id: id.clone(), path: format!("{name}/layer.tar") });
        above = format!(r#","parent":"{above}""#);
    }
    layers
}

/// The empty configuration of a container.
const NO_CONFIG: &str = r#"{"Hostname":"","Domainname":"","User":"","AttachStdin":false,"AttachStdout":false,"AttachStderr":false,"Tty":false,"OpenStdin":false,"StdinOnce":false,"Env":null,"Cmd":null,"Image":"","Volumes":null,"WorkingDir":"","Entrypoint":null,"OnBuild":null,"Labels":null}"#;

/// Returns the IDs of the layers that an engine does not need. `images` has the layers of each image from the bottom up,
/// `existing` those of the engine's images.
pub(super) fn unneeded_layers(images: &[Vec<&str>], existing: &[Vec<String>]) -> HashSet<String> {
    let mut spared = HashSet::<String>::new();
    let mut needed = HashSet::<&str>::new();
    for layers in images {
        let common = |own: &Vec<String>| {
            layers.iter().zip(own).take_while(|(layer, own)| layer == own).count()
        };
        let (below, above) = layers.split_at(existing.iter().map(common).max().unwrap_or(0));
        spared.extend(below.iter().map(|&layer| layer.to_owned()));
        needed.extend(above);
    }
    // An archive may have the same content twice, the second time as a link to the first.
    spared.retain(|layer| !needed.contains(layer.as_str()));
    spared
}

#[cfg(test)]
mod tests {
    use super::*;

    fn left_out(images: &[&str], existing: &[&str]) -> String {
        let existing: Vec<_> =
            existing.iter().map(|ids| ids.chars().map(String::from).collect()).collect();
        let letters = images.iter().map(|ids| ids.split("").filter(|id| !id.is_empty()));
        let images: Vec<_> = letters.map(Iterator::collect).collect();
        let mut ids: Vec<_> = unneeded_layers(&images, &existing).into_iter().collect();
        ids.sort_unstable();
        ids.concat()
    }

    #[test]
    fn a_layer_is_left_out_where_the_engine_has_it_on_the_same_ones() {
        assert_eq!(left_out(&["abcd"], &["abx", "abc"]), "abc");
        assert_eq!(left_out(&["abcd"], &[]), "");
        assert_eq!(left_out(&["abcd"], &["bcd"]), "", "on other layers");
        // The same content twice, and in another image.
        assert_eq!(left_out(&["aba"], &["ab"]), "b");
        assert_eq!(left_out(&["ab", "xb"], &["ab"]), "a");
    }

    /// From an image of two layers that Docker 20.10.24 has saved.
    #[test]
    fn an_older_engines_names_are_known() {
        let ids = [
            "sha256:93fa80cccdbc7e838c342766e47cbb4056a106965e59d19a83099e1053df82e3",
            "sha256:07425ebb163f0c37c60ed29f8c832afb50dabe4451347ca8a7f6ce40a2beb974",
        ];
        let layers = as_saved(&ids.map(Into::into));
        assert_eq!(layers.len(), 3);
        assert_eq!(layers[2].id, ids[0]);
        let path = "ae60d98b70889db1a522c2e46cbeec2b60023e194e3c6cfc3f3d1d8b3dbdd313/layer.tar";
        assert_eq!(layers[2].path, path);
    }
}

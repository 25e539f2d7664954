//! The `index.json` with which containerd's image store loads an archive (OCI Image Layout v1.1).
//!
//! The store reads the last one in an archive, so skep appends its own, for two reasons:
//!
//! - Without an index, the store needs every layer in the archive. With one, it finds layers by their digests.
//! - The store moves a name before it unpacks the image, and keeps it there if that fails. So the appended index has
//!   no names, and skep adds them afterwards.

use std::{collections::HashMap, io};

use serde_json::{Value, json};
use skep_engine::image::ImageSummary;

use super::{
    ImageSource,
    format::{Manifest, NAME_KEYS, write_tar},
    layers::blob_path,
    names::{familiar_name, full_name},
    tar_filter::Listing,
};
use crate::digests::content_digest;

/// Marks a signature or another file about an image.
const SUBJECT_KEY: &str = "io.containerd.manifest.subject";

const MANIFEST_TYPE: &str = "application/vnd.docker.distribution.manifest.v2+json";
const CONFIG_TYPE: &str = "application/vnd.docker.container.image.v1+json";
const LAYER_TYPE: &str = "application/vnd.docker.image.rootfs.diff.tar";

/// An image of an index.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct IndexedImage {
    /// Its ID in containerd's store.
    pub(super) id: String,
    /// The name that it must get after the load.
    pub(super) name: Option<String>,
}

/// Returns the end of an archive with the new index, and the images in it. `existing` are those of the receiving engine.
pub(super) fn write_index(
    source: &ImageSource,
    listing: &Listing,
    existing: &[ImageSummary],
) -> io::Result<(Vec<u8>, Vec<IndexedImage>)> {
    let mut files = Vec::new();
    let mut index: Value = serde_json::from_slice(&listing.index).unwrap_or_default();
    // Engines before 25 write no index, and some later ones omit an image without a name.
    if !index["manifests"][0].is_object() {
        let entries = convert_manifests(source, listing, &mut files);
        let entries = entries.ok_or_else(|| io::Error::other("the archive is incomplete"))?;
        index = json!({"schemaVersion": 2, "manifests": entries});
    }
    let entries = index["manifests"].as_array_mut().into_iter().flatten();
    let images = entries.filter_map(|entry| take_name(entry, existing)).collect();
    files.push(("oci-layout".into(), json!({"imageLayoutVersion": "1.0.0"}).to_string()));
    files.push(("index.json".into(), index.to_string()));
    Ok((write_tar(&files)?, images))
}

/// Removes the name from an entry of an index. Returns `None` if the entry is not an image.
fn take_name(entry: &mut Value, existing: &[ImageSummary]) -> Option<IndexedImage> {
    let id = entry["digest"].as_str()?.to_owned();
    let Some(annotations) = entry.get_mut("annotations").and_then(Value::as_object_mut) else {
        return Some(IndexedImage { id, name: None });
    };
    if annotations.contains_key(SUBJECT_KEY) {
        return None;
    }
    let name = NAME_KEYS.iter().find_map(|key| annotations.get(*key)?.as_str()).map(familiar_name);
    // No request can add a name with a digest. A name that does not move would leave a second record without a name.
    let name = name.filter(|name| {
        let is_current = existing.iter().any(|one| one.id == id && one.repo_tags.contains(name));
        name.contains(':') && !name.contains('@') && !is_current
    });
    if name.is_some() {
        annotations.retain(|key, _| !NAME_KEYS.contains(&key.as_str()));
    }
    Some(IndexedImage { id, name })
}

/// Returns the entries of an index for the images in `manifest.json`, and adds their manifests to `files`.
fn convert_manifests(
    source: &ImageSource,
    listing: &Listing,
    files: &mut Vec<(String, String)>,
) -> Option<Vec<Value>> {
    let manifests: Vec<Manifest> = serde_json::from_slice(&listing.manifest).ok()?;
    let images = source.images();
    // A repeated layer is a link, which has no size.
    let mut sizes = HashMap::<&str, u64>::new();
    for (ids, manifest) in images.iter().zip(&manifests) {
        for (id, path) in ids.iter().zip(&manifest.layers) {
            let size = sizes.entry(id).or_default();
            *size = *listing.sizes.get(path)?.max(size);
        }
    }
    let describe_layer = |id: &&str| {
        Some(match source.find_compressed(id) {
            Some(blob) => describe(&format!("{LAYER_TYPE}.gzip"), &blob.digest, blob.size),
            None => describe(LAYER_TYPE, id, *sizes.get(id)?),
        })
    };
    let mut entries = Vec::new();
    for ((wanted, ids), manifest) in source.wanted().iter().zip(&images).zip(&manifests) {
        let text = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": describe(CONFIG_TYPE, wanted.id, *listing.sizes.get(&manifest.config)?),
            "layers": ids.iter().map(describe_layer).collect::<Option<Vec<_>>>()?,
        })
        .to_string();
        let digest = content_digest(&text);
        let entry = describe(MANIFEST_TYPE, &digest, text.len() as u64);
        entries.extend(wanted.names.is_empty().then(|| entry.clone()));
        for name in &wanted.names {
            let mut entry = entry.clone();
            entry["annotations"] = json!({NAME_KEYS[0]: full_name(name)});
            entries.push(entry);
        }
        files.push((blob_path(&digest), text));
    }
    Some(entries)
}

fn describe(media_type: &str, digest: &str, size: u64) -> Value {
    json!({"mediaType": media_type, "digest": digest, "size": size})
}

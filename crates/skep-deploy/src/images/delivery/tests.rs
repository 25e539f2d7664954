//! Transfers between the two image stores, with scripted engines.

use std::{collections::BTreeMap, io::Read as _};

use serde_json::json;
use skep_engine::{
    fake::{Answer, FakeEngine},
    image::Bytes,
};
use skep_model::Events;

use super::*;
use crate::digests::content_digest;
use crate::images::{
    archive::Archive,
    find_host_image,
    format::{NAME_KEYS, write_tar},
    layers::{as_saved, blob_path},
    oci_index::write_index,
    tar_filter::TarFilter,
};

const LAYERS: [&str; 2] = ["sha256:base", "sha256:code"];

fn pack(files: &[(&str, String)]) -> Vec<u8> {
    write_tar(&Vec::from_iter(files.iter().map(|(path, text)| ((*path).into(), text.clone()))))
        .unwrap()
}

/// Returns an export of containerd's store, whose layers have these sizes.
fn compressed_export(base: usize, code: usize) -> Vec<u8> {
    let layers = ["blobs/sha256/base-gzip", "blobs/sha256/code-gzip"];
    let entry = json!({"digest": "sha256:new", "annotations": {NAME_KEYS[0]: "localhost/app:1"}});
    pack(&[
        (layers[0], "b".repeat(base)),
        (layers[1], "c".repeat(code)),
        ("index.json", json!({"manifests": [entry]}).to_string()),
        ("manifest.json", json!([{"Config": "config", "Layers": layers}]).to_string()),
    ])
}

async fn host(store: ImageStore, export: Vec<u8>) -> (FakeEngine, ImageSource) {
    let status = (store == ImageStore::Containerd)
        .then_some([["driver-type", "io.containerd.snapshotter.v1"]]);
    let image =
        json!({"Id": "sha256:new", "RepoTags": ["localhost/app:1"], "RootFS": {"Layers": LAYERS}});
    let fake = FakeEngine::start([
        ("GET /info", vec![Answer::Json(200, json!({"DriverStatus": status}))]),
        ("GET /images/localhost/app:1/json", vec![Answer::Json(200, image)]),
        ("GET /images/get", vec![Answer::Bytes(export)]),
    ])
    .await;
    let found = find_host_image(&fake.engine, "localhost/app:1", &CancellationToken::new()).await;
    (fake, ImageSource::Host(Box::new(found.unwrap())))
}

/// Sends an export to containerd's store, which has the base layer. It answers each load with the next of `outputs`, and
/// then lists `listed`. Returns the result, the number of exports, and the requests that change the node.
async fn deliver_to_containerd(
    export: Vec<u8>,
    outputs: &[&str],
    listed: Value,
) -> (Result<(), ClusterError>, usize, Vec<String>) {
    let (host, source) = host(ImageStore::Containerd, export).await;
    let old = json!({"Id": "sha256:old", "RepoTags": ["localhost/app:1"], "RootFS": {"Layers": [LAYERS[0]]}});
    let fake = FakeEngine::start([
        ("GET /images/sha256:old/json", vec![(200, old.clone())]),
        ("GET /images/json", vec![(200, listed)]),
        ("POST /images/load", outputs.iter().map(|text| (200, json!({"stream": text}))).collect()),
        ("POST /images/sha256:new/tag", vec![(201, Value::Null)]),
    ])
    .await;
    let node =
        Node::of(&fake.engine, ImageStore::Containerd, vec![serde_json::from_value(old).unwrap()]);
    let (events, cancel) = (Events::none(), CancellationToken::new());
    let result = deliver(&source, &[("w1", &node)], Context::new(&events, &cancel)).await.remove(0);
    let exports = host.requests().iter().filter(|one| one.starts_with("GET /images/get")).count();
    let changes = fake.requests().into_iter().filter(|one| !one.starts_with("GET"));
    (result, exports, changes.map(|one| one.split('?').next().unwrap().to_owned()).collect())
}

const LOAD: &str = "POST /images/load";
const TAG: &str = "POST /images/sha256:new/tag";

fn listed(is_available: bool) -> Value {
    let manifest = |architecture, is_available| json!({"Available": is_available, "ImageData": {"Platform": {"architecture": architecture}}});
    json!([{"Id": "sha256:new", "Manifests": [manifest("arm64", true), manifest("amd64", is_available)]}])
}

#[tokio::test]
async fn an_image_is_exported_twice_only_if_a_large_layer_is_missing() {
    const LARGE: usize = 33 << 20;
    for (base, code, expected) in [(LARGE, 10, 1), (10, LARGE, 2)] {
        let export = compressed_export(base, code);
        let (result, exports, changes) = deliver_to_containerd(export, &[""], listed(true)).await;
        result.unwrap();
        assert_eq!(exports, expected);
        assert_eq!(changes, [LOAD, TAG]);
    }
}

#[tokio::test]
async fn layers_that_a_store_has_in_another_compression_are_sent_after_all() {
    let missing = "Error unpacking image sha256:new: content digest sha256:base-gzip: not found\n";
    for (output, listed) in [("", listed(false)), ("", json!([])), (missing, listed(true))] {
        let (result, _, changes) =
            deliver_to_containerd(compressed_export(10, 10), &[output, ""], listed).await;
        result.unwrap();
        assert_eq!(changes, [LOAD, LOAD, TAG]);
    }
}

#[tokio::test]
async fn an_image_that_cannot_be_unpacked_is_removed_and_gets_no_name() {
    let full = "Error unpacking image sha256:new: write /a: no space left on device\n";
    let (result, _, changes) =
        deliver_to_containerd(compressed_export(10, 10), &[full], listed(true)).await;
    assert!(with_causes(&result.unwrap_err()).ends_with("no space left on device"));
    assert_eq!(changes, [LOAD, "DELETE /images/sha256:new"]);
}

/// Returns the files that containerd's store receives if it has the base layer, and the images among them.
async fn receive(
    source: &ImageSource,
    export: &[u8],
) -> (BTreeMap<String, String>, Vec<IndexedImage>) {
    let paths = LayerPaths::find(source, &[], &CancellationToken::new()).await.unwrap();
    let mut filter = TarFilter::new(paths.select(&[LAYERS[0].into()].into())).without_end();
    let pieces = export.chunks(100).map(Bytes::copy_from_slice);
    let mut sent: Vec<u8> = pieces.flat_map(|piece| filter.pass(piece)).flatten().collect();
    let (tail, images) = write_index(source, filter.listing(), &[]).unwrap();
    sent.extend(tail);
    let read = |entry: std::io::Result<tar::Entry<'_, _>>| {
        let mut entry = entry.unwrap();
        let mut content = Vec::new();
        entry.read_to_end(&mut content).unwrap();
        (
            entry.path().unwrap().display().to_string(),
            String::from_utf8_lossy(&content).into_owned(),
        )
    };
    (tar::Archive::new(sent.as_slice()).entries().unwrap().map(read).collect(), images)
}

/// Returns the digests and sizes of the parts of an image.
fn list_parts(files: &BTreeMap<String, String>, image: &IndexedImage) -> Vec<String> {
    let manifest: Value = serde_json::from_str(&files[&blob_path(&image.id)]).unwrap();
    let parts = [&manifest["config"]].into_iter().chain(manifest["layers"].as_array().unwrap());
    parts.map(|part| format!("{} {}", part["digest"].as_str().unwrap(), part["size"])).collect()
}

#[tokio::test]
async fn a_compressed_layer_is_left_out_and_the_name_is_held_back() {
    let export = compressed_export(700, 10);
    let (_host, source) = host(ImageStore::Containerd, export.clone()).await;
    let (files, images) = receive(&source, &export).await;
    let expected = ["blobs/sha256/code-gzip", "index.json", "manifest.json", "oci-layout"];
    assert_eq!(Vec::from_iter(files.keys()), expected);
    assert!(!files["index.json"].contains("app"), "{files:?}");
    assert_eq!(
        images,
        [IndexedImage { id: "sha256:new".into(), name: Some("localhost/app:1".into()) }]
    );
}

#[tokio::test]
async fn an_older_engines_export_gets_an_index_with_the_layers_that_are_left_out() {
    let base = as_saved(&LAYERS.map(Into::into)).pop().unwrap().path;
    let manifest = json!([{"Config": "new.json", "Layers": [base, "top/layer.tar"]}]);
    let export = pack(&[
        (&base, "b".repeat(700)),
        ("new.json", "{}".into()),
        ("top/layer.tar", "code".into()),
        ("manifest.json", manifest.to_string()),
    ]);
    let (_host, source) = host(ImageStore::Classic, export.clone()).await;
    let (files, images) = receive(&source, &export).await;
    assert!(!files.contains_key(&base) && files.contains_key("top/layer.tar"), "{files:?}");
    assert_eq!(
        list_parts(&files, &images[0]),
        ["sha256:new 2", "sha256:base 700", "sha256:code 4"]
    );
    assert_eq!(images[0].name.as_deref(), Some("localhost/app:1"));
}

#[tokio::test]
async fn the_index_of_an_archive_names_compressed_layers_by_their_own_digests() {
    let config = json!({"rootfs": {"diff_ids": LAYERS}}).to_string();
    let manifest =
        json!([{"Config": "c", "RepoTags": ["a:1", "b:2"], "Layers": ["base.tar", "code.tgz"]}]);
    let mut export = pack(&[
        ("c", config.clone()),
        ("base.tar", "b".repeat(700)),
        ("code.tgz", "???code".into()),
        ("manifest.json", manifest.to_string()),
    ]);
    let start = export.windows(3).position(|bytes| bytes == b"???").unwrap();
    export[start..][..3].copy_from_slice(b"\x1f\x8b\x08");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), &export).unwrap();
    let source = ImageSource::File(Archive::read(file.path(), file.reopen().unwrap()).unwrap());
    let (files, images) = receive(&source, &export).await;
    assert_eq!(Vec::from_iter(images.iter().flat_map(|image| &image.name)), ["a:1", "b:2"]);
    let expected = [
        format!("{} {}", content_digest(&config), config.len()),
        "sha256:base 700".into(),
        format!("{} 7", content_digest(b"\x1f\x8b\x08code")),
    ];
    assert_eq!(list_parts(&files, &images[0]), expected);
}

#[tokio::test]
async fn the_top_layer_of_an_older_engines_export_is_left_out_too() {
    let layers = ["base/layer.tar", "top/layer.tar"];
    let export = pack(&[
        (layers[0], "base".into()),
        (layers[1], "code".into()),
        ("manifest.json", json!([{"Config": "new.json", "Layers": layers}]).to_string()),
    ]);
    let (_host, source) = host(ImageStore::Classic, export).await;
    let spared = [HashSet::from(LAYERS.map(String::from))];
    let paths = LayerPaths::find(&source, &spared, &CancellationToken::new()).await.unwrap();
    assert_eq!(paths.select(&spared[0]), HashSet::from(layers.map(String::from)));
}

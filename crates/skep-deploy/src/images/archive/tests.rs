//! Archives of both layouts, and damaged ones.

use serde_json::{Value, json};

use super::*;

/// Writes a tar of these files.
fn write(files: &[(&str, Vec<u8>)]) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut tar = tar::Builder::new(file.reopen().unwrap());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, name, content.as_slice()).unwrap();
    }
    tar.into_inner().unwrap();
    file
}

fn open(path: &Path) -> Result<Archive, ArchiveError> {
    Archive::read(path, File::open(path).unwrap())
}

fn bytes(value: &Value) -> Vec<u8> {
    value.to_string().into_bytes()
}

fn docker() -> Vec<(&'static str, Vec<u8>)> {
    vec![
        ("c.json", bytes(&json!({"architecture": "amd64", "os": "linux"}))),
        ("l/layer.tar", vec![7; 4000]),
        (
            "manifest.json",
            bytes(
                &json!([{"Config": "c.json", "RepoTags": ["a:1", "docker.io/b:2"], "Layers": ["l/layer.tar"]}]),
            ),
        ),
    ]
}

fn error(file: &tempfile::NamedTempFile) -> String {
    open(file.path()).unwrap_err().what.to_string()
}

#[test]
fn what_docker_saves_is_known_by_its_configuration() {
    let file = write(&docker());
    let archive = open(file.path()).unwrap();
    let image = &archive.images()[0];
    assert_eq!(image.names, ["a:1", "b:2"]);
    assert_eq!(image.id, content_digest(&docker()[0].1));
    assert_eq!(
        (archive.sent(), image.architecture.as_str()),
        (file.path().metadata().unwrap().len(), "amd64")
    );
}

#[test]
fn an_oci_layout_is_sent_with_a_manifest_engines_read() {
    let own = |digest: &str, annotations: Value| json!({"digest": format!("sha256:{digest}"), "annotations": annotations});
    let platform = |digest: &str, architecture: &str| json!({"digest": format!("sha256:{digest}"), "platform": {"os": "linux", "architecture": architecture}});
    let architecture = crate::images::names::in_go(std::env::consts::ARCH);
    let mut top = own("list", json!({"io.containerd.image.name": "docker.io/library/nginx:1.26"}));
    top["mediaType"] = "application/vnd.oci.image.index.v1+json".into();
    let file = write(&[
        ("oci-layout", bytes(&json!({"imageLayoutVersion": "1.0.0"}))),
        ("index.json", bytes(&json!({"manifests": [top]}))),
        (
            "blobs/sha256/list",
            bytes(
                &json!({"manifests": [platform("other", "riscv64"), platform("mine", architecture)]}),
            ),
        ),
        (
            "blobs/sha256/mine",
            bytes(&json!({"config": {"digest": "sha256:c"}, "layers": [{"digest": "sha256:l"}]})),
        ),
        ("blobs/sha256/c", bytes(&json!({"architecture": architecture, "os": "linux"}))),
        ("blobs/sha256/l", vec![1; 700]),
    ]);
    let archive = open(file.path()).unwrap();
    assert_eq!(archive.images()[0].names, ["nginx:1.26"]);
    // The sent data is a tar archive again, in which an engine finds everything.
    let mut sent = std::fs::read(file.path()).unwrap();
    sent.truncate(usize::try_from(archive.length).unwrap());
    sent.extend(&archive.tail);
    let again = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(again.path(), sent).unwrap();
    let again = open(again.path()).unwrap();
    assert_eq!(again.images(), archive.images());
    assert!(again.tail.is_empty(), "its manifest.json was not found");
}

#[test]
fn an_archive_that_would_fill_the_memory_is_refused() {
    // A name of 6 GB, in a sparse file that needs no disk space.
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::GNULongName);
    header.set_size(6 << 30);
    header.set_cksum();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), header.as_bytes()).unwrap();
    file.as_file().set_len((6 << 30) + 2048).unwrap();
    assert!(error(&file).contains("a header of 6442450944 bytes"), "{}", error(&file));
    // One configuration, referenced by too many images.
    let one = json!({"Config": "c.json", "RepoTags": ["a:1"], "Layers": []});
    let mut files = docker();
    files[2].1 = bytes(&json!(vec![one.clone(); 1001]));
    assert!(error(&write(&files)).contains("more than 1000 images"));
    // A long configuration, referenced by fewer images.
    let long = json!({"architecture": "amd64", "os": "linux", "x": "x".repeat(7 << 20)});
    files[0].1 = bytes(&long);
    files[2].1 = bytes(&json!(vec![one; 20]));
    assert!(error(&write(&files)).contains("more than 67108864 bytes"));
    let mut header = tar::Header::new_gnu();
    header.set_size(u64::MAX);
    header.set_cksum();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), header.as_bytes()).unwrap();
    assert!(open(file.path()).is_err());
}

proptest::proptest! {
    #[test]
    fn no_bytes_make_it_panic(
        content in proptest::collection::vec(proptest::arbitrary::any::<u8>(), 0..600),
        place in 0usize..1024,
    ) {
        // Replaces bytes of a valid archive.
        let file = write(&docker());
        let mut whole = std::fs::read(file.path()).unwrap();
        let end = (place + content.len()).min(whole.len());
        whole[place..end].copy_from_slice(&content[..end - place]);
        std::fs::write(file.path(), whole).unwrap();
        let _ = open(file.path());
    }
}

#[test]
fn an_incomplete_archive_is_refused_with_its_reason() {
    let whole = write(&docker());
    let length = whole.path().metadata().unwrap().len();
    whole.as_file().set_len(length - 4096).unwrap();
    assert!(error(&whole).contains("truncated"), "{}", error(&whole));
    let without_layer: Vec<_> =
        docker().into_iter().filter(|(name, _)| *name != "l/layer.tar").collect();
    assert!(error(&write(&without_layer)).contains("the layer l/layer.tar is missing"));
    assert!(error(&write(&[("etc/passwd", vec![])])).contains("not an image archive"));
    assert!(error(&write(&[("manifest.json", b"[]".to_vec())])).contains("no image"));
    assert!(error(&write(&[("manifest.json", b"bees".to_vec())])).contains("JSON"));
    let plain = |content: &[u8]| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        file
    };
    assert!(error(&plain(&[b'x'; 5000])).contains("not a tar archive"));
    assert!(error(&plain(b"")).contains("empty"));
    let mut windows = docker();
    windows[0].1 = bytes(&json!({"architecture": "amd64", "os": "windows"}));
    assert!(error(&write(&windows)).contains("windows"));
}

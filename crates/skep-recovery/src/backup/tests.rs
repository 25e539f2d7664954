use std::os::unix::fs::PermissionsExt as _;

use super::{file::write_file, *};

const FORMAT_1: &[u8] = include_bytes!("fixtures/format-1.tar");

async fn open_bytes(bytes: &[u8], key: BackupKey) -> Result<Backup, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs_err::write(file.path(), bytes).unwrap();
    Backup::open(file.path(), key, &CancellationToken::new())
        .await
        .map_err(|error| error.to_string())
}

async fn write_bytes(format: u64, key: BackupKey) -> Vec<u8> {
    let Backup { manifest, state, .. } = open_bytes(FORMAT_1, BackupKey::None).await.unwrap();
    let manifest = Manifest { format, ..manifest };
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("backup");
    let written = write_file(&path, &key, async |sender| {
        sender.send((MANIFEST.into(), serde_json::to_vec(&manifest).unwrap())).await.unwrap();
        sender.send((STATE.into(), state.pack()?)).await.unwrap();
        Ok(())
    });
    written.await.unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    fs_err::read(path).unwrap()
}

#[tokio::test]
async fn format_1_opens_and_a_newer_one_is_refused() {
    let backup = open_bytes(FORMAT_1, BackupKey::None).await.unwrap();
    assert!(
        backup.manifest.to_string().starts_with("1 node, 1 secret, 1 volume as of 2026-12-28"),
        "{}",
        backup.manifest
    );
    assert_eq!(backup.manifest.nodes[0].id, backup.state.node());
    let newer = write_bytes(4, BackupKey::None).await;
    assert_eq!(
        open_bytes(&newer, BackupKey::None).await.unwrap_err(),
        "the backup has format 4, which needs a newer skep"
    );
}

#[tokio::test]
async fn format_2_opens_with_its_dump_and_its_services() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs_err::write(file.path(), include_bytes!("fixtures/format-2.tar")).unwrap();
    let backup =
        Backup::open(file.path(), BackupKey::None, &CancellationToken::new()).await.unwrap();
    assert!(backup.manifest.to_string().contains("0 volumes, 1 dump as of"), "{}", backup.manifest);
    let (output, mut input) = tokio::io::duplex(1024);
    let Storage::File(file) = &backup.storage else { panic!("expected a file") };
    file.write_dump("mom_web", output).await.unwrap();
    assert_eq!(
        Vec::from_iter(&backup.manifest.list_loaded_dumps().next().unwrap().volumes),
        ["mom_d"]
    );
    let command =
        backup.state.read_objects().unwrap().find_container_label("mom_web", "skep.backup.dump");
    assert!(command.unwrap().starts_with("cat "));
    let mut dump = Vec::new();
    tokio::io::copy(&mut input, &mut dump).await.unwrap();
    assert_eq!(dump, b"row\n");
    let [service] = &backup.list_services().unwrap()[..] else { panic!("expected one service") };
    assert_eq!((&*service.name, service.running_tasks), ("mom_web", 1));
    assert_eq!(service.image, "localhost:0/mom_web:65243924cbb5");
    assert!(service.mount_sources.contains(&"mom_d".into()), "{service:?}");
}

#[tokio::test]
async fn format_3_loads_its_dump_only_on_request() {
    let mut backup =
        open_bytes(include_bytes!("fixtures/format-3.tar"), BackupKey::None).await.unwrap();
    assert!(backup.manifest.to_string().contains("1 volume, 1 dump as of"), "{}", backup.manifest);
    assert_eq!(backup.manifest.list_loaded_dumps().count(), 0);
    backup.use_dumps().unwrap();
    let dump = backup.manifest.list_loaded_dumps().next().unwrap();
    assert_eq!(dump.commands.as_ref().unwrap().dump, "cat /data/rows");
    assert_eq!(Vec::from_iter(backup.list_dumped("web1")), ["mom_d"]);
    open_bytes(FORMAT_1, BackupKey::None).await.unwrap().use_dumps().unwrap_err();
}

#[tokio::test]
async fn what_a_backup_lacks_is_kept_in_its_manifest() {
    let manifest = open_bytes(FORMAT_1, BackupKey::None).await.unwrap().manifest;
    assert_eq!(manifest.list_omissions(), [""; 0]);
    let mut written = serde_json::json!(manifest);
    written["omitted"] = serde_json::json!([
        {"node": "a", "name": "/srv", "reason": "why"},
        {"node": "b", "name": "f".repeat(64), "reason": "why"},
    ]);
    let read = Manifest::parse(written.to_string().as_bytes(), Path::new("backup")).unwrap();
    assert_eq!(read.list_omissions(), ["the backup lacks a:/srv, b:ffffffffffff: why"]);
}

#[tokio::test]
async fn a_truncated_or_changed_file_is_refused() {
    for length in (0..FORMAT_1.len() - 1536).step_by(256) {
        assert!(
            open_bytes(&FORMAT_1[..length], BackupKey::None)
                .await
                .unwrap_err()
                .contains("is not an intact backup"),
            "{length}"
        );
    }
    let mut changed = FORMAT_1.to_vec();
    changed[FORMAT_1.len() / 2] ^= 1;
    assert!(
        open_bytes(&changed, BackupKey::None).await.unwrap_err().ends_with("its checksum is wrong")
    );
}

#[tokio::test]
async fn an_oversized_entry_is_refused_by_its_header() {
    let header = |name: &str, size| {
        let mut header = tar::Header::new_gnu();
        header.set_path(name).unwrap();
        header.set_size(size);
        header.set_cksum();
        header.as_bytes().to_vec()
    };
    let manifest = tar::Archive::new(FORMAT_1).entries().unwrap().next().unwrap().unwrap().size();
    let manifest = &FORMAT_1[..512 + usize::try_from(manifest.next_multiple_of(512)).unwrap()];
    for (before, name, size) in
        [(&[][..], MANIFEST, 1 << 30), (manifest, STATE, 3 << 30), (manifest, "volumes/a", 5 << 20)]
    {
        let bytes = [before, &header(name, size)].concat();
        let error = open_bytes(&bytes, BackupKey::None).await.unwrap_err();
        assert!(error.contains(&format!("{name}: it has")) && error.contains("limit"), "{error}");
    }
}

#[tokio::test]
async fn a_failed_backup_leaves_the_previous_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("backup");
    fs_err::write(&path, "previous").unwrap();
    write_file(&path, &BackupKey::None, async |_| Err::<(), _>(ClusterError::Cancelled))
        .await
        .unwrap_err();
    assert_eq!(fs_err::read_dir(directory.path()).unwrap().count(), 1);
    assert_eq!(fs_err::read_to_string(path).unwrap(), "previous");
}

#[cfg(feature = "encryption")]
#[tokio::test]
async fn only_the_recipient_reads_it() {
    let [own, other] = [(); 2].map(|()| age::pq::Identity::generate());
    let bytes = write_bytes(1, BackupKey::Recipients(vec![own.to_public().to_string()])).await;
    let [own, other] = [own, other].map(|identity| BackupKey::Identities(identity.to_string()));
    open_bytes(&bytes, own.clone()).await.unwrap();
    assert!(
        open_bytes(&bytes[..bytes.len() - 1], own)
            .await
            .unwrap_err()
            .contains("is not an intact backup")
    );
    assert!(open_bytes(&bytes, other).await.unwrap_err().contains("does not decrypt"));
    assert!(open_bytes(&bytes, BackupKey::None).await.unwrap_err().contains("a recipient's key"));
}

//! The data disks of virtual machines are sparse files.

use std::{fs::File, time::Duration};

use fs_err as fs;
use skep_os::{
    OsError,
    vm::{copy_disk, make_data_disk},
};
use tokio_util::sync::CancellationToken;

/// The bytes that `copy_disk` copies at a time.
const COPY_CHUNK: u64 = 16 << 20;

#[tokio::test]
async fn a_data_disk_is_sparse_labelled_and_made_once() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("data");
    let cancel = CancellationToken::new();
    make_data_disk(&path, 64 << 20, &cancel).await.unwrap();
    let metadata = fs::metadata(&path).unwrap();
    assert_eq!(metadata.len(), 64 << 20);
    let used = std::os::unix::fs::MetadataExt::blocks(&metadata) * 512;
    assert!(used < 10 << 20, "{used}");
    let content = fs::read(&path).unwrap();
    // The superblock begins at byte 1024; the label is at byte 120 of it.
    assert_eq!(&content[1144..1154], b"skep-data\0");
    let again = make_data_disk(&path, 64 << 20, &cancel).await.unwrap_err();
    assert!(matches!(again, OsError::Io { .. }), "{again}");
}

#[tokio::test]
async fn a_copy_keeps_content_holes_mode_and_time() {
    use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
    let home = tempfile::tempdir().unwrap();
    let from = home.path().join("data");
    let to = home.path().join("copy");
    let file = File::create(&from).unwrap();
    file.set_len(4 * COPY_CHUNK).unwrap();
    file.write_all_at(b"first", 1 << 20).unwrap();
    file.write_all_at(&vec![7; COPY_CHUNK as usize + 5], 2 * COPY_CHUNK - 3).unwrap();
    file.set_permissions(std::fs::Permissions::from_mode(0o640)).unwrap();
    file.set_modified(std::time::UNIX_EPOCH + Duration::from_secs(1234)).unwrap();
    // The second copy replaces a file, which is never a clone.
    for _ in 0..2 {
        copy_disk(&from, &to, &CancellationToken::new()).await.unwrap();
        assert!(fs::read(&from).unwrap() == fs::read(&to).unwrap());
        let copy = fs::metadata(&to).unwrap();
        assert_eq!((copy.mode() & 0o777, copy.mtime()), (0o640, 1234));
        assert!(copy.blocks() * 512 < 2 * COPY_CHUNK, "{} blocks", copy.blocks());
        fs::write(&to, "older content").unwrap();
    }
}

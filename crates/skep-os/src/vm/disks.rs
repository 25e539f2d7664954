//! A machine's own disks: its data and its configuration.

use std::{
    fs::{File, FileTimes},
    io::{self, Read as _, Seek as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    time::Duration,
};

use fs_err::{self as fs, os::unix::fs::OpenOptionsExt as _};
use rustix::{
    fs::{SeekFrom, seek},
    io::Errno,
};
use skep_process::{ProcessError, Program, platform};
use tokio_util::sync::CancellationToken;

use crate::{OsError, preflight};

/// Default size of a data disk in bytes. The file is sparse, and starts with about 5 MB.
pub const DEFAULT_DISK_BYTES: u64 = 20_000_000_000;

/// The label that identifies the data disk in the machine.
pub const DATA_LABEL: &str = "skep-data";

/// Timeout for formatting: an empty file system takes a few megabytes.
const FORMAT_TIMEOUT: Duration = Duration::from_secs(120);

/// Bytes that are copied between two checks for cancellation.
const COPY_CHUNK: u64 = 16 << 20;

/// Creates a machine's data disk at `path`: a sparse file of `bytes` bytes with an empty ext4,
/// readable by its owner only. It must not exist; errors leave no file.
///
/// # Errors
/// [`OsError::Io`]; [`OsError::Program`] if mke2fs is missing or fails; [`OsError::Cancelled`].
pub async fn make_data_disk(
    path: &Path,
    bytes: u64,
    cancel: &CancellationToken,
) -> Result<(), OsError> {
    create_sparse(path, bytes)?;
    let program = preflight::MKE2FS;
    let ran = Program::new(program.path())
        .args(["-q", "-F", "-t", "ext4", "-L", DATA_LABEL, "-m", "0"])
        .args(["-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard,root_owner=0:0"])
        .arg(path)
        .deadline(skep_context::scaled(FORMAT_TIMEOUT))
        .run(cancel)
        .await;
    let Err(error) = ran else { return Ok(()) };
    skep_store::file::remove(path)?;
    Err(match error {
        ProcessError::Cancelled { .. } => OsError::Cancelled,
        source => OsError::Program { package: program.package, source },
    })
}

/// Creates a sparse file of `bytes` bytes, readable by its owner only. It must not exist.
pub(crate) fn create_sparse(path: &Path, bytes: u64) -> Result<(), OsError> {
    let mut options = fs::OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    options.open(path).and_then(|file| file.set_len(bytes)).map_err(OsError::io("create", path))
}

/// Copies a data disk as a sparse file, or as a copy-on-write clone if the file system supports it.
///
/// # Errors
/// [`OsError::Io`]; [`OsError::Cancelled`].
pub async fn copy_disk(from: &Path, to: &Path, cancel: &CancellationToken) -> Result<(), OsError> {
    let (source, target, stop) = (from.to_owned(), to.to_owned(), cancel.child_token());
    // The thread also stops if this future is dropped.
    let _guard = stop.clone().drop_guard();
    match tokio::task::spawn_blocking(move || copy_file(&source, &target, &stop)).await {
        Ok(copied) if !cancel.is_cancelled() => copied.map_err(OsError::io("copy", from)),
        _ => Err(OsError::Cancelled),
    }
}

/// Copies a file with its holes, permissions and times. Blocks the thread.
fn copy_file(from: &Path, to: &Path, cancel: &CancellationToken) -> io::Result<()> {
    let source = skep_read::open(from)?;
    let metadata = source.metadata()?;
    let is_clone = platform::clone_file(&source, to).is_ok();
    let target =
        File::options().write(true).create(true).truncate(!is_clone).mode(0o600).open(to)?;
    if !is_clone {
        target.set_len(metadata.len())?;
        copy_extents(&source, &target, cancel)?;
    }
    target.set_permissions(metadata.permissions())?;
    target.set_times(
        FileTimes::new().set_accessed(metadata.accessed()?).set_modified(metadata.modified()?),
    )
}

/// Copies the parts of a file that are not holes. A file system without holes reports one such part (lseek(2)).
fn copy_extents(
    mut source: &File,
    mut target: &File,
    cancel: &CancellationToken,
) -> io::Result<()> {
    let mut position = 0;
    while !cancel.is_cancelled() {
        let start = match seek(source, SeekFrom::Data(position)) {
            Err(Errno::NXIO) => return Ok(()),
            start => start?,
        };
        position = seek(source, SeekFrom::Hole(start))?.min(start + COPY_CHUNK);
        source.seek(io::SeekFrom::Start(start))?;
        target.seek(io::SeekFrom::Start(start))?;
        io::copy(&mut source.take(position - start), &mut target)?;
    }
    Err(io::ErrorKind::Interrupted.into())
}

/// The configuration disk of a machine: its seed from [`crate::Seed::to_tar`], padded to blocks of
/// 512 bytes. It contains private keys, so only its owner may have read permission.
pub fn configuration_disk(seed_tar: &[u8]) -> Vec<u8> {
    let mut disk = seed_tar.to_vec();
    disk.resize(seed_tar.len().next_multiple_of(512).max(512), 0);
    disk
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_disk_has_whole_blocks() {
        assert_eq!(configuration_disk(&[1; 512]).len(), 512);
        assert_eq!(configuration_disk(&[1; 513]).len(), 1024);
        assert_eq!(configuration_disk(&[]), [0; 512]);
    }

    #[tokio::test]
    async fn a_copy_names_a_missing_disk_and_can_be_canceled() {
        let home = tempfile::tempdir().unwrap();
        let (from, to) = (home.path().join("data"), home.path().join("copy"));
        let cancel = CancellationToken::new();
        let error = copy_disk(&from, &to, &cancel).await.unwrap_err();
        assert_eq!(error.to_string(), format!("cannot copy {}", from.display()));
        fs::write(&from, "content").unwrap();
        fs::write(&to, "").unwrap();
        cancel.cancel();
        assert!(matches!(copy_disk(&from, &to, &cancel).await, Err(OsError::Cancelled)));
        assert_ne!(fs::read(&to).unwrap(), b"content");
    }

    #[tokio::test]
    async fn a_data_disk_that_cannot_be_made_is_not_left() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("data");
        let error = make_data_disk(&path, 1024, &CancellationToken::new()).await.unwrap_err();
        assert!(matches!(error, OsError::Program { package: "e2fsprogs", .. }), "{error}");
        assert!(!path.exists());
    }
}

//! The entries of a backup file, which a thread reads or writes.

use std::{
    io::{self, BufRead as _, BufReader, Read, Write},
    path::{Path, PathBuf},
};

use sha2::{Digest as _, Sha256};
use tokio::{sync::mpsc, task::spawn_blocking};

use super::BackupKey;
use crate::{
    ClusterError,
    error::RecoveryError,
    manager_state::{MAX_BYTES, append_file},
};

pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const STATE: &str = "swarm.tar.gz";

/// The last entry: a digest of the contents of all others.
const CHECKSUM: &str = "sha256";

/// tar needs the size of an entry first, so volumes are cut into pieces. A shorter piece is the last.
pub(super) const PIECE_BYTES: usize = 4 << 20;

/// A name and a content.
pub(super) type Entry = (String, Vec<u8>);

/// Writes what `produce` sends to a private file, which only gets its name if both succeed.
pub(super) async fn write_file<T, P: Future<Output = Result<T, ClusterError>>>(
    path: &Path,
    key: &BackupKey,
    produce: impl FnOnce(mpsc::Sender<Entry>) -> P,
) -> Result<T, ClusterError> {
    let failed = || ClusterError::of_file("write", path);
    let directory = path.parent().unwrap_or(Path::new("."));
    let file =
        tempfile::Builder::new().prefix(".skep-backup").tempfile_in(directory).map_err(failed())?;
    let (output, key, of_thread) = (file.reopen().map_err(failed())?, key.clone(), failed());
    let (sender, entries) = mpsc::channel(1);
    let written = spawn_blocking(move || {
        let written = match key {
            BackupKey::None => write_entries(output, entries),
            #[cfg(feature = "encryption")]
            _ => super::cipher::encrypt(output, &key)?
                .and_then(|output| write_entries(output, entries)?.finish()),
            #[cfg(not(feature = "encryption"))]
            _ => return Err(lacks_encryption()),
        };
        written.and_then(|output| output.sync_all()).map_err(of_thread)
    });
    let written = async { written.await.map_err(io::Error::from).map_err(failed())? };
    let ((), result) = tokio::try_join!(written, produce(sender))?;
    file.persist(path).map_err(io::Error::from).map_err(failed())?;
    Ok(result)
}

fn write_entries<W: Write>(output: W, mut entries: mpsc::Receiver<Entry>) -> io::Result<W> {
    let (mut archive, mut digest) = (tar::Builder::new(output), Sha256::new());
    while let Some((name, bytes)) = entries.blocking_recv() {
        digest.update(&bytes);
        append_file(&mut archive, &name, &bytes)?;
    }
    append_file(&mut archive, CHECKSUM, format_digest(digest).as_bytes())?;
    archive.into_inner()
}

fn format_digest(digest: Sha256) -> String {
    digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(not(feature = "encryption"))]
fn lacks_encryption() -> ClusterError {
    ClusterError::request("this program was built without the feature `encryption`")
}

/// The entries of a file, in order.
pub(super) struct Reader {
    path: PathBuf,
    /// `None` follows a correct checksum.
    entries: mpsc::Receiver<Result<Option<Entry>, ClusterError>>,
}

impl Reader {
    pub(super) fn open(path: &Path, key: &BackupKey) -> Self {
        let ((sender, entries), own, key) = (mpsc::channel(1), path.to_owned(), key.clone());
        spawn_blocking(move || {
            let read = open_plain(&own, &key).and_then(|input| {
                read_entries(input, |entry| sender.blocking_send(Ok(Some(entry))).is_ok())
                    .map_err(|error| describe_damage(&own, error))
            });
            let _ = sender.blocking_send(read.map(|()| None));
        });
        Self { path: path.into(), entries }
    }

    async fn read_next(&mut self) -> Result<Option<Entry>, ClusterError> {
        self.entries
            .recv()
            .await
            .unwrap_or_else(|| Err(describe_damage(&self.path, "it is truncated")))
    }

    /// Returns the content of the next entry, which must have this name.
    pub(super) async fn read_entry(&mut self, name: &str) -> Result<Vec<u8>, ClusterError> {
        let found = self.read_next().await?.filter(|(found, _)| found == name);
        Ok(found.ok_or_else(|| describe_damage(&self.path, format!("it has no {name}")))?.1)
    }

    /// Reads the remaining entries, and checks the checksum.
    pub(super) async fn finish(mut self) -> Result<(), ClusterError> {
        while self.read_next().await?.is_some() {}
        Ok(())
    }
}

#[cfg_attr(not(feature = "encryption"), expect(unused_variables, reason = "nothing is decrypted"))]
fn open_plain(path: &Path, key: &BackupKey) -> Result<Box<dyn Read>, ClusterError> {
    let mut input =
        BufReader::new(skep_read::open(path).map_err(ClusterError::of_file("read", path))?);
    match input.fill_buf().map_err(ClusterError::of_file("read", path))? {
        start if start.starts_with(MANIFEST.as_bytes()) => Ok(Box::new(input)),
        start if !start.starts_with(b"age-encryption.org/") => {
            Err(describe_damage(path, "it has an unknown format"))
        }
        #[cfg(feature = "encryption")]
        _ => Ok(Box::new(
            super::cipher::decrypt(input, key)?.map_err(|error| describe_damage(path, error))?,
        )),
        #[cfg(not(feature = "encryption"))]
        _ => Err(lacks_encryption()),
    }
}

/// Passes on entries until `receive` returns `false`.
fn read_entries(input: impl Read, receive: impl Fn(Entry) -> bool) -> io::Result<()> {
    let (mut archive, mut digest) = (tar::Archive::new(input), Sha256::new());
    for entry in archive.entries()? {
        let entry = entry?;
        let (name, size) = (entry.path()?.to_string_lossy().into_owned(), entry.size());
        let bytes = skep_read::to_end(entry, MAX_BYTES)?;
        if bytes.len() as u64 != size {
            break;
        }
        if name == CHECKSUM {
            return (bytes == format_digest(digest).as_bytes())
                .then_some(())
                .ok_or_else(|| io::Error::other("its checksum is wrong"));
        }
        digest.update(&bytes);
        if !receive((name, bytes)) {
            break;
        }
    }
    Err(io::Error::other("it is truncated"))
}

fn describe_damage(path: &Path, reason: impl std::fmt::Display) -> ClusterError {
    RecoveryError::DamagedBackup { path: path.into(), reason: reason.to_string() }.into()
}

//! The entries of a backup file, each of which a thread reads or writes.
//!
//! No thread waits for the next entry: that would stop the clock of the simulation.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read, Write},
    path::{Path, PathBuf},
};

use sha2::{Digest as _, Sha256};
use skep_access::{ClusterError, error::RecoveryError};
use skep_data::manager_state::{MAX_BYTES, append_file};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt as _},
    sync::mpsc,
    task::{JoinHandle, spawn_blocking},
};

use super::BackupKey;

pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const STATE: &str = "swarm.tar.gz";

/// The last entry: a digest of the contents of all others.
const CHECKSUM: &str = "sha256";

/// tar needs the size of an entry first, so volumes are cut into pieces. A shorter piece is the last.
pub(super) const PIECE_BYTES: usize = 4 << 20;

/// The limit for a manifest, which has about 150 bytes for each object of the swarm.
const MANIFEST_BYTES: u64 = 32 << 20;

/// The limit for the header of an entry, with its name.
const HEADER_BYTES: u64 = 64 << 10;

/// tar pads each entry to a multiple of it.
const BLOCK_BYTES: u64 = 512;

/// A name and a content.
pub(super) type Entry = (String, Vec<u8>);

pub(super) fn name_piece(directory: &str, number: u64) -> String {
    format!("{directory}/{number:08}")
}

/// Returns the refusals of [`write_file`]: of the file's directory, and of the key.
pub(super) fn check_target(path: &Path, key: &BackupKey) -> Result<(), ClusterError> {
    let failed = || ClusterError::of_file("write", path);
    let absolute = std::path::absolute(path).map_err(failed())?;
    tempfile::tempfile_in(absolute.parent().unwrap_or(&absolute)).map_err(failed())?;
    match key {
        BackupKey::None => Ok(()),
        // Any passphrase works, and its key takes a second to derive.
        #[cfg(feature = "encryption")]
        BackupKey::Passphrase(_) => Ok(()),
        #[cfg(feature = "encryption")]
        _ => super::cipher::encrypt(io::sink(), key).map(drop),
        #[cfg(not(feature = "encryption"))]
        _ => Err(lacks_encryption()),
    }
}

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
    let output = file.reopen().map_err(failed())?;
    let (sender, entries) = mpsc::channel(1);
    let written = async {
        let written = match key {
            BackupKey::None => write_entries(output, entries, Ok).await,
            #[cfg(feature = "encryption")]
            _ => {
                let key = key.clone();
                let encrypted = spawn_blocking(move || super::cipher::encrypt(output, &key)).await;
                let output = encrypted.map_err(io::Error::from).map_err(failed())??;
                write_entries(output.map_err(failed())?, entries, age::stream::StreamWriter::finish)
                    .await
            }
            #[cfg(not(feature = "encryption"))]
            _ => return Err(lacks_encryption()),
        };
        written.map_err(failed())
    };
    let ((), result) = tokio::try_join!(written, produce(sender))?;
    file.persist(path).map_err(io::Error::from).map_err(failed())?;
    Ok(result)
}

async fn write_entries<W: Write + Send + 'static>(
    output: W,
    mut entries: mpsc::Receiver<Entry>,
    finish: fn(W) -> io::Result<File>,
) -> io::Result<()> {
    let mut archive = tar::Builder::new(output);
    let mut digest = Sha256::new();
    while let Some((name, bytes)) = entries.recv().await {
        let append = move || {
            digest.update(&bytes);
            append_file(&mut archive, &name, &bytes).map(|()| (archive, digest))
        };
        (archive, digest) = spawn_blocking(append).await??;
    }
    let end = move || {
        append_file(&mut archive, CHECKSUM, format_digest(digest).as_bytes())?;
        finish(archive.into_inner()?)?.sync_all()
    };
    spawn_blocking(end).await?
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
    /// The entry that is read ahead.
    next: Option<JoinHandle<Result<NextEntry, ClusterError>>>,
}

/// An entry with the rest of its file; `None` for a correct checksum.
type NextEntry = Option<(Entry, Remainder)>;

/// A file from the beginning of an entry, and the digest of those before.
struct Remainder {
    input: Box<dyn Read + Send>,
    digest: Sha256,
}

impl Remainder {
    fn read_entry(mut self) -> io::Result<NextEntry> {
        let truncated = || io::Error::other("it is truncated");
        let (name, size) = {
            // tar reads a name of any length into memory.
            let mut archive = tar::Archive::new(self.input.by_ref().take(HEADER_BYTES));
            let entry = archive.entries()?.next().ok_or_else(truncated)??;
            (entry.path()?.to_string_lossy().into_owned(), entry.size())
        };
        let limit = match name.as_str() {
            MANIFEST => MANIFEST_BYTES,
            STATE => MAX_BYTES,
            _ => PIECE_BYTES as u64,
        };
        if size > limit {
            let refusal = skep_read::Refusal::TooLong { size: Some(size), limit };
            return Err(io::Error::other(format!("{name}: {refusal}")));
        }
        let bytes = skep_read::to_end(self.input.by_ref().take(size), limit)?;
        if bytes.len() as u64 != size {
            return Err(truncated());
        }
        if name == CHECKSUM {
            let is_correct = bytes == format_digest(self.digest).as_bytes();
            return is_correct
                .then_some(None)
                .ok_or_else(|| io::Error::other("its checksum is wrong"));
        }
        self.digest.update(&bytes);
        let padding = size.next_multiple_of(BLOCK_BYTES) - size;
        io::copy(&mut self.input.by_ref().take(padding), &mut io::sink())?;
        Ok(Some(((name, bytes), self)))
    }
}

impl Reader {
    pub(super) fn open(path: &Path, key: &BackupKey) -> Self {
        let own = path.to_owned();
        let key = key.clone();
        let first = spawn_blocking(move || {
            let all = Remainder { input: open_plain(&own, &key)?, digest: Sha256::new() };
            all.read_entry().map_err(|error| describe_damage(&own, error))
        });
        Self { path: path.into(), next: Some(first) }
    }

    async fn read_next(&mut self) -> Result<Option<Entry>, ClusterError> {
        let path = self.path.clone();
        let next = self.next.take().ok_or_else(|| describe_damage(&path, "it is truncated"))?;
        let Some((entry, rest)) = next.await.map_err(|error| describe_damage(&path, error))??
        else {
            return Ok(None);
        };
        let read = move || rest.read_entry().map_err(|error| describe_damage(&path, error));
        self.next = Some(spawn_blocking(read));
        Ok(Some(entry))
    }

    /// Returns the content of the next entry, which must have this name.
    pub(super) async fn read_entry(&mut self, name: &str) -> Result<Vec<u8>, ClusterError> {
        let found = self.read_next().await?.filter(|(found, _)| found == name);
        Ok(found.ok_or_else(|| describe_damage(&self.path, format!("it has no {name}")))?.1)
    }

    /// Writes the next entries, which must be the pieces in `directory`.
    pub(super) async fn copy_pieces(
        &mut self,
        directory: &str,
        mut output: impl AsyncWrite + Unpin,
    ) -> Result<(), ClusterError> {
        for number in 0.. {
            let piece = self.read_entry(&name_piece(directory, number)).await?;
            // The command at the other end reports why it has stopped reading.
            let _ = output.write_all(&piece).await;
            if piece.len() < PIECE_BYTES {
                break;
            }
        }
        Ok(())
    }

    /// Reads the remaining entries, and checks the checksum.
    pub(super) async fn finish(mut self) -> Result<(), ClusterError> {
        while self.read_next().await?.is_some() {}
        Ok(())
    }
}

#[cfg_attr(not(feature = "encryption"), expect(unused_variables, reason = "nothing is decrypted"))]
fn open_plain(path: &Path, key: &BackupKey) -> Result<Box<dyn Read + Send>, ClusterError> {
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

fn describe_damage(path: &Path, reason: impl std::fmt::Display) -> ClusterError {
    RecoveryError::DamagedBackup { path: path.into(), reason: reason.to_string() }.into()
}

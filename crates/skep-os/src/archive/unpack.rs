//! Reads an archive, and compares every byte with its manifest.

use std::{
    io::{self, BufRead as _, BufReader, Read, Write as _},
    panic::resume_unwind,
    path::Path,
    sync::mpsc,
    thread,
};

use fs_err as fs;
use ruzstd::decoding::StreamingDecoder;
use sha2::{Digest as _, Sha256};

use super::{ArchiveError, MANIFEST, Manifest, SCHEMA};
use crate::definition::to_hex;

/// The longest manifest, in bytes; one with 200 packages has 10 kB.
const LONGEST: u64 = 4 << 20;

/// The size of a tar's blocks, in bytes.
const BLOCK: usize = 512;

/// How much is unpacked at once, in bytes.
const CHUNK: usize = 1 << 20;

/// The decompressed rest of an archive. The decoder has to fill a window of up to 128 MB before it returns the first
/// byte, so an archive is opened only once.
pub(super) type Decoder =
    StreamingDecoder<BufReader<std::fs::File>, ruzstd::decoding::FrameDecoder>;

/// An archive on this host, and its name for users.
#[derive(Debug, Clone, Copy)]
pub(super) struct ArchiveFile<'a> {
    pub(super) path: &'a Path,
    pub(super) origin: &'a str,
}

impl ArchiveFile<'_> {
    fn damaged(self, reason: impl ToString) -> ArchiveError {
        ArchiveError::Damaged { origin: self.origin.to_owned(), reason: reason.to_string() }
    }

    fn open(self) -> Result<Decoder, ArchiveError> {
        let file = skep_read::open(self.path).map_err(ArchiveError::io("read", self.path))?;
        let decoder = StreamingDecoder::new(BufReader::with_capacity(CHUNK, file));
        decoder.map_err(|error| self.damaged(error))
    }

    /// Returns the manifest, which is the first file, and the rest of the archive.
    pub(super) fn manifest(self) -> Result<(Manifest, Decoder), ArchiveError> {
        let mut archive = tar::Archive::new(self.open()?);
        let mut entries = archive.entries().map_err(|error| self.damaged(error))?;
        let first = entries.next().ok_or_else(|| self.damaged("it is empty"))?;
        let entry = first.map_err(|error| self.damaged(error))?;
        if *entry.path_bytes() != *MANIFEST.as_bytes() {
            return Err(ArchiveError::Foreign { origin: self.origin.to_owned() });
        }
        let text = skep_read::to_end(entry, LONGEST).map_err(|error| self.damaged(error))?;
        let manifest: serde_json::Value =
            serde_json::from_slice(&text).map_err(|error| self.damaged(error))?;
        // Another version may have other fields.
        let found = manifest.get("schema").and_then(serde_json::Value::as_u64).unwrap_or_default();
        if found != SCHEMA {
            let origin = self.origin.to_owned();
            return Err(ArchiveError::Format { origin, found, known: SCHEMA });
        }
        let manifest: Manifest =
            serde_json::from_value(manifest).map_err(|error| self.damaged(error))?;
        let listed = manifest.files.iter().map(|file| &*file.name);
        if !listed.eq(manifest.kind.files().iter().copied()) {
            return Err(self.damaged("its manifest lists other files than it should"));
        }
        let mut rest = archive.into_inner();
        // The next header begins at a multiple of the block size.
        let padding = text.len().next_multiple_of(BLOCK) - text.len();
        rest.read_exact(&mut vec![0; padding]).map_err(|error| self.damaged(error))?;
        Ok((manifest, rest))
    }

    /// Compares the other files with the manifest, and writes them to `directory`, if there is one. The callback
    /// receives the number of bytes of each unpacked chunk, and cancels by returning `false`. Blocks the thread.
    ///
    /// # Errors
    /// [`ArchiveError::Cancelled`]; [`ArchiveError`].
    pub(super) fn unpack(
        self,
        rest: Decoder,
        manifest: &Manifest,
        directory: Option<&Path>,
        mut is_continued: impl FnMut(usize) -> bool,
    ) -> Result<(), ArchiveError> {
        let mut archive = tar::Archive::new(rest);
        let mut expected = manifest.files.iter();
        let entries = archive.entries().map_err(|error| self.damaged(error))?;
        for entry in entries {
            let mut entry = entry.map_err(|error| self.damaged(error))?;
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            let file = expected.next().filter(|file| {
                file.name == name && entry.header().entry_type() == tar::EntryType::Regular
            });
            let Some(file) = file else {
                let origin = self.origin.to_owned();
                return Err(ArchiveError::Unexpected { origin, name });
            };
            let path = directory.map(|directory| directory.join(&file.name));
            // Hashing and writing take a third of the time, so another thread does both.
            let written = thread::scope(|scope| {
                let (send, chunks) = mpsc::sync_channel(8);
                let writer = scope.spawn(|| write_chunks(chunks, path.as_deref()));
                loop {
                    let mut chunk = vec![0; CHUNK];
                    let read = entry.read(&mut chunk).map_err(|error| self.damaged(error))?;
                    if read > 0 && !is_continued(read) {
                        return Err(ArchiveError::Cancelled);
                    }
                    chunk.truncate(read);
                    // The writer only stops receiving after an error.
                    if read == 0 || send.send(chunk).is_err() {
                        break;
                    }
                }
                drop(send);
                writer.join().unwrap_or_else(|panic| resume_unwind(panic))
            })?;
            if written != (file.size, file.sha256.clone()) {
                return Err(self.damaged(format!("{name} differs from the manifest")));
            }
        }
        if let Some(file) = expected.next() {
            return Err(self.damaged(format!("{} is missing", file.name)));
        }
        self.end(archive.into_inner()).map_err(|error| self.damaged(error))
    }

    /// Checks what follows the last file: the end of the tar, the frame's checksum, and nothing else.
    fn end(self, mut decoder: Decoder) -> io::Result<()> {
        io::copy(&mut decoder, &mut io::sink())?;
        let (mut rest, frame) = decoder.into_parts();
        let kept = frame.get_checksum_from_data();
        if kept.is_some() && kept != frame.get_calculated_checksum() {
            return Err(io::Error::other("its checksum differs"));
        }
        if !rest.fill_buf()?.is_empty() {
            return Err(io::Error::other("there is more data after its end"));
        }
        Ok(())
    }
}

/// Writes chunks to a file, if there is one, and flushes it to the disk. Returns their size and digest.
fn write_chunks(
    chunks: mpsc::Receiver<Vec<u8>>,
    path: Option<&Path>,
) -> Result<(u64, String), ArchiveError> {
    let (mut hash, mut size) = (Sha256::new(), 0);
    let writing = |path: &Path| ArchiveError::io("write", path.to_owned());
    let mut target = match path {
        Some(path) => Some((path, fs::File::create(path).map_err(writing(path))?)),
        None => None,
    };
    for chunk in chunks {
        size += chunk.len() as u64;
        hash.update(&chunk);
        if let Some((path, target)) = &mut target {
            target.write_all(&chunk).map_err(writing(path))?;
        }
    }
    if let Some((path, target)) = target {
        target.sync_all().map_err(writing(path))?;
    }
    Ok((size, to_hex(&hash.finalize())))
}

//! An archive as a plain file. A compressed archive, or one from a pipe, is first written to a file without a name,
//! which disappears with the process.
//!
//! The compression is detected from the first bytes, never from the name: gzip (RFC 1952), xz (The .xz File Format
//! 1.2) and zstd (RFC 8878).

use std::{
    env,
    fs::File,
    io::{self, BufRead, BufReader, Read as _, Seek as _, Write},
    path::{Path, PathBuf},
};

use flate2::bufread::MultiGzDecoder;
use lzma_rust2::XzReader;
use ruzstd::decoding::{
    StreamingDecoder,
    errors::{FrameDecoderError, ReadFrameHeaderError},
};

use super::archive::{Archive, ArchiveError, ArchiveProblem};

/// Represents standard input.
pub(super) const STDIN: &str = "-";

/// The number of bytes that identify a compression.
const START: u64 = 6;

/// The memory limit for unpacking, in kilobytes. `xz -9` needs 65 MB.
const MOST_MEMORY: u32 = 512 << 10;

/// How an archive is compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ArchiveCompression {
    None,
    Gzip,
    Bzip2,
    Xz,
    Zstd,
}

impl ArchiveCompression {
    /// Detects the compression from the first bytes.
    fn of(start: &[u8]) -> Self {
        let known: [(&[u8], Self); 5] = [
            (&[0x1f, 0x8b], Self::Gzip),
            (b"BZh", Self::Bzip2),
            (&[0xfd, b'7', b'z', b'X', b'Z', 0], Self::Xz),
            (&[0x28, 0xb5, 0x2f, 0xfd], Self::Zstd),
            (&[], Self::None),
        ];
        known.iter().find(|(magic, _)| start.starts_with(magic)).map_or(Self::None, |known| known.1)
    }
}

/// An open archive, before it is checked.
pub(super) enum Input {
    Plain(File),
    /// It must be written to a file first.
    Flowing(Box<dyn BufRead + Send>),
}

impl Input {
    /// Opens a file, or standard input for `-`, without reading the archive.
    ///
    /// # Errors
    /// [`ArchiveError`] if it does not exist, or cannot be read.
    pub(super) fn open(path: &Path) -> Result<Self, ArchiveError> {
        if path.as_os_str() == STDIN {
            return Ok(Self::Flowing(Box::new(BufReader::new(io::stdin()))));
        }
        let unread = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => archive_error(path, ArchiveProblem::Absent),
            _ => archive_error(path, ArchiveProblem::Unreadable(error)),
        };
        let mut file = skep_read::open(path).map_err(unread)?;
        let start = skep_read::to_end((&file).take(START), START).map_err(unread)?;
        file.rewind().map_err(unread)?;
        Ok(match ArchiveCompression::of(&start) {
            ArchiveCompression::None => Self::Plain(file),
            _ => Self::Flowing(Box::new(BufReader::new(file))),
        })
    }

    /// Returns whether reading it takes a while.
    pub(super) fn flows(&self) -> bool {
        matches!(self, Self::Flowing(_))
    }

    /// Checks the archive. If it must be written to a file first, that needs space in `directory`, or in the directory
    /// of temporary files if `directory` does not exist. Blocks.
    ///
    /// # Errors
    /// As [`Archive::read`]; also if there is no space, or the compression is damaged or unknown.
    pub(super) fn read(self, path: &Path, directory: &Path) -> Result<Archive, ArchiveError> {
        let name = display_name(path);
        let mut input = match self {
            Self::Plain(file) => return Archive::read(name, file),
            Self::Flowing(input) => input,
        };
        let directory = if directory.is_dir() { directory.to_owned() } else { env::temp_dir() };
        let unwritten = |error| archive_error(name, ArchiveProblem::Unpacked(error));
        let mut room = SpoolFile::new(&directory).map_err(unwritten)?;
        match decompress_all(&mut input, &mut room) {
            _ if room.is_full => {
                Err(archive_error(name, ArchiveProblem::NoRoom { limit: room.limit, directory }))
            }
            Ok(true) => Archive::read(name, room.file),
            Ok(false) => Err(archive_error(name, ArchiveProblem::Compressed)),
            Err(error) => Err(unwritten(error)),
        }
    }
}

/// Returns the name of an archive in messages.
pub(super) fn display_name(path: &Path) -> &Path {
    if path.as_os_str() == STDIN { Path::new("standard input") } else { path }
}

fn archive_error(path: &Path, what: ArchiveProblem) -> ArchiveError {
    ArchiveError { path: PathBuf::from(path), what }
}

/// A file without a name, which accepts at most half of the free space on its disk.
struct SpoolFile {
    file: File,
    limit: u64,
    left: u64,
    is_full: bool,
}

impl SpoolFile {
    fn new(directory: &Path) -> io::Result<Self> {
        let status = rustix::fs::statvfs(directory)?;
        let limit = status.f_bavail.saturating_mul(status.f_frsize) / 2;
        Ok(Self { file: tempfile::tempfile_in(directory)?, limit, left: limit, is_full: false })
    }
}

impl Write for SpoolFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(left) = self.left.checked_sub(bytes.len() as u64) else {
            self.is_full = true;
            return Err(io::ErrorKind::StorageFull.into());
        };
        self.left = left;
        self.file.write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Writes all of `input`, unpacked. Returns `false` if the compression is not supported.
fn decompress_all(input: &mut dyn BufRead, output: &mut impl Write) -> io::Result<bool> {
    // A pipe may return fewer bytes at a time than the detection needs.
    let start = skep_read::to_end((&mut *input).take(START), START)?;
    let packing = ArchiveCompression::of(&start);
    let mut input = io::Cursor::new(start).chain(input);
    match packing {
        ArchiveCompression::None => io::copy(&mut input, output)?,
        ArchiveCompression::Gzip => io::copy(&mut MultiGzDecoder::new(input), output)?,
        ArchiveCompression::Xz => {
            io::copy(&mut XzReader::new_mem_limit(input, true, MOST_MEMORY), output)?
        }
        ArchiveCompression::Zstd => decompress_zstd(&mut input, output)?,
        ArchiveCompression::Bzip2 => return Ok(false),
    };
    Ok(true)
}

/// Unpacks one frame after another, because `pzstd` and `cat` write several.
fn decompress_zstd(input: &mut dyn BufRead, output: &mut impl Write) -> io::Result<u64> {
    let mut written = 0;
    while !input.fill_buf()?.is_empty() {
        let mut frame = match StreamingDecoder::new(&mut *input) {
            Ok(frame) => frame,
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                length,
                ..
            })) => {
                io::copy(&mut (&mut *input).take(length.into()), &mut io::sink())?;
                continue;
            }
            Err(error) => return Err(io::Error::other(error)),
        };
        written += io::copy(&mut frame, output)?;
        let frame = frame.into_frame_decoder();
        let kept = frame.get_checksum_from_data();
        if kept.is_some() && kept != frame.get_calculated_checksum() {
            return Err(io::Error::other("its checksum differs"));
        }
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, write::GzEncoder};
    use lzma_rust2::{XzOptions, XzWriter};
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    use super::*;

    /// Returns an archive with one image, larger than any buffer.
    fn archive() -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        let manifest = br#"[{"Config": "c.json", "RepoTags": ["a:1"], "Layers": ["layer.tar"]}]"#;
        let layer: Vec<u8> = (0..400_000_u32).flat_map(u32::to_le_bytes).collect();
        let parts: [(&str, &[u8]); 3] = [
            ("layer.tar", &layer),
            ("c.json", br#"{"architecture": "amd64", "os": "linux"}"#),
            ("manifest.json", manifest),
        ];
        for (name, content) in parts {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, name, content).unwrap();
        }
        tar.into_inner().unwrap()
    }

    /// Compresses each half separately, as parallel programs do.
    fn in_parts(whole: &[u8], pack: impl Fn(&[u8]) -> Vec<u8>) -> Vec<u8> {
        let (one, other) = whole.split_at(whole.len() / 2);
        [pack(one), pack(other)].concat()
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(bytes).unwrap();
        packed.finish().unwrap()
    }

    fn xz(bytes: &[u8]) -> Vec<u8> {
        let mut packed = XzWriter::new(Vec::new(), XzOptions::with_preset(1)).unwrap();
        packed.write_all(bytes).unwrap();
        packed.finish().unwrap()
    }

    fn zstd(bytes: &[u8]) -> Vec<u8> {
        compress_to_vec(bytes, CompressionLevel::Fastest)
    }

    fn read(content: &[u8]) -> Result<Archive, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("named-as-you-like");
        std::fs::write(&path, content).unwrap();
        let read = Input::open(&path).unwrap().read(&path, directory.path());
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1, "something is left");
        read.map_err(|error| error.what.to_string())
    }

    #[test]
    fn what_is_compressed_is_the_same_archive() {
        let whole = archive();
        let plain = read(&whole).unwrap();
        for pack in [gzip, xz, zstd] {
            for packed in [pack(&whole), in_parts(&whole, pack)] {
                let read = read(&packed).unwrap();
                assert_eq!((read.images(), read.length), (plain.images(), plain.length));
            }
        }
        // A frame to skip, in which some programs keep an index.
        let skipped = [&[0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 1, 2, 3], &*zstd(&whole)].concat();
        assert!(read(&[zstd(&[]), skipped].concat()).is_ok());
    }

    #[test]
    fn what_cannot_be_unpacked_says_so() {
        let whole = archive();
        for pack in [gzip, xz, zstd] {
            let mut packed = pack(&whole);
            packed.truncate(packed.len() / 2);
            let error = read(&packed).unwrap_err();
            assert!(error.starts_with("cannot be unpacked"), "{error}");
        }
        assert!(read(b"BZh91AY").unwrap_err().contains("bunzip2"));
        assert!(read(&gzip(b"bees")).unwrap_err().contains("not a tar archive"));
    }

    #[test]
    fn other_inputs_than_files_are_refused() {
        let refused = |path: &str| Input::open(Path::new(path)).err().unwrap().to_string();
        assert_eq!(refused("/nowhere.tar"), "/nowhere.tar does not exist");
        assert!(refused("/tmp").contains("only a regular file"));
    }

    #[test]
    fn a_disk_is_not_filled() {
        let directory = tempfile::tempdir().unwrap();
        let mut room = SpoolFile::new(directory.path()).unwrap();
        room.left = 1000;
        assert!(decompress_all(&mut &*gzip(&archive()), &mut room).is_err() && room.is_full);
    }
}

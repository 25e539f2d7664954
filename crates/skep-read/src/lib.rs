//! Reads files of unknown origin, such as those that a user names: regular files only, up to a limit.
//!
//! ```
//! use skep_read::Refusal;
//!
//! let manifest = skep_read::text("Cargo.toml", 1 << 20)?;
//! assert!(manifest.contains("[package]"));
//!
//! let error = skep_read::bytes("/dev/zero", 1 << 20).unwrap_err();
//! assert_eq!(error.to_string(), "it is a device; only a regular file is read");
//!
//! let error = skep_read::bytes("Cargo.toml", 10).unwrap_err();
//! assert!(matches!(skep_read::refusal(&error), Some(Refusal::TooLong { limit: 10, .. })));
//! # Ok::<_, std::io::Error>(())
//! ```
//!
//! A file is always read completely. A [`Refusal`] says what the file is, how long it is, and what the limit is. Named pipes
//! and devices are not opened, so reading needs no timeout.
//!
//! **Never here:** interpreting content, waiting, returning part of a file.
//!
//! **Start reading** at [`bytes`]; [`limit`] has the limits.

pub mod limit;
mod plain;
mod spaces;

pub use plain::plain;
pub use spaces::describe_odd_space;

use std::{
    fs::{File, FileType, OpenOptions},
    io::{self, BufRead, Read},
    os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _},
    path::Path,
};

/// Why input is rejected. Contained in an [`io::Error`]; see [`refusal`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// It is not a regular file.
    #[error("it is {what}; only a regular file is read")]
    NotRegular {
        /// The actual kind, with its article: `a named pipe`.
        what: &'static str,
    },
    /// It exceeds the limit.
    #[error("it has {}; the limit is {}", size_text(*.size, *.limit), format_size(*.limit))]
    TooLong {
        /// The length in bytes, if it is known without reading the input.
        size: Option<u64>,
        limit: u64,
    },
    /// A line exceeds the limit.
    #[error("line {line} has {size} bytes; the limit is {limit} per line")]
    LongLine {
        /// The line, from 1.
        line: usize,
        /// Its length in bytes.
        size: usize,
        limit: usize,
    },
    /// It is not UTF-8 text.
    #[error("line {line} is not UTF-8 text")]
    NotText {
        /// The first invalid line, from 1.
        line: usize,
    },
}

fn size_text(size: Option<u64>, limit: u64) -> String {
    size.map_or_else(|| format!("more than {limit} bytes"), |size| format!("{size} bytes"))
}

/// `511999 bytes`, `1048576 bytes (1 MiB)`.
fn format_size(bytes: u64) -> String {
    let rounded = [(1 << 20, "MiB"), (1 << 10, "KiB")];
    match rounded.iter().find(|(unit, _)| bytes >= *unit && bytes.is_multiple_of(*unit)) {
        Some((unit, name)) => format!("{bytes} bytes ({} {name})", bytes / unit),
        None => format!("{bytes} bytes"),
    }
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> Self {
        let kind = match refusal {
            Refusal::NotRegular { .. } => io::ErrorKind::InvalidInput,
            Refusal::TooLong { .. } | Refusal::LongLine { .. } => io::ErrorKind::FileTooLarge,
            Refusal::NotText { .. } => io::ErrorKind::InvalidData,
        };
        io::Error::new(kind, refusal)
    }
}

/// The [`Refusal`] in an error, if there is one.
pub fn refusal(error: &io::Error) -> Option<&Refusal> {
    error.get_ref()?.downcast_ref()
}

/// The kind of a file that is not regular, for messages.
fn describe_file_type(kind: FileType) -> &'static str {
    match kind {
        kind if kind.is_dir() => "a directory",
        kind if kind.is_fifo() => "a named pipe",
        kind if kind.is_socket() => "a socket",
        kind if kind.is_char_device() || kind.is_block_device() => "a device",
        _ => "no file",
    }
}

fn require_regular(data: &std::fs::Metadata) -> io::Result<()> {
    match data.is_file() {
        true => Ok(()),
        false => Err(Refusal::NotRegular { what: describe_file_type(data.file_type()) }.into()),
    }
}

/// Opens the regular file at `path`, for reading in pieces.
///
/// # Errors
/// [`Refusal::NotRegular`], and system errors. The error's text does not contain the path.
pub fn open(path: impl AsRef<Path>) -> io::Result<File> {
    open_with_size(path.as_ref()).map(|(file, _)| file)
}

fn open_with_size(path: &Path) -> io::Result<(File, u64)> {
    // Check before opening, because opening some devices has side effects, and again afterwards,
    // because the file may have been replaced. Without O_NONBLOCK, opening a named pipe would
    // block.
    require_regular(&std::fs::metadata(path)?)?;
    let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    let data = file.metadata()?;
    require_regular(&data)?;
    Ok((file, data.len()))
}

/// Reads the regular file at `path`, up to `limit` bytes.
///
/// # Errors
/// [`Refusal`], and system errors. The error's text does not contain the path.
pub fn bytes(path: impl AsRef<Path>, limit: u64) -> io::Result<Vec<u8>> {
    let (file, size) = open_with_size(path.as_ref())?;
    if size > limit {
        return Err(Refusal::TooLong { size: Some(size), limit }.into());
    }
    // Files in /proc have the size 0, and other files may grow while they are read.
    read_limited(Vec::with_capacity(usize::try_from(size).unwrap_or_default()), file, limit)
}

/// As [`bytes`], for text. UTF-16 with a byte order mark, and Windows line endings are converted,
/// as [`plain`] does.
///
/// # Errors
/// As [`bytes`].
pub fn text(path: impl AsRef<Path>, limit: u64) -> io::Result<String> {
    utf8(bytes(path, limit)?)
}

/// As [`text`], with a limit of `line` bytes for each line.
///
/// # Errors
/// As [`bytes`].
pub fn lines(path: impl AsRef<Path>, limit: u64, line: usize) -> io::Result<String> {
    limit_lines(text(path, limit)?, line)
}

/// Returns `text` if none of its lines has more than `line` bytes.
///
/// # Errors
/// [`Refusal::LongLine`].
#[doc(hidden)]
pub fn limit_lines(text: String, line: usize) -> io::Result<String> {
    match text.lines().zip(1..).find(|(content, _)| content.len() > line) {
        None => Ok(text),
        Some((content, number)) => {
            Err(Refusal::LongLine { line: number, size: content.len(), limit: line }.into())
        }
    }
}

/// Reads `from` to its end, up to `limit` bytes. Blocks as long as `from` does: if it may never
/// end, call this in a separate thread that can be abandoned.
///
/// # Errors
/// [`Refusal::TooLong`], and errors of `from`.
pub fn to_end(from: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    read_limited(Vec::new(), from, limit)
}

/// Reads into `bytes`, whose capacity is the size of the first read.
fn read_limited(mut bytes: Vec<u8>, from: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    from.take(limit.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        return Err(Refusal::TooLong { size: None, limit }.into());
    }
    Ok(bytes)
}

/// Reads the next line of `from` without its newline, up to `limit` bytes; `None` at the end.
///
/// # Errors
/// [`Refusal`], and errors of `from`.
pub fn line(from: impl BufRead, limit: u64) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    // Add two bytes for the line ending, and one that detects a longer line.
    from.take(limit.saturating_add(3)).read_until(b'\n', &mut bytes)?;
    if bytes.is_empty() {
        return Ok(None);
    }
    if bytes.pop_if(|last| *last == b'\n').is_some() {
        bytes.pop_if(|last| *last == b'\r');
    }
    if bytes.len() as u64 > limit {
        return Err(Refusal::TooLong { size: None, limit }.into());
    }
    utf8(bytes).map(Some)
}

/// Converts bytes to text, as [`plain`] does.
///
/// # Errors
/// [`Refusal::NotText`].
pub fn utf8(bytes: Vec<u8>) -> io::Result<String> {
    String::from_utf8(plain(bytes)).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.iter().filter(|&&byte| byte == b'\n').count() + 1;
        Refusal::NotText { line }.into()
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use proptest::prelude::*;

    use super::*;

    fn said(result: io::Result<impl std::fmt::Debug>) -> String {
        result.unwrap_err().to_string()
    }

    #[test]
    fn only_regular_files_are_read_and_nothing_is_waited_for() {
        let home = tempfile::tempdir().unwrap();
        let at = |name: &str| home.path().join(name);
        rustix::fs::mknodat(
            rustix::fs::CWD,
            at("pipe"),
            rustix::fs::FileType::Fifo,
            rustix::fs::Mode::RUSR | rustix::fs::Mode::WUSR,
            0,
        )
        .unwrap();
        let _socket = UnixListener::bind(at("socket")).unwrap();
        std::os::unix::fs::symlink(at("pipe"), at("link")).unwrap();
        std::os::unix::fs::symlink(at("loop"), at("loop")).unwrap();
        std::fs::write(at("file"), "x").unwrap();
        std::os::unix::fs::symlink(at("file"), at("good")).unwrap();
        let whole = "; only a regular file is read";
        for (name, what) in [("pipe", "a named pipe"), ("link", "a named pipe")] {
            assert_eq!(said(bytes(at(name), 9)), format!("it is {what}{whole}"));
        }
        assert_eq!(said(open(at("socket"))), format!("it is a socket{whole}"));
        assert_eq!(said(open(home.path())), format!("it is a directory{whole}"));
        assert_eq!(said(text("/dev/zero", 9)), format!("it is a device{whole}"));
        assert!(bytes(at("loop"), 9).is_err());
        assert_eq!(bytes(at("gone"), 9).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert_eq!(text(at("good"), 1).unwrap(), "x");
    }

    #[test]
    fn what_is_too_long_is_said_with_both_numbers() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("sparse");
        let file = File::create(&path).unwrap();
        file.set_len(60 << 30).unwrap();
        assert_eq!(
            said(bytes(&path, 1 << 20)),
            "it has 64424509440 bytes; the limit is 1048576 bytes (1 MiB)"
        );
        assert_eq!(
            said(to_end(io::repeat(0), limit::SECRET)),
            "it has more than 511999 bytes; the limit is 511999 bytes"
        );
        let error = to_end(io::repeat(0), 3).unwrap_err();
        assert_eq!(refusal(&error), Some(&Refusal::TooLong { size: None, limit: 3 }));
    }

    #[test]
    fn what_the_system_says_about_itself_has_no_length_and_is_read() {
        assert!(text("/proc/self/status", limit::SYSTEM).unwrap().contains("Pid:"));
        assert!(text("/proc/self/status", 5).is_err());
    }

    proptest! {
        #[test]
        fn all_is_read_or_nothing(content in prop::collection::vec(any::<u8>(), 0..80), limit in 0u64..80) {
            let home = tempfile::tempdir().unwrap();
            let path = home.path().join("file");
            std::fs::write(&path, &content).unwrap();
            let fits = content.len() as u64 <= limit;
            for read in [bytes(&path, limit), to_end(content.as_slice(), limit)] {
                prop_assert_eq!(read.is_ok(), fits);
                prop_assert!(read.map_or(true, |read| read == content));
            }
            let text = text(&path, limit);
            prop_assert_eq!(text.is_ok(), fits && std::str::from_utf8(&plain(content)).is_ok());
        }

        #[test]
        fn lines_are_those_of_the_text(lines in prop::collection::vec("[a-zé]{0,9}", 0..9), limit in 0u64..12) {
            let whole = lines.iter().map(|line| format!("{line}\n")).collect::<String>();
            let mut rest = whole.as_bytes();
            for expected in &lines {
                match line(&mut rest, limit) {
                    Ok(found) => prop_assert_eq!(found.as_ref(), Some(expected)),
                    Err(_) => {
                        prop_assert!(expected.len() as u64 > limit);
                        return Ok(());
                    }
                }
                prop_assert!(expected.len() as u64 <= limit);
            }
            prop_assert_eq!(line(&mut rest, limit).unwrap(), None);
        }
    }
}

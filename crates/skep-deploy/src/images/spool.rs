//! A temporary file with the compressed archives of several nodes, which has their common parts once.
//!
//! Each part is a member of a gzip file. Members in a row are one gzip file (RFC 1952, 2.2), which engines load like a
//! plain archive. So parts can be compressed side by side, and each archive can have a selection of them.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
};

use flate2::Compression;
use skep_engine::image::Bytes;

use crate::gzip::compress;

/// The place of a part in a [`Spool`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Extent {
    position: u64,
    pub(super) length: usize,
}

/// The file has no name, so it disappears with the process. Its methods block.
pub(super) struct Spool {
    file: File,
    length: AtomicU64,
}

impl Spool {
    pub(super) fn create(directory: &Path) -> io::Result<Self> {
        Ok(Self { file: tempfile::tempfile_in(directory)?, length: AtomicU64::new(0) })
    }

    /// Compresses the next part of each archive. Returns the places of these parts, or `None` for an empty one.
    pub(super) fn add_parts(&self, parts: &[Vec<Bytes>]) -> io::Result<Vec<Option<Extent>>> {
        let mut extents: Vec<Option<Extent>> = Vec::new();
        for part in parts {
            let same = parts.iter().zip(&extents).find(|(earlier, _)| *earlier == part);
            extents.push(match same {
                Some((_, extent)) => *extent,
                None if part.is_empty() => None,
                None => Some(self.add_part(part)?),
            });
        }
        Ok(extents)
    }

    fn add_part(&self, part: &[Bytes]) -> io::Result<Extent> {
        // This is the level of the layers in registries.
        let member = compress(part, Compression::default())?;
        let position = self.length.fetch_add(member.len() as u64, Ordering::Relaxed);
        self.file.write_all_at(&member, position)?;
        Ok(Extent { position, length: member.len() })
    }

    pub(super) fn read_part(&self, extent: Extent) -> io::Result<Bytes> {
        let mut member = vec![0; extent.length];
        self.file.read_exact_at(&mut member, extent.position)?;
        Ok(member.into())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::MultiGzDecoder;

    use super::*;

    #[test]
    fn archives_share_their_common_parts_and_are_whole() {
        let directory = tempfile::tempdir().unwrap();
        let spool = Spool::create(directory.path()).unwrap();
        let part = |text: &'static str| Vec::from_iter(text.split_whitespace().map(Bytes::from));
        let first = spool.add_parts(&[part("a b"), part(""), part("a b")]).unwrap();
        let second = spool.add_parts(&[part("c"), part("c"), part("d")]).unwrap();
        assert_eq!([first[0], first[1], second[0]], [first[2], None, second[1]]);
        let archives = (0..3).map(|node| {
            let extents = [first[node], second[node]].into_iter().flatten();
            let members = Vec::from_iter(extents.flat_map(|one| spool.read_part(one).unwrap()));
            let mut text = String::new();
            MultiGzDecoder::new(&members[..]).read_to_string(&mut text).unwrap();
            text
        });
        assert_eq!(Vec::from_iter(archives), ["abc", "c", "abd"]);
    }
}

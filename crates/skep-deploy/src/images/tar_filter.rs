//! Lists and removes files of a tar archive that arrives in pieces.
//!
//! Format: POSIX `ustar` with the extensions of pax and GNU. Each file has a header of 512 bytes,
//! and its content is padded to a multiple of 512. Additional headers with content may precede it.

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
};

use skep_engine::image::Bytes;
use tar::{Header, PaxExtensions};

use super::format::Manifest;

const BLOCK: usize = 512;

/// The maximum content of a header that is kept, in bytes. After a longer one, everything passes.
const LONGEST_HELD: u64 = 1 << 20;

/// The maximum size of a [`Listing`]'s manifest and index, in bytes.
const LONGEST_LIST: u64 = 8 << 20;

/// The files of an archive of images, including those that were removed.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) sizes: HashMap<String, u64>,
    pub(super) omitted: HashSet<String>,
    /// The content of `manifest.json`.
    pub(super) manifest: Vec<u8>,
    /// The content of `index.json`.
    pub(super) index: Vec<u8>,
}

impl Listing {
    /// Returns the entries of `manifest.json`. Without one, the receiving engine reports the reason.
    pub(super) fn parse_manifests(&self) -> Vec<Manifest> {
        serde_json::from_slice(&self.manifest).unwrap_or_default()
    }
}

/// Takes a tar archive in pieces of any length, and returns it without some of its files.
pub(super) struct TarFilter {
    without: HashSet<String>,
    /// The number of bytes of content that may still pass.
    room: Option<u64>,
    /// Whether the blocks that end the archive are removed.
    stays_open: bool,
    /// Whether the rest passes without being read.
    is_verbatim: bool,
    listing: Listing,
    /// The path and the size of the current file.
    current: (String, u64),
    /// The headers of a file, until it is known whether the file passes.
    held: Vec<u8>,
    /// The start of the next header in `held`.
    next: usize,
    /// The position of the file's pax attributes in `held`.
    attributes: Range<usize>,
    /// The remaining size of the file's content, and whether it passes.
    content: u64,
    passes: bool,
}

impl TarFilter {
    /// Creates a filter that removes the files with these paths.
    pub(super) fn new(without: HashSet<String>) -> Self {
        Self {
            is_verbatim: without.is_empty(),
            without,
            room: None,
            stays_open: false,
            listing: Listing::default(),
            current: Default::default(),
            held: Vec::new(),
            next: 0,
            attributes: 0..0,
            content: 0,
            passes: true,
        }
    }

    /// Also removes large files, so that at most `bytes` of content pass. No file gets more than a quarter of what is left.
    pub(super) fn with_limit(self, bytes: u64) -> Self {
        Self { room: Some(bytes), is_verbatim: false, ..self }
    }

    /// Also removes the end of the archive, so that files can be appended.
    pub(super) fn without_end(self) -> Self {
        Self { stays_open: true, is_verbatim: false, ..self }
    }

    /// Returns the files so far. It is empty for a filter that has nothing to remove.
    pub(super) fn listing(&self) -> &Listing {
        &self.listing
    }

    pub(super) fn into_listing(self) -> Listing {
        self.listing
    }

    /// Returns the parts of a piece that pass.
    pub(super) fn pass(&mut self, mut piece: Bytes) -> Vec<Bytes> {
        let mut passed = Vec::new();
        while !piece.is_empty() {
            if self.is_verbatim {
                passed.extend(self.end());
                passed.push(std::mem::take(&mut piece));
            } else if self.content > 0 {
                let length = usize::try_from(self.content).unwrap_or(usize::MAX).min(piece.len());
                let part = piece.split_to(length);
                self.content -= length as u64;
                self.record(&part);
                if self.passes {
                    passed.push(part);
                }
            } else {
                let missing = self.next + BLOCK - self.held.len();
                self.held.extend(piece.split_to(missing.min(piece.len())));
                if self.held.len() == self.next + BLOCK {
                    passed.extend(self.decide());
                }
            }
        }
        passed
    }

    /// Returns the headers that are still kept at the end of the archive.
    pub(super) fn end(&mut self) -> Option<Bytes> {
        self.next = 0;
        let held = std::mem::take(&mut self.held);
        (!held.is_empty()).then(|| held.into())
    }

    /// Keeps a part of the current file, if the listing has its content.
    fn record(&mut self, part: &[u8]) {
        let (path, size) = &self.current;
        let content = match path.as_str() {
            "manifest.json" => &mut self.listing.manifest,
            "index.json" => &mut self.listing.index,
            _ => return,
        };
        let missing = ((*size).min(LONGEST_LIST) as usize).saturating_sub(content.len());
        content.extend(&part[..missing.min(part.len())]);
    }

    /// Evaluates a complete header. Returns all headers of the file if it passes.
    fn decide(&mut self) -> Option<Bytes> {
        if self.held.iter().all(|byte| *byte == 0) {
            return self.end().filter(|_| !self.stays_open);
        }
        let header = Header::from_byte_slice(&self.held[self.next..]);
        let size = header.entry_size().unwrap_or(0);
        let kind = header.entry_type();
        if kind.is_pax_local_extensions() || kind.is_gnu_longname() || kind.is_gnu_longlink() {
            if size > LONGEST_HELD {
                self.is_verbatim = true;
                return None;
            }
            let begin = self.held.len();
            let end = begin + size as usize;
            if kind.is_pax_local_extensions() {
                self.attributes = begin..end;
            }
            self.next = end.next_multiple_of(BLOCK);
            return None;
        }
        let attributes = PaxExtensions::new(&self.held[std::mem::take(&mut self.attributes)]);
        let mut attributes = attributes.filter_map(Result::ok);
        let own = attributes.find(|attribute| attribute.key() == Ok("size"));
        let own = own.and_then(|attribute| attribute.value().ok()?.parse().ok());
        let size = own.unwrap_or(size);
        let path = String::from_utf8_lossy(&header.path_bytes()).into_owned();
        let path = path.trim_start_matches("./").to_owned();
        self.content = size.next_multiple_of(BLOCK as u64);
        self.passes =
            !self.without.contains(&path) && self.room.is_none_or(|room| size <= room / 4);
        if self.passes {
            self.room = self.room.map(|room| room - size);
        } else {
            self.listing.omitted.insert(path.clone());
        }
        self.listing.sizes.insert(path.clone(), size);
        self.current = (path, size);
        let headers = self.end();
        headers.filter(|_| self.passes)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    fn archive() -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        let long = format!("a/{}", "long/".repeat(40));
        for (name, length) in [("one", 5), ("two", 512), (&*long, 700), ("three", 0), ("four", 9)] {
            let mut header = Header::new_gnu();
            header.set_size(length);
            if name == "four" {
                tar.append_pax_extensions([("comment", &b"has attributes"[..])]).unwrap();
            }
            let content = vec![b'x'; length as usize];
            tar.append_data(&mut header, name, content.as_slice()).unwrap();
        }
        tar.into_inner().unwrap()
    }

    /// Returns the files that pass, with their lengths, from an archive in pieces of `length`.
    fn passing(without: &[&str], length: usize) -> Vec<(String, usize)> {
        let mut sieve = TarFilter::new(without.iter().map(|&name| name.to_owned()).collect());
        let archive = archive();
        let pieces = archive.chunks(length).map(Bytes::copy_from_slice);
        let mut passed: Vec<u8> = pieces.flat_map(|piece| sieve.pass(piece)).flatten().collect();
        passed.extend(sieve.end().into_iter().flatten());
        let mut tar = tar::Archive::new(passed.as_slice());
        let file = |entry: std::io::Result<tar::Entry<'_, _>>| {
            let mut entry = entry.unwrap();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            (entry.path().unwrap().display().to_string(), content.len())
        };
        tar.entries().unwrap().map(file).collect()
    }

    #[test]
    fn what_is_left_out_is_missing_and_the_rest_is_whole_however_it_is_cut() {
        let all = passing(&[], 100);
        assert_eq!(all.len(), 5);
        for length in [1, 7, 511, 512, 513, 1000, 1 << 20] {
            assert_eq!(passing(&["absent"], length), all, "{length}");
            let some = passing(&["two", "four"], length);
            assert_eq!(some, [all[0].clone(), all[2].clone(), all[3].clone()], "{length}");
        }
    }
}

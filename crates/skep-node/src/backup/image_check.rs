//! Checks an image's archive while it streams past. An engine with containerd's store skips the layers that it lacks.

use std::collections::BTreeSet;

use serde::Deserialize;
use tar::{Header, PaxExtensions};

const BLOCK: usize = 512;
const MANIFEST: &str = "manifest.json";

/// An element of `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Manifest {
    config: String,
    layers: Option<Vec<String>>,
}

/// The part of a tar archive that has been read. The crate `tar` only reads from a source that blocks.
#[derive(Default)]
pub(super) struct ImageCheck {
    /// The header of the present entry, and its content if that is needed.
    entry: Vec<u8>,
    /// The number of bytes of the present entry's content that are still to come.
    remaining: u64,
    /// The size of the next entry, if its own header cannot hold it.
    large_size: Option<u64>,
    names: BTreeSet<String>,
    manifest: Vec<u8>,
}

impl ImageCheck {
    pub(super) fn read(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let is_header = self.entry.len() < BLOCK;
            let wanted = match is_header {
                true => BLOCK - self.entry.len(),
                false => self.remaining.try_into().unwrap_or(usize::MAX),
            };
            let (piece, rest) = bytes.split_at(wanted.min(bytes.len()));
            bytes = rest;
            if is_header || self.is_extension() || self.read_name() == MANIFEST {
                self.entry.extend_from_slice(piece);
            }
            if !is_header {
                self.remaining -= piece.len() as u64;
            } else if self.entry.len() == BLOCK {
                let size = self.large_size.take().unwrap_or(self.read_size());
                self.remaining = size.checked_next_multiple_of(BLOCK as u64).unwrap_or(u64::MAX);
            }
            if self.entry.len() >= BLOCK && self.remaining == 0 {
                self.end_entry();
            }
        }
    }

    fn header(&self) -> &Header {
        Header::from_byte_slice(&self.entry[..BLOCK])
    }

    fn is_extension(&self) -> bool {
        self.header().entry_type().is_pax_local_extensions()
    }

    fn read_name(&self) -> String {
        String::from_utf8_lossy(&self.header().path_bytes()).into_owned()
    }

    /// The empty blocks at the end of an archive have no size.
    fn read_size(&self) -> u64 {
        self.header().entry_size().unwrap_or(0)
    }

    fn end_entry(&mut self) {
        let name = self.read_name();
        let content = &self.entry[BLOCK..];
        let content = content.get(..self.read_size().try_into().unwrap_or(0)).unwrap_or_default();
        if self.is_extension() {
            let size = PaxExtensions::new(content).flatten().find(|one| one.key() == Ok("size"));
            self.large_size = size.and_then(|size| size.value().ok()?.parse().ok());
        } else if name == MANIFEST {
            self.manifest = content.into();
        }
        self.names.insert(name);
        self.entry.clear();
    }

    /// Returns whether the archive has an image, with its configuration and all its layers.
    pub(super) fn is_whole(&self) -> bool {
        let images: Vec<Manifest> = serde_json::from_slice(&self.manifest).unwrap_or_default();
        images.iter().any(|image| {
            let mut files = image.layers.iter().flatten().chain([&image.config]);
            files.all(|name| self.names.contains(name))
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    /// The size of the first layer is only in an extension, as that of a file beyond 8 GiB.
    fn write_archive(sizes: &[usize], lacking: Option<usize>) -> Vec<u8> {
        let names = Vec::from_iter((0..sizes.len()).map(|number| format!("blobs/{number}")));
        let manifest = serde_json::json!([{"Config": names[0], "Layers": names[1..]}]).to_string();
        let contents = sizes.iter().map(|size| vec![b'7'; *size]).chain([manifest.into()]);
        let mut archive = tar::Builder::new(Vec::new());
        let files = names.iter().map(String::as_str).chain([MANIFEST]).zip(contents);
        for (number, (name, content)) in files.enumerate().filter(|one| Some(one.0) != lacking) {
            let mut header = Header::new_ustar();
            header.set_size(if number == 1 { 0 } else { content.len() as u64 });
            if number == 1 {
                let size = content.len().to_string();
                archive.append_pax_extensions([("size", size.as_bytes())]).unwrap();
            }
            archive.append_data(&mut header, name, &content[..]).unwrap();
        }
        archive.into_inner().unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(3), ..ProptestConfig::default() })]

        #[test]
        fn an_archive_is_whole_unless_a_file_is_missing(
            sizes in prop::collection::vec(0..1500_usize, 2..5),
            lacking in prop::option::of(any::<prop::sample::Index>()),
            piece in 1..2000_usize,
        ) {
            let lacking = lacking.map(|index| index.index(sizes.len() + 1));
            let mut check = ImageCheck::default();
            write_archive(&sizes, lacking).chunks(piece).for_each(|bytes| check.read(bytes));
            prop_assert_eq!(check.is_whole(), lacking.is_none());
        }

        #[test]
        fn other_bytes_are_not_an_image(bytes in prop::collection::vec(any::<u8>(), 0..3000)) {
            let mut check = ImageCheck::default();
            check.read(&bytes);
            prop_assert!(!check.is_whole());
        }
    }
}

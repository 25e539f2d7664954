//! What distinguishes what can be imported from anything else: a disc image has the primary volume
//! descriptor of ISO 9660 (ECMA-119, 8.4) in the sector at byte 32768, a guest system's archive begins
//! as zstd does.

use std::{
    io::{self, Read as _, Seek as _, SeekFrom},
    path::Path,
};

use fs_err as fs;

use super::{ImportError, Origin};
use crate::archive::MAGIC;

/// The descriptor's offset, in bytes.
const DESCRIPTOR: u64 = 0x8000;

/// The number of bytes that are needed to recognize an image.
pub(super) const RECOGNIZED: u64 = DESCRIPTOR + 0x84;

/// Maximum amount of data after the volume, in bytes: partitions of a hybrid image, and padding up
/// to the end of a cylinder.
const AFTER: u64 = 64 << 20;

/// What a file is, by its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    /// A disc image that says it has so many bytes.
    Image(u64),
    /// The archive of a guest system, which is checked when it is unpacked.
    Archive,
}

/// Whether so many bytes can be such a file.
pub(super) fn check_size(found: u64, content: Content, origin: &Origin) -> Result<(), ImportError> {
    let Content::Image(size) = content else { return Ok(()) };
    if found > size.saturating_add(AFTER) {
        return Err(ImportError::TooLong { origin: origin.to_string(), found, size });
    }
    Ok(())
}

/// A file must be one of them, and an image as long as it says.
pub(super) fn check(path: &Path, origin: &Origin) -> Result<Content, ImportError> {
    let content = recognize(path, origin)?;
    let found = fs::metadata(path).map_err(ImportError::file(path))?.len();
    check_size(found, content, origin)?;
    match content {
        Content::Image(size) if found < size => {
            let origin = origin.to_string();
            Err(ImportError::CutShort { origin, found, size })
        }
        content => Ok(content),
    }
}

/// What a file is, by its beginning.
pub(super) fn recognize(path: &Path, origin: &Origin) -> Result<Content, ImportError> {
    let (mut start, mut descriptor) = (MAGIC, [0; (RECOGNIZED - DESCRIPTOR) as usize]);
    let mut read = || -> io::Result<()> {
        start.fill(0);
        let mut file = skep_read::open(path)?;
        file.read_exact(&mut start)?;
        file.seek(SeekFrom::Start(DESCRIPTOR))?;
        file.read_exact(&mut descriptor)
    };
    match read() {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => {
            return Err(ImportError::file(path)(error));
        }
        // A shorter file is not an image; missing bytes of the descriptor are zero.
        Ok(()) | Err(_) => {}
    }
    if start == MAGIC {
        return Ok(Content::Archive);
    }
    let size = volume_size(&descriptor);
    size.map(Content::Image).ok_or_else(|| ImportError::NotAnImage { origin: origin.to_string() })
}

/// The volume's size: the number of blocks and their size, each stored twice, first in
/// little-endian order.
fn volume_size(descriptor: &[u8; 0x84]) -> Option<u64> {
    if descriptor[0] != 1 || &descriptor[1..6] != b"CD001" {
        return None;
    }
    let blocks = u32::from_le_bytes(descriptor[0x50..0x54].try_into().ok()?);
    let block = u16::from_le_bytes(descriptor[0x80..0x82].try_into().ok()?);
    Some(u64::from(blocks) * u64::from(block))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_has_blocks_of_a_size() {
        let mut descriptor = [0; 0x84];
        assert_eq!(volume_size(&descriptor), None);
        descriptor[0] = 1;
        descriptor[1..6].copy_from_slice(b"CD001");
        descriptor[0x50..0x54].copy_from_slice(&3_u32.to_le_bytes());
        descriptor[0x80..0x82].copy_from_slice(&2048_u16.to_le_bytes());
        assert_eq!(volume_size(&descriptor), Some(6144));
    }
}

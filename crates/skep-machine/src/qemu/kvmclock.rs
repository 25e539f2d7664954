//! The clock of a KVM guest in a saved state.
//!
//! QEMU passes a loaded clock to KVM only when the machine runs. A QEMU that loads and saves a machine without running it
//! saves its own clock, which is almost zero (`hw/i386/kvm/clock.c`). A guest whose clock jumps back does not preempt
//! processes until it has caught up.
//!
//! ```text
//! 4, section ID, 8, kvmclock, instance, version, nanoseconds     the start of the section; the last field has 64 bits
//! ```

use std::{
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    path::Path,
};

/// The section's name with its length, instance 0 and version 1.
const HEADER: &[u8] = b"\x08kvmclock\0\0\0\0\0\0\0\x01";
/// Devices follow the memory, and their state is much shorter than this, in bytes.
const TAIL: u64 = 4 << 20;

/// Copies the clock from the state `loaded` to the state `saved`. Emulated machines have none.
pub(super) fn copy_clock(loaded: &Path, saved: &Path) -> io::Result<()> {
    let Some((offset, _)) = find_clock(saved)? else { return Ok(()) };
    let Some((_, clock)) = find_clock(loaded)? else { return Ok(()) };
    let mut file = fs_err::OpenOptions::new().write(true).open(saved)?;
    file.seek(SeekFrom::Start(offset))?;
    file.write_all(&clock)
}

/// Returns the clock's offset and value. The last match counts, because the guest's memory may contain anything.
fn find_clock(state: &Path) -> io::Result<Option<(u64, [u8; 8])>> {
    let mut file = skep_read::open(state)?;
    let length = file.metadata()?.len();
    let start = length.saturating_sub(TAIL);
    file.seek(SeekFrom::Start(start))?;
    let mut tail = vec![0; (length - start) as usize];
    file.read_exact(&mut tail)?;
    let header = tail.windows(HEADER.len()).rposition(|bytes| bytes == HEADER);
    let field = header.map(|at| at + HEADER.len());
    Ok(field.and_then(|at| Some((start + at as u64, *tail[at..].first_chunk()?))))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A section as QEMU 7.2 writes it.
    fn section(nanoseconds: u64) -> Vec<u8> {
        let start = b"\x04\0\0\0\x07\x08kvmclock\0\0\0\0\0\0\0\x01";
        let end = b"\x05\x1akvmclock/clock_is_reliable\0\0\0\x01\x01~\0\0\0\x07";
        [&start[..], &nanoseconds.to_be_bytes(), end].concat()
    }

    fn after_copy(loaded: &[u8], saved: &[u8]) -> Vec<u8> {
        let directory = tempfile::tempdir().unwrap();
        let [from, to] = ["loaded", "saved"].map(|name| directory.path().join(name));
        fs::write(&from, loaded).unwrap();
        fs::write(&to, saved).unwrap();
        copy_clock(&from, &to).unwrap();
        fs::read(to).unwrap()
    }

    #[test]
    fn the_second_state_gets_the_clock_of_the_first() {
        let padding = vec![0; TAIL as usize];
        let loaded = [padding.clone(), section(1), section(20_991_243_964)].concat();
        let saved = |clock| [&padding[..], &section(clock), b"\x06fw_cfg"].concat();
        assert!(after_copy(&loaded, &saved(5_982_787_951)) == saved(20_991_243_964));
    }

    #[test]
    fn a_state_without_a_complete_clock_is_unchanged() {
        for saved in [&b"QEVM"[..], &section(2)[..25]] {
            assert_eq!(after_copy(&section(1), saved), saved);
        }
    }
}

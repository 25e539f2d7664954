//! Console output of machines, in files of limited size.

use std::{
    fs::OpenOptions,
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::Path,
};

/// Size of a console after truncation, in bytes.
const KEPT: u64 = 64 << 10;
/// Size at which the console of a running machine is truncated, in bytes.
const BOUND: u64 = 1 << 20;
/// Number of lines in an error or on a screen.
const LINES: usize = 40;

/// Truncates a console to its end, before its machine starts.
pub(crate) fn truncate_for_start(path: &Path) -> io::Result<()> {
    truncate_to(path, KEPT)
}

/// Truncates the console of a machine that may be running, if it is too long. QEMU always appends
/// to the file; output during the truncation may be lost.
pub(crate) fn truncate_if_long(path: &Path) -> io::Result<()> {
    truncate_to(path, BOUND)
}

/// As [`truncate_if_long`], for VirtualBox, which writes at its own offset: the end stays in its place, after a hole.
pub(crate) fn bound_sparse(path: &Path) -> io::Result<()> {
    /// The unit of `st_blocks`, in bytes.
    const BLOCK: u64 = 512;
    let file = match OpenOptions::new().read(true).write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    let metadata = file.metadata()?;
    if metadata.blocks() * BLOCK <= BOUND {
        return Ok(());
    }
    let start = metadata.len().saturating_sub(KEPT);
    (&file).seek(SeekFrom::Start(start))?;
    let kept = skep_read::to_end((&file).take(KEPT), KEPT)?;
    file.set_len(0)?;
    file.write_all_at(&kept, start)
}

/// Returns the last lines of a console, without control characters.
pub(crate) fn tail(path: &Path) -> io::Result<String> {
    Ok(last_lines(&end_of(path, KEPT)?))
}

fn truncate_to(path: &Path, allowed: u64) -> io::Result<()> {
    let file = OpenOptions::new().append(true).open(path);
    let mut file = match file {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    if file.metadata()?.len() <= allowed {
        return Ok(());
    }
    let kept = end_of(path, KEPT)?;
    file.set_len(0)?;
    file.write_all(&kept)
}

/// Returns the last bytes of a file, from the start of a line.
fn end_of(path: &Path, bytes: u64) -> io::Result<Vec<u8>> {
    let mut file = match skep_read::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let length = file.metadata()?.len();
    let start = length.saturating_sub(bytes);
    file.seek(SeekFrom::Start(start))?;
    let mut found = skep_read::to_end((&mut file).take(bytes), bytes)?;
    if start > 0 {
        let line = found.iter().position(|&byte| byte == b'\n').map_or(0, |end| end + 1);
        found.drain(..line);
    }
    Ok(found)
}

fn last_lines(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let shown = |c: &char| !c.is_control() || *c == '\n' || *c == '\t';
    let text: String = text.chars().filter(shown).collect();
    let lines: Vec<&str> = text.lines().collect();
    let mut tail = lines[lines.len().saturating_sub(LINES)..].join("\n");
    if !tail.is_empty() {
        tail.push('\n');
    }
    tail
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_console_is_cut_to_whole_lines_of_its_end() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("console.log");
        truncate_for_start(&path).unwrap();
        assert_eq!(tail(&path).unwrap(), "");

        let lines: String = (0..40_000).map(|number| format!("line {number}\r\n")).collect();
        std::fs::write(&path, &lines).unwrap();
        truncate_if_long(&path).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().len(), lines.len() as u64);
        truncate_for_start(&path).unwrap();
        let kept = std::fs::read_to_string(&path).unwrap();
        assert!(kept.len() as u64 <= KEPT && kept.starts_with("line "), "{}", &kept[..20]);
        assert!(lines.ends_with(&kept));
        let shown = tail(&path).unwrap();
        assert_eq!(shown.lines().count(), LINES);
        assert!(shown.starts_with("line 39960\n") && shown.ends_with("line 39999\n"), "{shown}");
    }

    #[test]
    fn qemu_keeps_writing_at_the_end() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("console.log");
        let mut qemu = OpenOptions::new().append(true).create(true).open(&path).unwrap();
        qemu.write_all(&[b'x'; 2 << 20]).unwrap();
        qemu.write_all(b"\nbefore\n").unwrap();
        truncate_if_long(&path).unwrap();
        qemu.write_all(b"after\n").unwrap();
        assert_eq!(tail(&path).unwrap(), "before\nafter\n");
    }

    #[test]
    fn virtualbox_keeps_writing_at_its_offset() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("console.log");
        let mut virtualbox = std::fs::File::create(&path).unwrap();
        virtualbox.write_all(&vec![b'x'; 2 << 20]).unwrap();
        for line in ["\nbefore\n", "after\n"] {
            virtualbox.write_all(line.as_bytes()).unwrap();
            bound_sparse(&path).unwrap();
        }
        assert_eq!(tail(&path).unwrap(), "before\nafter\n");
        assert!(virtualbox.metadata().unwrap().blocks() * 512 < BOUND);
    }

    #[test]
    fn what_steers_a_terminal_is_left_out() {
        assert_eq!(last_lines(b"\x1b[2Ja\x07b\r\n\xff\n"), "[2Jab\n\u{fffd}\n");
    }
}

//! Edits the `known_hosts` file of a team, in the file's own encoding.

use std::{io, path::Path};

use skep_access::ClusterError;
use skep_guest::KnownHosts;

/// Appends `lines` to a file, after it has removed `names` from the file's entries. Comments, revocations, patterns and the
/// other names of an entry stay.
///
/// # Errors
/// [`ClusterError::Local`].
pub fn replace_keys(path: &Path, names: &[String], lines: &str) -> Result<(), ClusterError> {
    let old = match skep_read::bytes(path, skep_read::limit::RECORD) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(ClusterError::of_file("read", path))?,
    };
    std::fs::write(path, edit(&old, names, lines)).map_err(ClusterError::of_file("write", path))
}

fn edit(old: &[u8], names: &[String], lines: &str) -> Vec<u8> {
    let (mark, rest) = match old {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => (&old[..2], skep_read::plain(old.to_vec())),
        [0xef, 0xbb, 0xbf, rest @ ..] => (&old[..3], rest.to_vec()),
        _ => (&old[..0], old.to_vec()),
    };
    let kept = rest.split_inclusive(|byte| *byte == b'\n').map(|line| remove_names(line, names));
    let mut new = Vec::from_iter(kept.flatten());
    new.extend(new.last().is_some_and(|byte| *byte != b'\n').then_some(b'\n'));
    new.extend(lines.bytes());
    let units = Vec::from_iter(String::from_utf8_lossy(&new).encode_utf16());
    let body = match mark {
        [0xff, 0xfe] => units.into_iter().flat_map(u16::to_le_bytes).collect(),
        [0xfe, 0xff] => units.into_iter().flat_map(u16::to_be_bytes).collect(),
        _ => new,
    };
    [mark, &body].concat()
}

fn remove_names(line: &[u8], names: &[String]) -> Vec<u8> {
    let start = line.trim_ascii_start();
    let (patterns, rest) =
        start.split_at(start.iter().take_while(|c| c.is_ascii_graphic()).count());
    let patterns = String::from_utf8_lossy(patterns);
    let is_named = |pattern: &&str| {
        !pattern.contains(['*', '?']) && names.iter().any(|name| KnownHosts::matches(pattern, name))
    };
    if patterns.starts_with(['#', '@']) || !patterns.split(',').any(|one| is_named(&one)) {
        return line.to_vec();
    }
    match Vec::from_iter(patterns.split(',').filter(|one| !is_named(one))).join(",") {
        others if others.is_empty() => Vec::new(),
        others => [others.as_bytes(), rest].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replace(old: &[u8]) -> Vec<u8> {
        edit(old, &["10.0.0.2".into(), "web1".into()], "10.0.0.2 new\n")
    }

    #[test]
    fn only_the_names_of_the_host_are_removed() {
        let kept: &[u8] = b"# b\xfcro web1\r\n@revoked web1 k a\n10.* k b\n10.0.0.20 k c\n";
        let old = [kept, b"10.0.0.2 k d\n10.0.0.1,WEB1 k e"].concat();
        assert_eq!(replace(&old), [kept, b"10.0.0.1 k e\n10.0.0.2 new\n"].concat());
        assert_eq!(replace(b""), b"10.0.0.2 new\n");
    }

    #[test]
    fn the_encoding_stays() {
        let encode = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        let new = replace(&encode("\u{feff}web1 k a\n# é\n"));
        assert_eq!(new, encode("\u{feff}# é\n10.0.0.2 new\n"));
        assert_eq!(replace("\u{feff}web1 k a\n".as_bytes()), "\u{feff}10.0.0.2 new\n".as_bytes());
    }
}

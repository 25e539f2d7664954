//! The short form of a volume: `[SOURCE:]TARGET[:MODE,…]`.

use super::{Fault, LoadContext, Node, scalar_text};

/// The warning for `z`, `Z` and `selinux`.
pub(in crate::stack) const NO_SELINUX: &str = "a swarm does not label files for SELinux";

const FIX: &str = "write TARGET, SOURCE:TARGET or SOURCE:TARGET:MODE";

/// Converts it to a mapping. Source: docker's `cli/compose/loader/volume.go`.
pub(super) fn expand_volume(node: &mut Node, path: &str, context: &LoadContext<'_>) {
    let Some(spec) = scalar_text(node).filter(|spec| !context.is_open(spec)) else { return };
    let place = node.place.clone();
    let parts = split_parts(spec);
    let text = |text: &str| Node::text(&place, text);
    let (source, target, modes) = match parts.as_slice() {
        parts if parts.contains(&"") => {
            return context.report_error(&place, path, format!("`{spec}` has an empty part"), FIX);
        }
        [target] => ("", *target, ""),
        [source, target] => (*source, *target, ""),
        [source, target, modes] => (*source, *target, *modes),
        _ => {
            return context.report_error(
                &place,
                path,
                format!("`{spec}` has too many colons"),
                FIX,
            );
        }
    };
    let kind = match source {
        pipe if pipe.starts_with(r"\\.\pipe\") => "npipe",
        path if path.starts_with(['.', '/', '~']) || is_of_windows(path) => "bind",
        _ => "volume",
    };
    let mut long = vec![("type", text(kind))];
    if !source.is_empty() {
        long.push(("source", text(source)));
    }
    long.push(("target", text(target)));
    for mode in modes.split(',').filter(|mode| !mode.is_empty()) {
        let inner = |key, value| Node::map(&place, vec![(key, text(value))]);
        match mode {
            "ro" => long.push(("read_only", text("true"))),
            "nocopy" => long.push(("volume", inner("nocopy", "true"))),
            "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" => {
                long.push(("bind", inner("propagation", mode)));
            }
            "z" | "Z" => context.faults.note(Fault::at(&place, NO_SELINUX).of(path)),
            // Of Docker Desktop.
            "rw" | "cached" | "delegated" | "consistent" => {}
            _ => {
                let problem = format!("`{mode}` in `{spec}` is not supported in a swarm");
                let fix = "use ro, rw, nocopy, or a propagation such as rshared";
                return context.report_error(&place, path, problem, fix);
            }
        }
    }
    *node = Node::map(&place, long);
}

/// Splits at colons, except after a drive letter: `C:\in:D:\out`. In `d:/x` and `d:/x:ro` the letter is a volume
/// name.
fn split_parts(spec: &str) -> Vec<&str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for (at, _) in spec.match_indices(':') {
        if !is_of_windows(&spec[start..]) || at != start + 1 {
            parts.push(&spec[start..at]);
            start = at + 1;
        }
    }
    parts.push(&spec[start..]);
    let is_path = |part: &&&str| part.starts_with('/') || is_of_windows(part);
    let has_drives = spec.contains('\\') || parts.get(1).as_ref().is_some_and(is_path);
    if has_drives { parts } else { spec.split(':').collect() }
}

/// Whether a path is a Windows path: `C:\`, `c:/`, `\\host\share`.
pub(super) fn is_of_windows(path: &str) -> bool {
    match path.as_bytes() {
        [letter, b':', b'\\' | b'/', ..] => letter.is_ascii_alphabetic(),
        begin => begin.starts_with(br"\\"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drive_letter_belongs_to_its_path() {
        for (spec, expected) in [
            ("/a", vec!["/a"]),
            ("d:/x", vec!["d", "/x"]),
            ("d:/x:ro", vec!["d", "/x", "ro"]),
            ("data:/x:ro", vec!["data", "/x", "ro"]),
            (r"C:\in:D:\out", vec![r"C:\in", r"D:\out"]),
            ("c:/data:/data:ro", vec!["c:/data", "/data", "ro"]),
            (r"C:\data:/data", vec![r"C:\data", "/data"]),
            (r"\\.\pipe\a:\\.\pipe\b", vec![r"\\.\pipe\a", r"\\.\pipe\b"]),
        ] {
            assert_eq!(split_parts(spec), expected, "{spec}");
        }
    }
}

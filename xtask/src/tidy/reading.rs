//! Files and streams must be read through `skep-read`, with a limit: a path can be a device, a
//! named pipe, or a file of 60 GB.

use super::{
    Finding,
    tree::{File, Tree},
};

/// Calls that read until an end of file, or open any kind of file.
const BARE: [&str; 9] = [
    "fs::read(",
    "fs_err::read(",
    "read_to_string(",
    "read_to_end(",
    "File::open(",
    ".read_line(",
    "fs::copy(",
    "fs_err::copy(",
    "body.collect()",
];

/// Exceptions, with the reason.
const EXCEPTIONS: [(&str, &str, &str); 16] = [
    ("crates/skep-read/", "", "the one place"),
    ("crates/skep-engine/src/fake.rs", "", "an engine of the tests, which ask it themselves"),
    ("crates/skep-machine/src/qemu/fake.rs", "", "a monitor of the tests, which ask it themselves"),
    ("crates/skep-recovery/src/backup/contents.rs", ".take(PIECE_BYTES", "one piece of a volume"),
    ("crates/skep-deploy/src/backups/restic.rs", ".take(MAX_BYTES", "a stream with a limit"),
    (
        "crates/skep-deploy/src/node_program/installation.rs",
        ".take(MAX_PROGRAM",
        "a stream with a limit",
    ),
    ("crates/skep-node/src/alerts/task/peers.rs", ".take(MAX_REPORT", "a stream with a limit"),
    ("crates/skep-deploy/src/images/download.rs", ".take(PIECE_SIZE", "one piece of an archive"),
    ("crates/skep-guest/src/adopt/team.rs", "output.read_line(", "the caller limits the stream"),
    (
        "crates/skep-guest/src/busy.rs",
        "File::open(locate_mark",
        "skep's own file, to test its lock",
    ),
    ("crates/skep-deploy/src/gzip.rs", ".take(limit", "a stream with a limit"),
    ("crates/skep-deploy/build.rs", "", "it reads skep's own source"),
    ("crates/skep-data/src/volumes/data.rs", "File::open(archive)", "streamed, and may be a pipe"),
    ("crates/skep-store/src/file.rs", "File::open(directory)", "a directory, to lock it"),
    (
        "crates/skep-guest/src/engine.rs",
        "stream.take(4096)",
        "a greeting, with a limit and a deadline",
    ),
    (
        "crates/skep-deploy/src/images/reading.rs",
        "part.read_to_end(",
        "`part` takes one piece of an archive",
    ),
];

/// Checks libraries and commands, without tests, which only read their own files.
pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    tree.rust().flat_map(check_file).collect()
}

fn check_file(file: &File) -> impl Iterator<Item = Finding> + '_ {
    file.code()
        .filter(|(_, line)| {
            let line = line.trim_start();
            let excepted = |(path, text, _): &(&str, &str, &str)| {
                file.path.starts_with(path) && line.contains(text)
            };
            BARE.iter().any(|bare| line.contains(bare)) && !EXCEPTIONS.iter().any(excepted)
        })
        .map(|(line, _)| Finding {
            path: file.path.clone(),
            line,
            rule: "bare-read",
            reason: "the source may be a device, a named pipe, or endless".into(),
            fix: "use `skep_read`, which has a limit, or add an exception with its reason in \
              xtask/src/tidy/reading.rs"
                .into(),
        })
}

#[cfg(test)]
mod tests {
    use super::{super::tree::tree, *};

    fn lines(path: &str, text: &str) -> Vec<usize> {
        check(&tree(&[(path, text)])).iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn a_bare_read_is_found_outside_of_tests() {
        let text = "fn a() {\n    let x = std::fs::read(p);\n    y.read_to_end(&mut b);\n}\n\
                    // File::open( in a comment\n#[cfg(test)]\nmod tests { fs_err::read(p) }\n";
        assert_eq!(lines("crates/a/src/b.rs", text), [2, 3]);
        assert_eq!(lines("crates/a/src/b/tests.rs", text), [0; 0]);
        assert_eq!(lines("xtask/src/b.rs", text), [0; 0]);
        assert_eq!(lines("crates/skep-read/src/lib.rs", text), [0; 0]);
        assert_eq!(lines("crates/a/src/b.rs", "let x = skep_read::bytes(p, LIMIT);\n"), [0; 0]);
    }
}

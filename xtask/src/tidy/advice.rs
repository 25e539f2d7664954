//! Libraries must not name commands: other programs may show their errors.

use super::{
    Finding,
    tree::{File, Tree},
};

/// The command line, and the modules that word its messages. An alert is such a message, which a node sends.
const COMMAND_LINE: [&str; 8] = [
    "crates/skep-node/src/alerts/message",
    "crates/skep-cli/",
    "crates/skep-docker-machine/",
    "crates/skep-terminal/src/advice",
    "crates/skep-terminal/src/failure",
    "crates/skep-terminal/src/persona",
    "crates/skep-terminal/src/reports",
    "crates/skep-terminal/src/session",
];

/// Text before a command's name, and commands that appear without it.
const SIGNS: [&str; 4] = ["`skep ", "`machine ", "`up`", "`down`"];

/// Commands that a text can name without quotes.
const COMMANDS: [&str; 33] = [
    "up", "down", "plan", "ls", "use", "status", "doctor", "demo", "start", "stop", "suspend",
    "resume", "snapshot", "clone", "file", "registry", "ui", "support", "ssh", "logs", "env",
    "machine", "node", "swarm", "service", "stack", "cert", "os", "image", "secret", "config",
    "network", "volume",
];

/// Flags of skep only; texts can name flags of other programs.
const FLAGS: [&str; 10] = [
    "--name",
    "--managers",
    "--workers",
    "--disk-size",
    "--from",
    "--install-engine",
    "--ssh-host",
    "--ssh-key",
    "--ssh-port",
    "--virtualbox-",
];

/// The driver whose options are still in its texts.
const QEMU: &str = "crates/skep-machine/src/qemu";

/// Checks the libraries' code, except comments and tests.
pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let libraries =
        tree.rust().filter(|file| !COMMAND_LINE.iter().any(|own| file.path.starts_with(own)));
    libraries.flat_map(check_file).collect()
}

fn check_file(file: &File) -> impl Iterator<Item = Finding> + '_ {
    let has_flags = file.path.starts_with(QEMU);
    let names = move |line: &str| names_a_command(line) || (!has_flags && names_a_flag(line));
    file.code().filter(move |(_, line)| names(line)).map(|(line, _)| Finding {
        path: file.path.clone(),
        line,
        rule: "advice",
        reason: "a library does not know the command line of the program that uses it".into(),
        fix: "describe the problem, and add a `skep_model::Advice`, which \
              crates/skep-terminal/src/advice.rs words"
            .into(),
    })
}

fn names_a_command(line: &str) -> bool {
    let is_named = |rest: &str| {
        let word = rest.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
        COMMANDS.contains(&word)
    };
    SIGNS.iter().any(|sign| line.contains(sign))
        // A string that continues in the next line.
        || line.ends_with("skep \\")
        || line.match_indices("skep ").any(|(at, skep)| is_named(&line[at + skep.len()..]))
}

/// Whether a text contains a flag. A string that is only a flag is an argument of a program.
fn names_a_flag(line: &str) -> bool {
    let is_text = |(at, _): (usize, &str)| line[..at].ends_with([' ', '(', '`']);
    FLAGS.iter().any(|flag| line.match_indices(flag).any(is_text))
}

#[cfg(test)]
mod tests {
    use super::{super::tree::tree, *};

    #[test]
    fn a_command_that_a_library_names_is_found() {
        let text = "/// As `skep up` does.\n\
                    fn a() -> &'static str { \"gone: `skep ls` lists clusters\" }\n\
                    fn b() -> &'static str { \"gone: run skep \\\n    up again\" }\n\
                    fn c() -> &'static str { \"run skep up again\" }\n\
                    fn d() -> &'static str { \"a skep upside down\" }\n\
                    fn e() -> &'static str { \"name it with --name\" }\n\
                    fn f() -> [&'static str; 2] { [\"add\", \"--name\"] }\n\
                    #[cfg(test)]\nmod tests { const A: &str = \"skep up\"; }\n";
        let files = [
            ("crates/a/src/b.rs", text),
            ("crates/a/src/b_tests.rs", text),
            ("crates/a/tests/b.rs", text),
            ("crates/skep-cli/src/b.rs", text),
        ];
        let found: Vec<_> =
            check(&tree(&files)).into_iter().map(|one| (one.path, one.line)).collect();
        let expected = [2, 3, 5, 7].map(|line| ("crates/a/src/b.rs".to_owned(), line));
        assert_eq!(found, expected);
    }
}

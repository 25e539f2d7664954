//! Flags that select data, and were given twice. As with docker, the last value counts.

use std::ffi::OsString;

/// The commands with their flags. None of them takes a command line of its own, whose words could look like these flags.
const SELECTING: [(&str, &str); 7] = [
    ("backup ls", "--from"),
    ("backup restore", "--at"),
    ("backup restore", "--from"),
    ("clone", "--from"),
    ("stack rollback", "--to"),
    ("swarm recover", "--backup"),
    ("up", "--from"),
];

/// Returns a warning for each flag of `command` of which `args` have several values.
pub(crate) fn describe_dropped_values(command: &str, args: &[OsString]) -> Vec<String> {
    let words = Vec::from_iter(args.iter().map(|word| word.to_string_lossy()));
    let flags = SELECTING.iter().filter(|(own, _)| *own == command);
    let warnings = flags.filter_map(|(_, flag)| {
        let values =
            words.iter().enumerate().filter_map(|(place, word)| match word.strip_prefix(flag)? {
                "" => words.get(place + 1).map(|next| &**next),
                rest => rest.strip_prefix('='),
            });
        let mut values = Vec::from_iter(values);
        let last = values.pop()?;
        values.retain(|value| *value != last);
        let dropped = values.join(", ");
        (!values.is_empty())
            .then(|| format!("{flag} takes one value: using {last}, and ignoring {dropped}"))
    });
    warnings.collect()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn only_a_value_that_differs_from_the_last_is_named() {
        let describe = |line: &str| {
            describe_dropped_values(
                "backup restore",
                &Vec::from_iter(line.split(' ').map(OsString::from)),
            )
        };
        assert_eq!(
            describe("--at 1h --from a --at=2h"),
            ["--at takes one value: using 2h, and ignoring 1h"]
        );
        assert!(describe("--at 1h --at=1h --attach 2h").is_empty());
    }

    #[test]
    fn each_listed_flag_exists() {
        let root = Cli::command();
        for (command, flag) in SELECTING {
            let own = command.split(' ').try_fold(&root, |above, verb| above.find_subcommand(verb));
            let mut flags = own.into_iter().flat_map(clap::Command::get_arguments);
            assert!(flags.any(|one| one.get_long() == flag.strip_prefix("--")), "{command} {flag}");
        }
    }
}

//! How help is arranged: commands in groups, and a short form without the global options.

use std::{ffi::OsString, fmt::Write as _};

use clap::Command;

/// The commands of `skep`, as its help lists them.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Common commands", &["up", "status", "ssh", "env", "down"]),
    (
        "Cluster",
        &[
            "plan", "file", "ls", "use", "start", "stop", "suspend", "resume", "snapshot", "clone",
            "upgrade",
        ],
    ),
    ("Monitoring", &["top", "requests", "ui", "dashboard", "alert"]),
    ("Machines", &["machine", "logs", "os"]),
    ("Swarm", &["swarm", "node", "network", "secret", "config"]),
    ("Services", &["service", "stack", "job", "volume", "backup"]),
    ("Images and certificates", &["image", "registry", "cert"]),
    ("Setup", &["doctor", "support", "shell-init", "completions", "man", "version", "help"]),
];

/// The last line of every short help text.
pub const POINTER: &str = "Use --help for more details and the global options.";

/// The command with its subcommands in groups, if it is `skep` itself, and a pointer to the global options in every
/// short help text.
pub fn arrange(command: Command) -> Command {
    with_groups(point_to_global(command))
}

/// The commands in a command line that consists of them and `--help`, or `-h`.
pub(crate) fn help_target(args: &[OsString]) -> Option<Vec<&str>> {
    let words: Option<Vec<_>> = args.iter().skip(1).map(|word| word.to_str()).collect();
    let mut words = words?;
    let is_help = matches!(words.pop()?, "-h" | "--help");
    (is_help && !words.iter().any(|word| word.starts_with('-'))).then_some(words)
}

/// As [`arrange`], only for the help of one command: the command tree is big.
pub(crate) fn arrange_one(command: Command, words: &[&str]) -> Command {
    fn add_pointers(command: Command, words: &[&str]) -> Command {
        let below = words.first().and_then(|word| command.find_subcommand(word));
        match below.map(|below| below.get_name().to_owned()) {
            Some(name) => command.mut_subcommand(name, |below| add_pointers(below, &words[1..])),
            None => add_pointer(command),
        }
    }
    let command = add_pointers(command, words);
    if !words.is_empty() {
        return command;
    }
    // clap would copy the global options to each subcommand.
    with_groups(command).mut_args(|arg| arg.global(false))
}

fn with_groups(command: Command) -> Command {
    if command.get_name() != "skep" {
        return command;
    }
    let groups = format_groups(&command);
    let header = *command.get_styles().get_header();
    command.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{groups}\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    ))
}

fn point_to_global(command: Command) -> Command {
    add_pointer(command).mut_subcommands(point_to_global)
}

/// Adds the pointer to `-h`. `--help` shows the global options themselves.
fn add_pointer(command: Command) -> Command {
    let example = command.get_after_help().map(ToString::to_string);
    match example {
        Some(example) => {
            command.after_help(format!("{example}\n\n{POINTER}")).after_long_help(example)
        }
        None => command.after_help(POINTER).after_long_help(""),
    }
}

fn format_groups(command: &Command) -> String {
    let header = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let all = || GROUPS.iter().flat_map(|(_, names)| names.iter());
    let width = all().map(|name| name.len()).max().unwrap_or_default();
    let mut text = String::new();
    for (title, names) in GROUPS {
        let _ = write!(text, "\n{header}{title}:{header:#}\n");
        for name in names {
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let about =
                about.map_or_else(|| "Print help for a command".to_owned(), ToString::to_string);
            let _ = writeln!(
                text,
                "  {literal}{name}{literal:#}{:1$}  {about}",
                "",
                width - name.len()
            );
        }
    }
    text
}

/// The values that an argument's help names: `Scope: swarm or local [default: swarm]`.
#[cfg(test)]
pub(crate) fn documented(arg: &clap::Arg) -> Vec<String> {
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    // Notes in brackets follow the text: `[default: all] [env: SKEP_HOME]`.
    let text = help.split(" [").next().unwrap_or_default();
    let default = help.split_once("[default: ").map_or("", |(_, rest)| rest);
    let default = default.split(']').next().unwrap_or_default();
    let list = text.rsplit_once(": ").map_or("", |(_, list)| list).replace(" or ", ", ");
    let list = list.split(", ").map(|value| value.split(" (").next().unwrap_or_default());
    // Placeholders: `NEW1, NEW2, …`.
    let is_literal = |value: &&str| !value.contains(|c: char| c.is_uppercase() || !c.is_ascii());
    let values = list.filter(is_literal).chain([default]);
    // Others are descriptions: `a Go template`.
    let is_value = |value: &&str| !value.is_empty() && !value.contains([' ', '$', '.']);
    values.filter(is_value).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use clap::{Arg, CommandFactory as _};

    use super::*;
    use crate::args::{Cli, Outline, machine::DockerMachine};

    #[test]
    fn documented_values_are_accepted() {
        fn check(command: &Command) -> usize {
            let mut found = 0;
            for arg in command.get_arguments().filter(|arg| arg.get_action().takes_values()) {
                let alone = Arg::new("value").value_parser(arg.get_value_parser().clone());
                let alone = Command::new("one").no_binary_name(true).arg(alone);
                for value in documented(arg) {
                    let read = alone.clone().try_get_matches_from([&value]);
                    assert!(read.is_ok(), "{} --{}: {value}", command.get_name(), arg.get_id());
                    found += 1;
                }
            }
            found + command.get_subcommands().map(check).sum::<usize>()
        }
        assert!(check(&Cli::command()) + check(&DockerMachine::command()) > 50);
    }

    #[test]
    fn help_of_one_command_is_the_same_as_in_the_whole_tree() {
        let cases =
            ["-h", "--help", "up -h", "service --help", "service create -h", "stack config --help"];
        for line in cases {
            let args: Vec<_> = format!("skep {line}").split(' ').map(OsString::from).collect();
            let help =
                |command: Command| command.try_get_matches_from(&args).unwrap_err().to_string();
            let words = help_target(&args).unwrap();
            let tree = if words.is_empty() { Outline::command() } else { Cli::command() };
            let one = arrange_one(tree, &words);
            assert_eq!(help(one), help(arrange(Cli::command())), "{line}");
        }
        let others = ["up", "--name -h", "--name a up --help", "help up"];
        for line in others {
            let args: Vec<_> = format!("skep {line}").split(' ').map(OsString::from).collect();
            assert_eq!(help_target(&args), None, "{line}");
        }
    }

    #[test]
    fn every_command_is_in_one_group() {
        let mut command = Cli::command();
        command.build();
        let mut there: Vec<_> = command
            .get_subcommands()
            .filter(|one| !one.is_hide_set())
            .map(Command::get_name)
            .collect();
        let mut listed: Vec<_> =
            GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        there.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, there);
    }

    /// Help that needs a second line in a list needs a second reading; details belong in a further paragraph.
    #[test]
    fn texts_in_lists_are_short() {
        fn long(command: &Command, above: &str, found: &mut Vec<String>) {
            let name = format!("{above} {}", command.get_name());
            let mut look = |what: &str, text: Option<&clap::builder::StyledStr>| {
                let text = text.map(ToString::to_string).unwrap_or_default();
                let own = text.split(" [").next().unwrap_or_default();
                if own.chars().count() > 60 || own.ends_with('.') {
                    found.push(format!("{name} {what}: {own}"));
                }
            };
            // docker-machine's own text is a sentence.
            if command.get_name() != "docker-machine" {
                look("", command.get_about());
            }
            for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
                look(arg.get_id().as_str(), arg.get_help());
            }
            for below in command.get_subcommands() {
                long(below, &name, found);
            }
        }
        let mut found = Vec::new();
        for mut command in [Cli::command(), DockerMachine::command()] {
            command.build();
            long(&command, "", &mut found);
        }
        assert!(found.is_empty(), "over 60 characters, or a sentence:\n{}", found.join("\n"));
    }
}

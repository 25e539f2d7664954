//! skep must have every command and flag of the docker CLI, or a documented difference.

use std::{collections::BTreeSet, path::Path};

use clap::{Command, CommandFactory as _};
use skep_cli::args::Cli;

/// Commands and flags of the guest system's docker CLI.
const DOCKERS: &str = include_str!("fixtures/docker-verbs.txt");

#[test]
fn what_docker_has_and_skep_has_not_is_documented() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/differences.md");
    let text = fs_err::read_to_string(path).expect("the differences can be read");
    let (_, text) = text.split_once("### Verbs and flags").expect("they have a section");
    let (table, _) = text.split_once("\n### ").unwrap_or((text, ""));
    let first = table.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    let listed: BTreeSet<_> =
        first.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(str::to_owned).collect();

    let mut root = Cli::command();
    root.build();
    let missing: BTreeSet<_> =
        DOCKERS.lines().filter(|words| !has(&root, words)).map(str::to_owned).collect();
    assert!(missing.len() < DOCKERS.lines().count() / 10, "skep has hardly any: {missing:#?}");
    let undocumented: Vec<_> = missing.difference(&listed).collect();
    assert!(undocumented.is_empty(), "neither in skep nor in differences.md: {undocumented:#?}");
    let outdated: Vec<_> = listed.difference(&missing).collect();
    assert!(outdated.is_empty(), "in differences.md, though skep has them: {outdated:#?}");
}

/// Whether a command has these subcommands, and an optional flag at the end.
fn has(command: &Command, words: &str) -> bool {
    let (word, rest) = words.split_once(' ').unwrap_or((words, ""));
    if let Some(long) = word.strip_prefix("--") {
        return command.get_arguments().any(|arg| {
            let aliases = arg.get_all_aliases().unwrap_or_default();
            arg.get_long() == Some(long) || aliases.contains(&long)
        });
    }
    if let Some(short) = word.strip_prefix('-') {
        return command.get_arguments().any(|arg| arg.get_short() == short.chars().next());
    }
    match command.find_subcommand(word) {
        Some(command) => rest.is_empty() || has(command, rest),
        None => false,
    }
}

#[test]
fn differences_on_purpose_are_written_down() {
    let written = include_str!("../../../docs/differences.md");
    for (_, row) in skep_tests::flags::DIFFERENCES {
        assert!(written.contains(&format!("\n| {row}")), "no row begins with {row}");
    }
}

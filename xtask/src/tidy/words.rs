//! Phrases and names of the project's early dialect, each with the standard term.

use std::{path::PathBuf, sync::LazyLock};

use anyhow::Result;

use super::{
    Finding,
    tree::{File, Tree},
};

/// Replaced names, as whole words.
const NAMES: [(&str, &str); 8] = [
    ("Swarmed", "SwarmState"),
    ("Bringer", "MachineProvisioner"),
    ("Clearing", "RemovalReason"),
    ("Doorway", "TcpEndpoint"),
    ("Homeless", "Unplaceable"),
    ("Wish", "MachineOptions, Desired"),
    ("relent", "clear_failure"),
    ("heed", "enforce"),
];

/// Phrases that other projects hardly use: each occurs less than twice per 100,000 words of nextest
/// and jj, which `cargo xtask tidy --phrases DIRECTORY` counts.
const PHRASES: [(&str, &str); 47] = [
    ("is no", "is not a, invalid"),
    ("are no", "are not, invalid"),
    ("go on", "continue, resume"),
    ("goes on", "continues, resumes"),
    ("went on", "continued, resumed"),
    ("gone on", "continued, resumed"),
    ("mend", "repair"),
    ("mends", "repairs"),
    ("mended", "repaired"),
    ("take away", "remove, delete"),
    ("takes away", "removes, deletes"),
    ("taken away", "removed, deleted"),
    ("gives up", "abandons, stops"),
    ("given up", "abandoned"),
    ("for good", "permanently"),
    ("found a swarm", "initialize a swarm"),
    ("founds", "initializes"),
    ("founding", "initialization"),
    ("founder", "first manager"),
    ("is meant to be", "the desired state"),
    ("are meant to be", "the desired state"),
    ("is to be", "must be, will be"),
    ("are to be", "must be, will be"),
    ("is to have", "should have, the desired number"),
    ("are to have", "should have, the desired number"),
    ("cannot be had", "unavailable"),
    ("can be had", "available"),
    ("what there is", "a noun: services, machines, output"),
    ("what is there", "a noun: services, machines, output"),
    ("somebody", "the user, a process"),
    ("nobody", "no user, no process"),
    ("whoever", "the user, the process"),
    ("who is asked", "the manager that is queried"),
    ("woken", "resumed"),
    ("stands still", "is paused"),
    ("stand still", "be paused"),
    ("put back", "restore"),
    ("puts back", "restores"),
    ("anew", "again, new"),
    ("a play of VirtualBox", "a fake VirtualBox"),
    ("whose turn it is", "which lock is held"),
    ("placed in thought", "simulated placement"),
    ("machines are had", "the driver that creates the machines"),
    ("it is had whole", "it is only available as"),
    ("says what is true", "shows details"),
    ("docker-machine lives", "drop-in replacement for docker-machine"),
    ("your fingers", "docker-compatible commands"),
];

/// [`PHRASES`] in the form of [`normalize_words`], which takes longer than the search itself.
static SPACED: LazyLock<Vec<(String, &(&str, &str))>> =
    LazyLock::new(|| PHRASES.iter().map(|phrase| (normalize_words(phrase.0), phrase)).collect());

/// Standard phrases that contain one of [`PHRASES`].
const STANDARD: [&str; 13] = [
    "there is no",
    "there are no",
    "is no longer",
    "are no longer",
    "is no different",
    "are no different",
    "is no more than",
    "for good measure",
    "for good reason",
    "user nobody",
    "\"nobody\"",
    "=nobody",
    // The public field `ClusterState::is_given_up`.
    "is given up",
];

/// Public names of earlier releases.
const EARLIER: [&str; 1] = ["crates/skep-cluster/src/compat.rs"];

/// This file lists them.
const HERE: &str = "tidy/words.rs";

/// Checks code and documents.
pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in tree.files.iter().filter(|file| is_read(file)) {
        for (number, line) in file.lines() {
            let names = NAMES.iter().filter(|(name, _)| has_word(line, name));
            let phrases = find_phrases(line).filter(|_| !EARLIER.contains(&&*file.path));
            findings.extend(names.chain(phrases).map(|(found, standard)| Finding {
                path: file.path.clone(),
                line: number,
                rule: "plain-words",
                reason: format!("`{found}` is not a term of the field"),
                fix: format!("use a standard term: {standard}"),
            }));
        }
    }
    findings
}

/// Prints how often the phrases occur in code and documents below some directories.
pub(super) fn count(directories: &[PathBuf]) -> Result<()> {
    for directory in directories {
        let (hits, words) = count_phrases(&Tree::read(directory)?);
        let rate = hits as f64 * 100_000.0 / words.max(1) as f64;
        println!("{rate:>7.1} per 100,000 words ({hits} in {words})  {}", directory.display());
    }
    Ok(())
}

/// Phrases, and all words.
fn count_phrases(tree: &Tree) -> (usize, usize) {
    let files = tree.files.iter().filter(|file| is_read(file));
    let lines = files.flat_map(File::lines).map(|(_, line)| line);
    lines.fold((0, 0), |(hits, words), line| {
        (
            hits + find_phrases(line).count(),
            words + normalize_words(line).split_whitespace().count(),
        )
    })
}

fn is_read(file: &File) -> bool {
    let is_ours = !file.path.ends_with(HERE);
    is_ours && [".rs", ".md", ".js"].iter().any(|end| file.path.ends_with(end))
}

/// The phrases in a line, including names such as `what_is_no_file`.
fn find_phrases(line: &str) -> impl Iterator<Item = &'static (&'static str, &'static str)> {
    let line = normalize_words(line);
    // The line before may end with "there".
    let line = line.trim_start_matches(" is no ").trim_start_matches(" are no ");
    let line = STANDARD.iter().fold(line.to_owned(), |line, other| line.replace(other, ""));
    SPACED.iter().filter(move |(text, _)| line.contains(text)).map(|(_, phrase)| *phrase)
}

/// The words of a text in lower case, each between single spaces.
fn normalize_words(text: &str) -> String {
    let text = text.to_lowercase();
    let words = text.split(|letter: char| letter.is_whitespace() || letter == '_');
    let words = words.map(|word| word.trim_matches(|letter: char| !letter.is_alphanumeric()));
    words.filter(|word| !word.is_empty()).fold(" ".to_owned(), |line, word| line + word + " ")
}

fn has_word(line: &str, word: &str) -> bool {
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    // The search is many times quicker than the split, which hardly any line needs.
    line.contains(word) && line.split(|c| !is_part(c)).any(|part| part == word)
}

#[cfg(test)]
mod tests {
    use super::{super::tree::tree, *};

    #[test]
    fn dialect_is_found_in_code_and_documents() {
        let files = [
            ("crates/a/src/b.rs", "fn a() {}\nstruct Bringer;\nstruct BringerOf;\n"),
            (
                "crates/a/src/c.rs",
                "fn what_is_no_file() {}\n// Is no longer used: there is no need.\n",
            ),
            (EARLIER[0], "// An update goes on.\nstruct Bringer;\n"),
            ("SECURITY.md", "Recommend it.\nAn update goes on.\n"),
            ("docs/a.snap", "An update goes on.\n"),
        ];
        let found: Vec<_> =
            check(&tree(&files)).into_iter().map(|one| (one.path, one.line)).collect();
        let expected = [
            ("crates/a/src/b.rs".into(), 2),
            ("crates/a/src/c.rs".into(), 1),
            (EARLIER[0].into(), 2),
            ("SECURITY.md".into(), 2),
        ];
        assert_eq!(found, expected);
        assert_eq!(count_phrases(&tree(&files[3..])), (1, 6));
    }
}

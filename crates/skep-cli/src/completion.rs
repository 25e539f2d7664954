//! Shell completion: commands, options, files, and names of existing objects.
//!
//! `skep completions` prints a shell function ([`crate::shell`]) that runs `skep __complete SHELL WORD…` with the
//! words up to the cursor. [`complete_words`] prints the candidates, one per line, or [`FILES`] for the shell's own
//! completion.
//!
//! **Never here:** visible errors, noticeable delays, or the creation of a store.

mod names;

use std::{
    ffi::{OsStr, OsString},
    path::Path,
    sync::Arc,
};

use clap::{Arg, Command, CommandFactory as _, ValueHint};
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate, complete};

use self::names::{Kind, Names};
use crate::args::{Cli, Dminit, machine::DockerMachine};

/// The hidden command for shells' completion functions.
pub(crate) const VERB: &str = "__complete";

/// Response for file names, which the shell completes itself.
const FILES: &str = ":files";

/// The candidates for the last of `words`, which begin with the program's name: one line each, with
/// a tab and the description if the shell shows one.
pub(crate) fn complete_words(shell: &OsStr, words: &[OsString]) -> String {
    let (words, kept) = match shell == "bash" {
        true => rejoin_words(words),
        false => (words.to_vec(), 0),
    };
    let mut found = find_candidates(words);
    if let Some(place) = found.iter().position(|one| one.get_value() == FILES) {
        // Complete only files, because any file may be meant.
        found = vec![found.swap_remove(place)];
    }
    let line = |one: CompletionCandidate| {
        let value = one.get_value().to_str()?;
        let value = if value == FILES { value } else { value.get(kept..)? };
        let help = one.get_help().filter(|_| shell != "bash").map(ToString::to_string);
        let help = help.as_deref().and_then(|help| help.lines().next()).unwrap_or_default();
        Some(if help.is_empty() { format!("{value}\n") } else { format!("{value}\t{help}\n") })
    };
    found.into_iter().filter_map(line).collect()
}

fn find_candidates(mut words: Vec<OsString>) -> Vec<CompletionCandidate> {
    // Splits `--name=lab` into `--name lab`: clap completes the former only for an option's main
    // name.
    if let Some((option, value)) = words.last().and_then(|word| word.to_str()?.split_once('='))
        && option.starts_with("--")
    {
        let (option, value) = (option.to_owned(), value.to_owned());
        words.pop();
        words.extend([option.clone().into(), value.into()]);
        let found = find_candidates(words).into_iter();
        let whole = |one: CompletionCandidate| match one.get_value() == FILES {
            true => one,
            false => one.add_prefix(format!("{option}=")),
        };
        return found.map(whole).collect();
    }
    let Some((current, before)) = words.split_last().filter(|(_, before)| !before.is_empty())
    else {
        return Vec::new();
    };
    let command = command_for(&before[0]);
    let names = Arc::new(Names::new(&command, before));
    let wants_option = current.as_encoded_bytes().starts_with(b"-");
    let index = words.len() - 1;
    let found = complete(&mut with_names(command, &[], &names), words, index, None);
    let mut found = found.unwrap_or_default();
    // Offer options among names only after a hyphen.
    found.retain(|one| wants_option || !one.get_value().as_encoded_bytes().starts_with(b"-"));
    found
}

/// The command definition for a program name.
fn command_for(program: &OsStr) -> Command {
    match Path::new(program).file_stem().and_then(OsStr::to_str) {
        Some("docker-machine") => DockerMachine::command(),
        Some("dminit") => Dminit::command(),
        _ => Cli::command(),
    }
}

/// Adds completers to all arguments that are names or files.
fn with_names(command: Command, path: &[&str], names: &Arc<Names>) -> Command {
    let command = command.mut_args(|arg| with_name(arg, path, names));
    command.mut_subcommands(|below| {
        let name = below.get_name().to_owned();
        with_names(below, &[path, &[name.as_str()]].concat(), names)
    })
}

fn with_name(arg: Arg, path: &[&str], names: &Arc<Names>) -> Arg {
    let is_file = is_file(&arg);
    match Kind::of(path, &arg) {
        None if is_file => arg.add(ArgValueCompleter::new(|_: &OsStr| vec![FILES.into()])),
        None => arg,
        Some(kind) => {
            let names = names.clone();
            arg.add(ArgValueCompleter::new(move |current: &OsStr| {
                let mut found = names.all(kind);
                let begin = current.to_string_lossy();
                found.retain(|one| one.get_value().to_string_lossy().starts_with(&*begin));
                if found.is_empty() && is_file { vec![FILES.into()] } else { found }
            }))
        }
    }
}

fn is_file(arg: &Arg) -> bool {
    let is_path = matches!(arg.get_value_hint(), ValueHint::AnyPath);
    is_path || names::value_placeholder(arg).split('|').any(|word| ["FILE", "PATH"].contains(&word))
}

/// The words as typed, and the length of the last word's prefix that bash keeps. Bash splits
/// `--name=lab` and `nginx:1.26` into three words each, and replaces only the third.
fn rejoin_words(words: &[OsString]) -> (Vec<OsString>, usize) {
    let mut whole: Vec<OsString> = Vec::new();
    let (mut is_open, mut kept) = (false, 0);
    for word in words {
        let breaks = !word.is_empty() && word.as_encoded_bytes().iter().all(|b| b"=:".contains(b));
        match whole.last_mut() {
            Some(last) if breaks || is_open => {
                kept = last.len();
                last.push(word);
            }
            _ => {
                kept = 0;
                whole.push(word.clone());
            }
        }
        is_open = breaks;
    }
    (whole, kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejoin(words: &[&str]) -> (Vec<String>, usize) {
        let words: Vec<_> = words.iter().map(OsString::from).collect();
        let (whole, kept) = rejoin_words(&words);
        (whole.into_iter().map(|word| word.into_string().unwrap()).collect(), kept)
    }

    #[test]
    fn what_bash_takes_apart_is_one_word_again() {
        assert_eq!(
            rejoin(&["skep", "ip", "man"]),
            (vec!["skep".into(), "ip".into(), "man".into()], 0)
        );
        assert_eq!(
            rejoin(&["skep", "--name", "=", "la"]),
            (vec!["skep".into(), "--name=la".into()], 7)
        );
        assert_eq!(rejoin(&["skep", "nginx", ":", ""]), (vec!["skep".into(), "nginx:".into()], 6));
        assert_eq!(
            rejoin(&["skep", "--name", "=", "lab", "ip", ""]),
            (vec!["skep".into(), "--name=lab".into(), "ip".into(), String::new()], 0)
        );
    }
}

//! Filters clap's suggestions for misspelled words, and adds those for verbs without a noun.

use std::ffi::OsString;

use clap::{
    CommandFactory as _,
    error::{ContextKind, ContextValue, ErrorKind},
};

use crate::args::Cli;

/// Names the commands for a verb that lacks its noun, as in `restart web` and `stop worker1`.
pub(crate) fn name_nouns(error: &mut clap::Error, args: &[OsString]) {
    let root = Cli::command();
    let words = skip_options(&root, args.get(1..).unwrap_or_default());
    let Some(verb) = words.first().and_then(|verb| verb.to_str()) else { return };
    let lacks_noun = match (
        error.kind(),
        error.get(ContextKind::InvalidSubcommand),
        error.get(ContextKind::InvalidArg),
    ) {
        (ErrorKind::InvalidSubcommand, Some(ContextValue::String(typed)), _) => typed == verb,
        (ErrorKind::UnknownArgument, _, Some(ContextValue::String(typed))) => {
            !typed.starts_with('-')
                && skip_options(&root, &words[1..])
                    .first()
                    .is_some_and(|word| word == typed.as_str())
        }
        _ => false,
    };
    if !lacks_noun {
        return;
    }
    let nouns = root.get_subcommands().filter(|noun| noun.find_subcommand(verb).is_some());
    let commands = Vec::from_iter(nouns.map(|noun| format!("'skep {} {verb}'", noun.get_name())));
    if !commands.is_empty() {
        error.remove(ContextKind::SuggestedSubcommand);
        let tip = format!("did you mean {}?", commands.join(" or "));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
}

/// Returns the words after the global options at their start.
fn skip_options<'a>(root: &clap::Command, mut words: &'a [OsString]) -> &'a [OsString] {
    while let Some(word) =
        words.first().and_then(|word| word.to_str()).filter(|word| word.starts_with('-'))
    {
        // In `--name=prod` and `-nprod`, the word has its value.
        let is_meant = |option: &clap::Arg| {
            let long = option.get_long_and_visible_aliases().unwrap_or_default();
            long.iter().any(|name| word == format!("--{name}"))
                || option.get_short().is_some_and(|name| word == format!("-{name}"))
        };
        words =
            words.get(1 + usize::from(root.get_arguments().any(is_meant))..).unwrap_or_default();
    }
    words
}

/// Removes suggestions that differ too much from the input.
pub(crate) fn keep_near(error: &mut clap::Error) {
    let kinds = [
        (ContextKind::InvalidSubcommand, ContextKind::SuggestedSubcommand),
        (ContextKind::InvalidArg, ContextKind::SuggestedArg),
        (ContextKind::InvalidValue, ContextKind::SuggestedValue),
    ];
    for (invalid, suggested) in kinds {
        let Some(ContextValue::String(typed)) = error.get(invalid) else { continue };
        let typed = typed.clone();
        let near = match error.remove(suggested) {
            Some(ContextValue::String(tip)) => vec![tip],
            Some(ContextValue::Strings(tips)) => tips,
            _ => continue,
        };
        let near: Vec<_> = near.into_iter().filter(|tip| is_near(&typed, tip)).collect();
        if !near.is_empty() {
            error.insert(suggested, ContextValue::Strings(near));
        }
    }
}

/// Whether one word is a misspelling or the beginning of the other. Longer words may differ more.
fn is_near(typed: &str, tip: &str) -> bool {
    let (typed, tip) = (typed.trim_start_matches('-'), tip.trim_start_matches('-'));
    let slips = (typed.len().max(tip.len()) / 3).max(1);
    // `top` is not a misspelling of `stop`, and following that tip would end all tasks.
    let is_other_word = typed.len() <= 3 && tip.len() > typed.len() && tip.ends_with(typed);
    (typed.len() > 1 && tip.starts_with(typed))
        || !is_other_word && strsim::damerau_levenshtein(typed, tip) <= slips
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tips(line: &str) -> String {
        let words = format!("skep {line}");
        let mut error = Cli::command().try_get_matches_from(words.split(' ')).unwrap_err();
        keep_near(&mut error);
        name_nouns(&mut error, &Vec::from_iter(words.split(' ').map(OsString::from)));
        let text = error.to_string();
        text.lines().filter(|line| line.contains("tip:")).collect()
    }

    #[test]
    fn what_was_meant_is_named_and_nothing_else() {
        for (line, meant) in [
            ("servce ls", "'service'"),
            ("dwon", "'down'"),
            ("stat", "'status'"),
            ("service creat x", "'create'"),
            ("node drian", "'drain'"),
            ("up --wokers 3", "'--workers'"),
            ("ps", "'skep service ps'"),
            ("--name prod ps", "'skep service ps'"),
            ("-nprod --color=never --cluster ps restart web", "'skep service restart'"),
            ("-n prod stop --progress plain worker1", "'skep machine stop'"),
        ] {
            assert!(tips(line).contains(meant), "{line}: {}", tips(line));
        }
        for line in ["reboot", "container ls", "up --replicas 3", "machine reboot"] {
            assert_eq!(tips(line), "", "{line}");
        }
    }
}

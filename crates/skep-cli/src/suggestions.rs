//! Filters clap's suggestions for misspelled words.

use clap::error::{ContextKind, ContextValue};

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
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    fn tips(line: &str) -> String {
        let words = format!("skep {line}");
        let mut error = Cli::command().try_get_matches_from(words.split(' ')).unwrap_err();
        keep_near(&mut error);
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
        ] {
            assert!(tips(line).contains(meant), "{line}: {}", tips(line));
        }
        for line in ["deploy", "reboot", "container ls", "up --replicas 3", "machine reboot"] {
            assert_eq!(tips(line), "", "{line}");
        }
    }
}

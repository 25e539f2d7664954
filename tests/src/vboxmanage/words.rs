//! Parses arguments: positional ones, and options as `--name value` or `--name=value`.

use std::collections::VecDeque;

/// Remaining arguments.
#[derive(Debug)]
pub(super) struct Words(VecDeque<String>);

/// An argument.
#[derive(Debug)]
pub(super) enum Word {
    /// An option's name without dashes; request its value separately.
    Option(String),
    /// A positional argument.
    Plain(String),
}

impl Words {
    pub(super) fn new(words: &[String]) -> Self {
        Self(words.iter().cloned().collect())
    }

    /// The next argument. The value in `--name=value` becomes the one after it.
    pub(super) fn part(&mut self) -> Option<Word> {
        let word = self.0.pop_front()?;
        let Some(option) = word.strip_prefix("--") else { return Some(Word::Plain(word)) };
        match option.split_once('=') {
            Some((name, value)) => {
                self.0.push_front(value.to_owned());
                Some(Word::Option(name.to_owned()))
            }
            None => Some(Word::Option(option.to_owned())),
        }
    }

    /// The next argument without interpretation.
    pub(super) fn value(&mut self) -> Option<String> {
        self.0.pop_front()
    }
}

/// Positional arguments and options. Options in `flags` have no value.
pub(super) fn split_arguments(
    words: &[String],
    flags: &[&str],
) -> (Vec<String>, Vec<(String, String)>) {
    let mut words = Words::new(words);
    let (mut plain, mut options) = (Vec::new(), Vec::new());
    while let Some(part) = words.part() {
        match part {
            Word::Plain(word) => plain.push(word),
            Word::Option(name) if flags.contains(&&*name) => options.push((name, String::new())),
            Word::Option(name) => options.push((name, words.value().unwrap_or_default())),
        }
    }
    (plain, options)
}

/// The last value of an option with any of these names.
pub(super) fn option<'a>(options: &'a [(String, String)], names: &[&str]) -> Option<&'a str> {
    let mut all = options.iter().rev();
    all.find(|(name, _)| names.contains(&&**name)).map(|(_, value)| &**value)
}

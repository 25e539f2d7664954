//! Reads values from a tree without missing any: keys are taken by name, and each remaining key is
//! reported at its line.

use std::{cell::RefCell, collections::BTreeMap, str::FromStr};

use skep_model::Advice;

use super::{
    fault::{Fault, Place},
    secret_values::SecretValues,
    yaml::{Content, Entry, Node},
};
use crate::spec::ValueError;

/// The errors so far. Reading continues after an error, so that all are reported at once.
#[derive(Debug, Default)]
pub(super) struct Faults {
    faults: RefCell<Vec<Fault>>,
    /// Keys without an effect in a swarm.
    notes: RefCell<Vec<Fault>>,
}

impl Faults {
    pub(super) fn add(&self, fault: Fault) {
        self.faults.borrow_mut().push(fault);
    }

    /// Adds a warning about an ignored value.
    pub(super) fn note(&self, note: Fault) {
        self.notes.borrow_mut().push(note);
    }

    pub(super) fn count(&self) -> usize {
        self.faults.borrow().len()
    }

    /// Removes and returns the errors after the first `count`.
    pub(super) fn take_after(&self, count: usize) -> Vec<Fault> {
        self.faults.borrow_mut().split_off(count)
    }

    /// Returns the errors and warnings, without decrypted values.
    pub(super) fn into_parts(mut self, secrets: &SecretValues) -> (Vec<Fault>, Vec<String>) {
        let all = self.faults.get_mut().iter_mut().chain(self.notes.get_mut());
        all.for_each(|fault| secrets.redact(fault));
        (self.faults.into_inner(), unique_warnings(&self.notes.into_inner()))
    }
}

/// Warnings; each text is reported once.
fn unique_warnings(notes: &[Fault]) -> Vec<String> {
    fn last_key(note: &Fault) -> &str {
        let last = note.path.rsplit('.').next().unwrap_or_default();
        last.split('[').next().unwrap_or_default()
    }
    let mut same: Vec<(&Fault, Vec<usize>)> = Vec::new();
    for note in notes {
        let is_same = |one: &Fault| {
            one.place.file == note.place.file
                && one.problem == note.problem
                && last_key(one) == last_key(note)
        };
        match same.iter_mut().find(|(one, _)| is_same(one)) {
            Some((_, lines)) => lines.push(note.place.line),
            None => same.push((note, vec![note.place.line])),
        }
    }
    let text = |(note, mut lines): (&Fault, Vec<usize>)| {
        if lines.len() == 1 {
            return note.to_string();
        }
        lines.sort_unstable();
        let lines = lines.iter().map(usize::to_string).collect::<Vec<_>>().join(", ");
        format!("{}:{lines}: {}: {}", note.place.file, last_key(note), note.problem)
    };
    same.into_iter().map(text).collect()
}

/// A value with its path, and the collected errors.
#[derive(Debug, Clone)]
pub(super) struct Cursor<'n> {
    pub(super) node: &'n Node,
    pub(super) path: String,
    pub(super) faults: &'n Faults,
}

impl<'n> Cursor<'n> {
    pub(super) fn place(&self) -> &'n Place {
        &self.node.place
    }

    /// Reports an error, and returns `None`.
    pub(super) fn report<T>(
        &self,
        problem: impl Into<String>,
        fix: impl Into<Advice>,
    ) -> Option<T> {
        let fault = Fault::at(&self.node.place, problem).of(self.path.as_str()).with_fix(fix);
        self.faults.add(fault);
        None
    }

    /// Reports that the file that this value names cannot be read.
    pub(super) fn report_unreadable<T>(&self, path: &str, error: &std::io::Error) -> Option<T> {
        self.faults.add(Fault::unreadable(&self.node.place, path, error).of(self.path.as_str()));
        None
    }

    /// Adds a warning about an ignored value.
    pub(super) fn note(&self, problem: impl Into<String>) {
        self.faults.note(Fault::at(&self.node.place, problem).of(self.path.as_str()));
    }

    fn child(&self, node: &'n Node, path: String) -> Cursor<'n> {
        Cursor { node, path, faults: self.faults }
    }

    fn unexpected<T>(&self, expected: &str) -> Option<T> {
        self.report(format!("expected {expected}, not {}", self.node.kind()), "")
    }

    pub(super) fn text(&self) -> Option<String> {
        match &self.node.content {
            Content::Scalar { text, .. } => Some(text.clone()),
            _ => self.unexpected("a single value"),
        }
    }

    /// A string that must not look like a boolean, which docker rejects.
    pub(super) fn value(&self) -> Option<String> {
        match &self.node.content {
            Content::Scalar { text, plain: true }
                if parse_bool(text).is_some() && text.len() > 1 =>
            {
                self.report(
                    format!("`{text}` is a boolean in YAML, not text"),
                    format!("put it in quotes: \"{text}\""),
                )
            }
            _ => self.text(),
        }
    }

    pub(super) fn word(&self, words: &[&str]) -> Option<String> {
        let text = self.text()?;
        if words.contains(&text.as_str()) {
            return Some(text);
        }
        self.report(format!("invalid value `{text}`"), format!("use one of {}", words.join(", ")))
    }

    /// One of several API values.
    pub(super) fn api<T: for<'w> From<&'w str>>(&self, words: &[&str]) -> Option<T> {
        self.word(words).map(|word| T::from(&word))
    }

    /// As [`Cursor::api`], but ignores case.
    pub(super) fn api_in_any_case<T: for<'w> From<&'w str>>(&self, words: &[&str]) -> Option<T> {
        let text = self.text()?.to_ascii_lowercase();
        let known = words.iter().find(|word| **word == text);
        known.map_or_else(|| self.api(words), |word| Some(T::from(word)))
    }

    pub(super) fn boolean(&self) -> Option<bool> {
        let text = self.text()?;
        parse_bool(&text).or_else(|| self.report(format!("`{text}` is not true or false"), ""))
    }

    /// An integer. The prefixes `0` and `0o` mean octal, `0x` hexadecimal.
    pub(super) fn integer<T: TryFrom<i64>>(&self) -> Option<T> {
        let text = self.text()?;
        let (digits, base) = match text.as_str() {
            octal if octal.starts_with("0o") => (&octal[2..], 8),
            hexadecimal if hexadecimal.starts_with("0x") => (&hexadecimal[2..], 16),
            octal if octal.len() > 1 && octal.starts_with('0') => (&octal[1..], 8),
            decimal => (decimal, 10),
        };
        let number = i64::from_str_radix(digits, base).ok();
        number
            .and_then(|number| T::try_from(number).ok())
            .or_else(|| self.report(format!("invalid number `{text}`"), ""))
    }

    /// A value that is parsed like that of a service flag.
    pub(super) fn parse<T: FromStr<Err = ValueError>>(&self) -> Option<T> {
        let text = self.text()?;
        match text.parse() {
            Ok(value) => Some(value),
            Err(error) => self.report(error.to_string(), ""),
        }
    }

    pub(super) fn items(&self) -> Option<Vec<Cursor<'n>>> {
        match &self.node.content {
            Content::List(items) => Some(
                items
                    .iter()
                    .enumerate()
                    .map(|(index, item)| self.child(item, format!("{}[{index}]", self.path)))
                    .collect(),
            ),
            _ => self.unexpected("a list"),
        }
    }

    pub(super) fn texts(&self) -> Option<Vec<String>> {
        Some(self.items()?.iter().filter_map(Cursor::value).collect())
    }

    /// The value at a path of keys, or the last existing one above it.
    pub(super) fn below(&self, path: &str) -> Cursor<'n> {
        path.split('.').fold(self.clone(), |cursor, key| match cursor.node.get(key) {
            Some(node) => cursor.child(node, cursor.join(key)),
            None => cursor,
        })
    }

    /// The last value below this one that equals `text`.
    pub(super) fn last_of(&self, text: &str) -> Option<Cursor<'n>> {
        match &self.node.content {
            Content::Scalar { text: own, .. } => (own == text).then(|| self.clone()),
            Content::List(_) => self.items()?.iter().rev().find_map(|cursor| cursor.last_of(text)),
            Content::Map(_) => {
                self.members()?.iter().rev().find_map(|(_, cursor)| cursor.last_of(text))
            }
        }
    }

    /// The members of a mapping with user-defined keys.
    pub(super) fn members(&self) -> Option<Vec<(&'n Entry, Cursor<'n>)>> {
        match &self.node.content {
            Content::Map(entries) => Some(
                entries
                    .iter()
                    .map(|entry| (entry, self.child(&entry.value, self.join(&entry.key))))
                    .collect(),
            ),
            _ => self.unexpected("a mapping"),
        }
    }

    fn join(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }

    /// A mapping from names to strings; null is an empty string.
    pub(super) fn pairs(&self) -> Option<BTreeMap<String, String>> {
        let pair = |(entry, cursor): (&Entry, Cursor<'n>)| {
            let value = if cursor.node.is_null() { String::new() } else { cursor.value()? };
            Some((entry.key.clone(), value))
        };
        Some(self.members()?.into_iter().filter_map(pair).collect())
    }

    /// A mapping with predefined keys.
    pub(super) fn fields(&self) -> Option<Fields<'n>> {
        Some(Fields { left: self.members()? })
    }
}

/// A mapping with predefined keys. Call [`Fields::end`] after taking all of them.
#[derive(Debug)]
#[must_use]
pub(super) struct Fields<'n> {
    left: Vec<(&'n Entry, Cursor<'n>)>,
}

impl<'n> Fields<'n> {
    /// The value of a key; `None` if it is missing or null.
    pub(super) fn take(&mut self, key: &str) -> Option<Cursor<'n>> {
        let index = self.left.iter().position(|(entry, _)| entry.key == key)?;
        Some(self.left.swap_remove(index).1).filter(|cursor| !cursor.node.is_null())
    }

    /// As [`Fields::take`], but also `None` for an empty string, for example from an unset
    /// variable.
    pub(super) fn take_word(&mut self, key: &str) -> Option<Cursor<'n>> {
        let is_empty =
            |node: &Node| matches!(&node.content, Content::Scalar { text, .. } if text.is_empty());
        self.take(key).filter(|cursor| !is_empty(cursor.node))
    }

    /// Takes keys that have no effect, and adds a warning if there is a reason.
    pub(super) fn ignore<'w>(&mut self, keys: &[&str], why: impl Into<Option<&'w str>>) {
        let why = why.into();
        for cursor in keys.iter().filter_map(|key| self.take(key)) {
            why.into_iter().for_each(|why| cursor.note(why));
        }
    }

    /// Takes a key if its value has no effect, and adds a warning if there is a reason.
    pub(super) fn ignore_if<'w>(
        &mut self,
        key: &str,
        why: impl Into<Option<&'w str>>,
        is_true: impl Fn(&Cursor<'n>) -> bool,
    ) {
        if self.left.iter().any(|(entry, cursor)| entry.key == key && is_true(cursor)) {
            self.ignore(&[key], why);
        }
    }

    /// Reports every key that was not taken, except extensions (`x-…`).
    pub(super) fn end<F: Into<Advice>>(self, why: impl Fn(&str) -> Option<(&'static str, F)>) {
        for (entry, cursor) in self.left {
            if entry.key.starts_with("x-") {
                continue;
            }
            let (problem, fix) = match why(&entry.key) {
                Some((problem, fix)) => (problem.to_owned(), fix.into()),
                None => (format!("unknown key `{}`", entry.key), "".into()),
            };
            let fault = Fault::at(&entry.place, problem).of(cursor.path.as_str()).with_fix(fix);
            cursor.faults.add(fault);
        }
    }
}

/// docker's booleans. Source: <https://yaml.org/type/bool.html>.
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "y" | "yes" | "true" | "on" => Some(true),
        "n" | "no" | "false" | "off" => Some(false),
        _ => None,
    }
}

/// No key has its own explanation.
pub(super) fn no_explanation(_: &str) -> Option<(&'static str, &'static str)> {
    None
}

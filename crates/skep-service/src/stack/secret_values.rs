//! Follows decrypted variables through Compose files, so that no output shows them.
//!
//! Values are split and converted after interpolation, but they keep their line. A line that has used a decrypted
//! variable therefore counts as secret, with all its values.

use std::{
    cell::{Cell, RefCell},
    cmp::Reverse,
    collections::BTreeSet,
};

use super::{
    fault::{Fault, Place},
    yaml::{Content, Node},
};

/// Shorter values, such as `1` and `yes`, are also parts of the words of a message.
const MIN_LENGTH: usize = 4;

/// The same limit for messages about lines that use no decrypted variable.
const MIN_LENGTH_ELSEWHERE: usize = 8;

/// The decrypted variables of a stack, and the lines that use them.
#[derive(Default)]
pub(super) struct SecretValues {
    names: RefCell<BTreeSet<String>>,
    /// The longest come first, because a value can contain another.
    values: RefCell<BTreeSet<(Reverse<usize>, String)>>,
    places: RefCell<BTreeSet<Place>>,
    uses: Cell<usize>,
}

impl SecretValues {
    pub(super) fn add_variable(&self, name: &str, value: &str) {
        self.names.borrow_mut().insert(name.to_owned());
        self.add_value(value);
    }

    pub(super) fn add_value(&self, value: &str) {
        self.values.borrow_mut().insert((Reverse(value.len()), value.to_owned()));
    }

    pub(super) fn add_place(&self, place: &Place) {
        self.places.borrow_mut().insert(place.clone());
    }

    pub(super) fn has_variable(&self, name: &str) -> bool {
        self.names.borrow().contains(name)
    }

    pub(super) fn has_place(&self, place: &Place) -> bool {
        self.places.borrow().contains(place)
    }

    pub(super) fn note_use(&self, name: &str) {
        self.uses.set(self.uses.get() + usize::from(self.has_variable(name)));
    }

    /// Runs `evaluate`, and marks `place` as secret if that uses a decrypted variable.
    pub(super) fn track<T>(&self, place: &Place, evaluate: impl FnOnce() -> T) -> T {
        let before = self.uses.get();
        let result = evaluate();
        if self.uses.get() != before {
            self.add_place(place);
        }
        result
    }

    /// Returns whether any value in `node` is secret.
    pub(super) fn occur_in(&self, node: &Node) -> bool {
        match &node.content {
            Content::Scalar { .. } => self.has_place(&node.place),
            Content::List(items) => items.iter().any(|item| self.occur_in(item)),
            Content::Map(entries) => entries.iter().any(|entry| self.occur_in(&entry.value)),
        }
    }

    /// Removes the decrypted values from an error or a warning.
    pub(super) fn redact(&self, fault: &mut Fault) {
        let is_secret = self.has_place(&fault.place);
        let min_length = if is_secret { MIN_LENGTH } else { MIN_LENGTH_ELSEWHERE };
        let remove_values = |text: &str| {
            let values = self.values.borrow();
            let long = values.iter().filter(|(_, value)| value.len() >= min_length);
            long.fold(text.to_owned(), |text, (_, value)| text.replace(value, "…"))
        };
        fault.problem = remove_values(&fault.problem);
        if is_secret {
            // A message can quote a part of a value, and its fix can be the corrected value.
            let parts = fault.problem.split('`').enumerate();
            let parts = parts.map(|(index, part)| if index % 2 == 0 { part } else { "…" });
            fault.problem = Vec::from_iter(parts).join("`");
            fault.fix = "check this line, and the encrypted variables that it uses".into();
        } else if let Some(fix) = fault.fix.words()
            && remove_values(fix) != fix
        {
            fault.fix = remove_values(fix).into();
        }
    }
}

//! Reads the lines of a plan again, for the released functions that only get their text. No decision of skep uses them.

use skep_service::{
    Kind,
    stack::{Action, Step, TaskEffect},
};

use crate::rollout::StackChange;

impl StackChange {
    /// Reads a line again, for the functions that only get its text from a program. No guard depends on it.
    #[doc(hidden)]
    pub fn parse(text: &str) -> Self {
        let mut words = text.split([' ', ':']);
        let (action, effect) = match words.next() {
            Some("create") => (Some(Action::Create), TaskEffect::Keeps),
            Some("remove") if text.starts_with("remove service ") => {
                (Some(Action::Prune), TaskEffect::Stops)
            }
            Some("remove") => (Some(Action::Prune), TaskEffect::Keeps),
            Some("update") => (
                Some(Action::Update(Vec::new())),
                TaskEffect::named_in(text).unwrap_or(TaskEffect::Replaces),
            ),
            Some("compare") => (None, TaskEffect::Replaces),
            _ => (None, TaskEffect::Keeps),
        };
        let word = words.next().unwrap_or_default();
        let kinds = [Kind::Service, Kind::Network, Kind::Secret, Kind::Config];
        let kind = kinds.into_iter().find(|kind| kind.to_string() == word);
        let name = words.next().unwrap_or_default();
        let object = action.zip(kind).map(|(action, kind)| Step::new(kind, name, action));
        Self { text: text.into(), object, effect, is_upkeep: false }
    }
}

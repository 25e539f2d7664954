//! The flags of the running command, so that advice does not name any others.

use std::{collections::BTreeSet, sync::OnceLock};

/// Returns the flags, as `--force`, that the command of a command line takes.
pub type ListFlags = fn(&str) -> BTreeSet<String>;

static COMMAND: OnceLock<(String, ListFlags)> = OnceLock::new();
/// Computed for the first advice, because building the command tree takes longer than a short command.
static OF_THIS_COMMAND: OnceLock<Flags> = OnceLock::new();

/// The flags that a command takes, and how to find those of others.
#[derive(Debug)]
pub struct Flags(Option<(BTreeSet<String>, ListFlags)>);

impl Flags {
    /// Stores the running command's line.
    pub fn note(command_line: &str, list: ListFlags) {
        // Fails only if it is already set to the same value.
        let _ = COMMAND.set((command_line.to_owned(), list));
    }

    /// The running command's flags. Until they are known, every flag is accepted.
    pub(super) fn of_this_command() -> &'static Self {
        static ANY: Flags = Flags(None);
        COMMAND
            .get()
            .map_or(&ANY, |(line, list)| OF_THIS_COMMAND.get_or_init(|| Self::of(line, *list)))
    }

    /// The flags of any command line.
    pub fn of(command_line: &str, list: ListFlags) -> Self {
        Self(Some((list(command_line), list)))
    }

    /// Whether the command takes a flag.
    pub fn take(&self, flag: &str) -> bool {
        self.0.as_ref().is_none_or(|(flags, _)| flags.contains(flag))
    }

    pub(super) fn up_takes(&self, flag: &str) -> bool {
        self.0.as_ref().is_none_or(|(_, list)| list("skep up").contains(flag))
    }
}

//! The flags of the running command, so that advice does not name any others.

use std::{collections::BTreeSet, sync::OnceLock};

use clap::CommandFactory as _;

use crate::args::{Cli, machine::DockerMachine};

static COMMAND_LINE: OnceLock<String> = OnceLock::new();
/// Computed for the first advice, because building the command tree takes longer than a short command.
static OF_THIS_COMMAND: OnceLock<Flags> = OnceLock::new();

/// The flags that a command takes, as `--force`.
#[derive(Debug, Default)]
pub(crate) struct Flags(Option<BTreeSet<String>>);

impl Flags {
    /// Stores the running command's line.
    pub(crate) fn note(command_line: &str) {
        // Fails only if it is already set to the same value.
        let _ = COMMAND_LINE.set(command_line.to_owned());
    }

    /// The running command's flags. Until they are known, every flag is accepted.
    pub(super) fn of_this_command() -> &'static Self {
        static ANY: Flags = Flags(None);
        COMMAND_LINE.get().map_or(&ANY, |line| OF_THIS_COMMAND.get_or_init(|| Self::of(line)))
    }

    pub(super) fn of(command_line: &str) -> Self {
        let mut words = command_line.split(' ');
        let mut root = match words.next() {
            Some("docker-machine") => DockerMachine::command(),
            _ => Cli::command(),
        };
        root.build();
        let mut command = &root;
        for word in words {
            command = command.find_subcommand(word).unwrap_or(command);
        }
        let names = |arg: &clap::Arg| {
            arg.get_long_and_visible_aliases()
                .unwrap_or_default()
                .into_iter()
                .map(|name| format!("--{name}"))
                .collect::<Vec<_>>()
        };
        Self(Some(command.get_arguments().flat_map(names).collect()))
    }

    pub(super) fn take(&self, flag: &str) -> bool {
        self.0.as_ref().is_none_or(|flags| flags.contains(flag))
    }
}

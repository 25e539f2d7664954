//! The parts of a command line that are handled alike for all commands.

use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches};

use super::TOTAL_TIMEOUT;

/// The IDs of the arguments that begin with a machine, a node, a service or a stack.
const NAMING: [&str; 14] = [
    "machine",
    "machines",
    "node",
    "nodes",
    "service",
    "services",
    "stack",
    "stacks",
    "targets",
    "task",
    "source",
    "destination",
    "from",
    "to",
];

const ACCEPT_DATA_LOSS: &str = "accept_data_loss";
const YES: &str = "yes";

/// Returns the flag of the commands that can start a service without its data.
pub(crate) fn accept_data_loss() -> Arg {
    Arg::new(ACCEPT_DATA_LOSS)
        .long("accept-data-loss")
        .action(ArgAction::SetTrue)
        .help("Let services start without data that they had")
}

/// Returns the flag of the commands that can roll a service with data back.
pub(crate) fn confirm_rollback() -> Arg {
    Arg::new(YES)
        .long(YES)
        .short('y')
        .action(ArgAction::SetTrue)
        .help("Roll back services with data without confirmation")
}

/// What the user has typed, whichever command it is.
#[derive(Debug, Clone, Default)]
pub(crate) struct Typed {
    /// The command without aliases, such as `service logs`.
    pub(crate) command: String,
    /// The names in its arguments: `web` for `web=3` and `web:/path`.
    pub(crate) names: Vec<String>,
    /// The value of [`total_timeout`](super::total_timeout).
    pub(crate) timeout: Option<Duration>,
    pub(crate) accepts_data_loss: bool,
    /// Whether the command has `--yes`.
    pub(crate) is_confirmed: bool,
}

impl Typed {
    pub(crate) fn read(matches: &ArgMatches) -> Self {
        let verbs = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
        let own = verbs.clone().last().map_or(matches, |(_, own)| own);
        let words = NAMING.iter().filter_map(|id| own.try_get_raw(id).ok().flatten()).flatten();
        let names = words.filter_map(|word| word.to_str()?.split(['=', ':']).next());
        let has_flag = |id| matches!(own.try_get_one(id), Ok(Some(true)));
        Self {
            accepts_data_loss: has_flag(ACCEPT_DATA_LOSS),
            is_confirmed: has_flag(YES),
            command: Vec::from_iter(verbs.map(|(verb, _)| verb)).join(" "),
            names: names.map(str::to_owned).collect(),
            timeout: own.try_get_one(TOTAL_TIMEOUT).ok().flatten().copied(),
        }
    }
}

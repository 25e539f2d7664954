//! Environment variables that stand in for flags. An empty one counts as unset.

use std::{env, ffi::OsStr};

/// Returns the command without the variables that are empty.
pub(crate) fn without_empty_variables(command: clap::Command) -> clap::Command {
    fn hide_empty_variables(command: clap::Command) -> clap::Command {
        let command = command.mut_args(|arg| match arg.get_env() {
            // clap cannot remove an argument's variable, so use one that is never set.
            Some(name) if is_empty(name) => arg.env("SKEP_NO_SUCH_VARIABLE"),
            _ => arg,
        });
        command.mut_subcommands(hide_empty_variables)
    }
    if is_any_empty() { hide_empty_variables(command) } else { command }
}

/// Whether a variable is set but empty.
#[expect(clippy::disallowed_methods, reason = "the binary is where the environment is read")]
fn is_empty(name: &OsStr) -> bool {
    env::var_os(name).is_some_and(|value| value.is_empty())
}

/// Whether any variable is set but empty.
fn is_any_empty() -> bool {
    env::vars_os().any(|(_, value)| value.is_empty())
}

//! When the verbs of a noun, such as `service`, are defined. Defining all of them takes half of a short command's time.
//!
//! `#[command(defer = true)]` would hide their arguments from [`docker::with_docker_rules`], completions and manual
//! pages.

use std::fmt::Debug;

use clap::{ArgMatches, Command, Error, FromArgMatches, Subcommand};

use super::{docker, variables::without_empty_variables};

/// Selects the type that a noun has for its verbs.
pub trait Verbs {
    /// The type for the verbs `T`.
    type Of<T: Subcommand + Debug>: Subcommand + Debug;
}

/// All verbs are defined at once.
#[derive(Debug)]
pub struct Eager;

impl Verbs for Eager {
    type Of<T: Subcommand + Debug> = T;
}

/// The verbs of a noun are defined when the parser reaches it, with docker's rules. Not for their help.
#[derive(Debug)]
pub(crate) struct Deferred<T = ()>(T);

impl Verbs for Deferred {
    type Of<T: Subcommand + Debug> = Deferred<T>;
}

impl<T: Subcommand> Subcommand for Deferred<T> {
    fn augment_subcommands(noun: Command) -> Command {
        noun.defer(|noun| {
            docker::with_docker_rules(without_empty_variables(T::augment_subcommands(noun)))
        })
    }

    fn augment_subcommands_for_update(noun: Command) -> Command {
        T::augment_subcommands_for_update(noun)
    }

    fn has_subcommand(name: &str) -> bool {
        T::has_subcommand(name)
    }
}

impl<T: FromArgMatches> FromArgMatches for Deferred<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        T::from_arg_matches(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        self.0.update_from_arg_matches(matches)
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::{Cli, Outline};

    /// The names, arguments and rules of a command and all below it.
    fn describe(command: &Command) -> Vec<String> {
        let aliases: Vec<_> = command.get_all_aliases().collect();
        let rules = (command.is_args_override_self(), command.is_subcommand_required_set());
        let mut lines = vec![format!("{} {aliases:?} {rules:?}", command.get_name())];
        lines.extend(command.get_arguments().map(|arg| format!("{arg:?}")));
        lines.extend(command.get_subcommands().flat_map(describe));
        lines
    }

    #[test]
    fn verbs_are_defined_later_and_are_the_same_then() {
        let outline = Outline::command();
        assert!(!outline.find_subcommand("service").unwrap().has_subcommands());
        let [deferred, eager] = [outline, Cli::command()].map(|command| {
            let mut command = docker::with_docker_rules(command).disable_help_subcommand(true);
            command.build();
            describe(&command)
        });
        assert_eq!(deferred.len(), eager.len());
        for (deferred, eager) in deferred.iter().zip(&eager) {
            assert_eq!(deferred, eager);
        }
    }
}

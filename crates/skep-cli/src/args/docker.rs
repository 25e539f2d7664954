//! How docker reads a command line (its library is pflag), where clap reads one otherwise.

use std::ffi::OsString;

use clap::{
    Arg, ArgAction, Command,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser, ValueParser},
};
use skep_service::spec::value::parse_bool;

/// Changes a command definition to docker's parsing rules: the last value of a repeated flag
/// counts, switches accept `=false`, and the word after a flag is always its value.
///
/// Help and errors show the original command: a switch is `--quiet`, not `--quiet[=<BOOL>]`.
pub fn with_docker_rules(command: Command) -> Command {
    reads_where(command, &|_| true)
}

/// As [`with_docker_rules`], only for subcommands that are named in `words`. The whole tree takes 2 ms.
pub(crate) fn reads_named(command: Command, words: &[OsString]) -> Command {
    reads_where(command, &|below| {
        let mut names = below.get_all_aliases().chain([below.get_name()]);
        names.any(|name| words.iter().any(|word| word == name))
    })
}

fn reads_where(command: Command, is_needed: &dyn Fn(&Command) -> bool) -> Command {
    let below = |below| if is_needed(&below) { reads_where(below, is_needed) } else { below };
    command.mut_args(adapt_arg).mut_subcommands(below).args_override_self(true)
}

fn adapt_arg(arg: Arg) -> Arg {
    let takes_one = arg.get_num_args().is_none_or(|count| count == 1.into());
    match arg.get_action() {
        ArgAction::SetTrue => arg
            .action(ArgAction::Set)
            .value_parser(ValueParser::from(parse_bool))
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .default_value("false"),
        ArgAction::Set | ArgAction::Append if !arg.is_positional() && takes_one => {
            arg.allow_hyphen_values(true)
        }
        _ => arg,
    }
}

/// A flag's word out of a few; the empty one is the default, as with docker.
pub fn one_of<T: From<String> + Clone + Send + Sync + 'static>(
    words: &[&'static str],
) -> impl TypedValueParser<Value = T> {
    let empty = PossibleValue::new("").hide(true);
    let all = words.iter().map(PossibleValue::new).chain([empty]);
    PossibleValuesParser::new(all.collect::<Vec<_>>()).map(|word| word.to_lowercase().into())
}

#[cfg(test)]
mod tests {
    use clap::{FromArgMatches as _, Parser};

    use super::*;

    #[derive(Debug, PartialEq, Parser)]
    struct Words {
        #[arg(long, short)]
        quiet: bool,
        #[arg(long)]
        delay: Option<String>,
        #[arg(long, short)]
        env: Vec<String>,
        #[arg(long, value_parser = one_of::<String>(&["start-first", "stop-first"]))]
        order: Option<String>,
        #[arg(trailing_var_arg = true)]
        command: Vec<String>,
    }

    fn read(line: &str) -> Result<Words, clap::Error> {
        let words = std::iter::once("x").chain(line.split(' '));
        Words::from_arg_matches(
            &with_docker_rules(<Words as clap::CommandFactory>::command())
                .try_get_matches_from(words)?,
        )
    }

    #[test]
    fn the_last_of_a_flag_counts() {
        let words = read("--delay 1s -q --delay=2s --quiet=false -e A -e A").unwrap();
        assert_eq!((words.delay.as_deref(), words.quiet), (Some("2s"), false));
        assert_eq!(words.env, ["A", "A"]);
        assert!(read("-q --quiet").unwrap().quiet && read("-q=T").unwrap().quiet);
        assert!(!read("-e A").unwrap().quiet);
        assert!(read("--quiet=maybe").is_err());
    }

    #[test]
    fn what_follows_a_flag_is_its_value() {
        let words = read("--delay -1s -e --quiet -qe-q --order= sh -q").unwrap();
        assert_eq!((words.delay.as_deref(), words.quiet), (Some("-1s"), true));
        assert_eq!(
            (words.env, words.command),
            (vec!["--quiet".into(), "-q".into()], vec!["sh".into(), "-q".into()])
        );
        assert_eq!(words.order.as_deref(), Some(""));
        assert!(read("--order first").is_err());
    }
}

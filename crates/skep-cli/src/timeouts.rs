//! `--timeout` and `$SKEP_TIMEOUT`: a timeout above 5 minutes says that the host is slow, and extends all fixed limits.

use std::time::Duration;

use clap::{ArgMatches, parser::ValueSource};
use skep_context::scale_limits;

use crate::{
    args::{TIMEOUT_VARIABLE, duration},
    context::variable,
    failure::Failure,
};

/// Applies `$SKEP_TIMEOUT`, which also works for commands without `--timeout`.
///
/// # Errors
/// A [`Failure`] that names the variable.
pub(crate) fn apply_variable() -> Result<(), Failure> {
    let Some(text) = variable(TIMEOUT_VARIABLE) else { return Ok(()) };
    let invalid = |error| Failure::usage(format!("{TIMEOUT_VARIABLE}: {error}"));
    duration(&text).map(scale_limits).map_err(invalid)
}

/// Applies the command's `--timeout`. Its default does not count, because some commands have a longer one on all hosts.
pub(crate) fn apply_option(matches: &ArgMatches) {
    if let Some((_, verb)) = matches.subcommand() {
        apply_option(verb);
    } else if let Ok(Some(timeout)) = matches.try_get_one::<Duration>("timeout")
        && matches.value_source("timeout") == Some(ValueSource::CommandLine)
    {
        scale_limits(*timeout);
    }
}

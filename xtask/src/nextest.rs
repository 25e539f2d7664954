//! Starts cargo-nextest, the same way for all stages.

use anyhow::Result;
use skep_process::Program;

use crate::{run::Work, setup::Tool};

/// Variables that interactive sessions set and pipelines may not. Tests always run without them,
/// so that they cannot depend on them.
const PERSONAL: [&str; 9] = [
    "SHELL",
    "USER",
    "LOGNAME",
    "LANG",
    "LC_ALL",
    "TZ",
    "XDG_CONFIG_HOME",
    "XDG_DATA_HOME",
    "XDG_RUNTIME_DIR",
];

/// `cargo nextest run` with more arguments.
pub(crate) fn run(work: &Work, args: &[&str]) -> Result<Program> {
    program(work, "run", args)
}

/// `cargo nextest list` with more arguments.
pub(crate) fn list(work: &Work, args: &[&str]) -> Result<Program> {
    program(work, "list", args)
}

/// Selects the whole workspace, because fewer packages have other features and would compile again.
fn program(work: &Work, command: &str, args: &[&str]) -> Result<Program> {
    let nextest = work.like_cargo(Tool::Nextest.find(work)?);
    let nextest = nextest.args(["nextest", command, "--locked", "--workspace"]).args(args);
    Ok(PERSONAL.iter().fold(nextest, Program::env_remove))
}

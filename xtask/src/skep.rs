//! Builds the `skep` binary.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, bail};

use crate::run::{Work, short_command};

/// The build profile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The tests' profile and features, so that both share a build.
    Dev,
    /// The same, with the examples that tests run.
    Tests,
    /// Optimized as in a release's packages.
    Shipped,
}

/// Selecting the whole workspace gives the tests' features.
const DEV: [&str; 2] = ["--workspace", "--bins"];

/// `skep`, and the examples that tests run.
const TESTS: [&str; 18] = [
    "--workspace",
    "--bins",
    "--example",
    "virtual_machine",
    "--example",
    "tasks",
    "--example",
    "survive_loss",
    "--example",
    "deploy",
    "--example",
    "manage_services",
    "--example",
    "install_certificates",
    "--example",
    "apply_file",
    "--example",
    "distant",
];

/// Only `skep`, with its own features.
const ALONE: [&str; 4] = ["--package", "skep-cli", "--bin", "skep"];

/// Builds `skep` and returns its path.
pub(crate) async fn build(work: &Work, profile: Profile) -> Result<PathBuf> {
    let shown = |line: &str| println!("   {line}");
    build_with(work, profile, shown).await
}

/// As [`build`], with cargo's output passed to `line`.
pub(crate) async fn build_with(
    work: &Work,
    profile: Profile,
    mut line: impl FnMut(&str),
) -> Result<PathBuf> {
    let (selected, cargo_profile, folder) = match profile {
        Profile::Dev => (&DEV[..], "dev", "debug"),
        Profile::Tests => (&TESTS[..], "dev", "debug"),
        Profile::Shipped => (&ALONE[..], "shipped", "shipped"),
    };
    let cargo = work.cargo(["build", "--locked", "--profile", cargo_profile]).args(selected);
    line(&format!("$ {}", short_command(&cargo.command_line())));
    work.told(cargo, Duration::from_secs(60 * 60), line).await?;
    let binary = work.target().join(folder).join("skep");
    if !binary.is_file() {
        bail!("cargo built skep, but {} is not there", binary.display());
    }
    Ok(binary)
}

//! `skep upgrade`, and versions of engines.

use std::{error::Error, time::Duration};

use clap::Args;
use skep_model::{EngineVersion, MachineName};

use super::{DryRun, Format, TIMEOUT_VARIABLE, file::FileSelection, parse_timeout};

/// A version for one machine, or for all.
pub type VersionArg = (Option<MachineName>, EngineVersion);

/// `skep upgrade`
#[derive(Debug, Args)]
pub struct UpgradeArgs {
    /// Engine version for all machines, or one (repeatable)
    ///
    /// Default: the versions in skep.toml, or else the default engine, unless a machine has a newer one.
    #[arg(long, value_name = "[MACHINE=]VERSION", value_parser = parse_version)]
    pub to: Vec<VersionArg>,
    /// Upgrade a temporary clone instead (qemu)
    #[arg(long)]
    pub rehearse: bool,
    /// Let that clone connect to the outside
    #[arg(long, requires = "rehearse")]
    pub allow_outgoing: bool,
    /// Skip confirmation
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub which: FileSelection,
    #[command(flatten)]
    pub dry: DryRun,
    /// Format of the summary
    #[arg(long, value_enum, default_value_t, conflicts_with = "dry_run")]
    pub format: Format,
    /// Timeout for each drain and each restart
    #[arg(long, value_parser = parse_timeout, default_value = "5m", value_name = "TIME", env = TIMEOUT_VARIABLE, hide_env_values = true)]
    pub timeout: Duration,
}

pub(super) fn parse_version(text: &str) -> Result<VersionArg, Box<dyn Error + Send + Sync>> {
    Ok(match text.split_once('=') {
        Some((machine, version)) => (Some(machine.parse()?), version.parse()?),
        None => (None, text.parse()?),
    })
}

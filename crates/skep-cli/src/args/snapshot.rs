//! `skep snapshot …` and `skep clone`

use std::time::Duration;

use clap::{Args, Subcommand};
use skep_model::ClusterName;

use super::{DryRun, Listing, TIMEOUT_VARIABLE, parse_timeout};

/// `skep snapshot …`
#[derive(Debug, Subcommand)]
pub enum Snapshot {
    /// Save a snapshot of all machines
    ///
    /// Disks and memory are saved at the same moment. The cluster keeps running.
    #[command(arg = super::total_timeout())]
    Save {
        /// Snapshot name
        #[arg(value_name = "NAME")]
        snapshot: String,
        #[command(flatten)]
        dry: DryRun,
    },
    /// List snapshots
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Restore a snapshot
    ///
    /// The current state is kept, and --undo returns to it.
    #[command(arg = super::total_timeout())]
    Restore {
        /// Snapshot
        #[arg(value_name = "NAME", required_unless_present = "undo")]
        snapshot: Option<String>,
        /// Undo the last restore
        #[arg(long, conflicts_with = "snapshot")]
        undo: bool,
        /// Skip confirmation
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        dry: DryRun,
    },
    /// Remove snapshots
    #[command(arg = super::total_timeout())]
    #[command(visible_alias = "remove")]
    Rm {
        /// Names
        #[arg(required = true, value_name = "NAME")]
        snapshots: Vec<String>,
        #[command(flatten)]
        dry: DryRun,
    },
}

/// `skep clone`
#[derive(Debug, Args)]
pub struct Clone {
    /// Name of the copy; a prefix with --count
    #[arg(value_name = "NEW")]
    pub new: ClusterName,
    /// Snapshot to copy [default: the current state]
    #[arg(long, value_name = "SNAPSHOT")]
    pub from: Option<String>,
    /// Number of copies: NEW1, NEW2, …
    #[arg(long, short, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub count: Option<u32>,
    /// Keep the original's keys, certificates and join tokens
    #[arg(long)]
    pub same_identity: bool,
    /// Let the copy connect to the outside
    #[arg(long)]
    pub allow_outgoing: bool,
    /// Timeout for machines to become ready
    #[arg(long, value_parser = parse_timeout, default_value = "5m", value_name = "TIME", env = TIMEOUT_VARIABLE, hide_env_values = true)]
    pub timeout: Duration,
    #[command(flatten)]
    pub dry: DryRun,
}

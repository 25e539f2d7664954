//! `skep backup …`

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{DryRun, format::TemplateListing};

/// `skep backup …`
#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Take a backup now
    ///
    /// The cluster takes the backup, and continues if this command is interrupted.
    #[command(arg = super::total_timeout())]
    Now {
        /// Continue another swarm's backups, and let them expire
        #[arg(long)]
        take_over: bool,
        #[command(flatten)]
        dry: DryRun,
    },
    /// List backups
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        source: Source,
        #[command(flatten)]
        listing: TemplateListing,
    },
    /// Restore the whole cluster, or single volumes
    ///
    /// If the cluster does not exist, its machines are created first. Replaced data stays as NAME.old. On local machines
    /// or with --from, the whole cluster becomes a copy that orders no certificate, runs no scheduled job, writes no
    /// backup, and reaches nothing outside. --volume only replaces data. If some hosts have survived, it keeps their data
    /// as `node replace` does, unless you add --force.
    #[command(arg = super::total_timeout())]
    Restore(RestoreArgs),
}

/// Whose backups are read.
#[derive(Debug, Default, Args)]
pub struct Source {
    /// Use the backups of another cluster file
    #[arg(long, value_name = "FILE")]
    pub from: Option<PathBuf>,
}

/// `skep backup restore`
#[derive(Debug, Default, Args)]
pub struct RestoreArgs {
    /// Backup [default: the newest]
    #[arg(value_name = "ID")]
    pub backup: Option<String>,
    /// Use the newest backup as of a time, or an age such as 36h
    #[arg(long, value_name = "TIME", conflicts_with = "backup")]
    pub at: Option<String>,
    /// Restore only this volume (repeatable)
    #[arg(long, value_name = "[NODE:]NAME")]
    pub volume: Vec<String>,
    #[command(flatten)]
    pub source: Source,
    /// Load the services' dumps instead of their files
    #[arg(long)]
    pub dump: bool,
    /// Restore only the data, and deploy the cluster file onto it
    #[arg(long, conflicts_with = "volume")]
    pub data_only: bool,
    /// Continue as the original cluster, not as a copy
    #[arg(long, conflicts_with = "volume")]
    pub take_over: bool,
    /// Let the services of a copy connect to the outside
    #[arg(long, conflicts_with = "volume")]
    pub allow_outgoing: bool,
    /// Replace a swarm that runs, or may run
    #[arg(long, short, conflicts_with = "volume")]
    pub force: bool,
    /// Skip confirmation
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub dry: DryRun,
}

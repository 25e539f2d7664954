//! `skep swarm backup`, `restore` and `recover`.

use std::{net::Ipv4Addr, path::PathBuf, time::Duration};

use clap::Args;
use ipnet::Ipv4Net;
use skep_model::MachineName;

use super::{DryRun, parse_timeout};

/// `skep swarm backup`
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// Backup file
    pub file: PathBuf,
    /// Include the volumes of all nodes (the default)
    #[arg(long)]
    pub volumes: bool,
    /// Leave out all volumes
    #[arg(long, conflicts_with_all = ["volumes", "max_pause", "no_pause"])]
    pub state_only: bool,
    /// Limit for pausing the writers of a volume
    #[arg(long, value_parser = parse_timeout, default_value = "30s", value_name = "TIME")]
    pub max_pause: Duration,
    /// Copy volumes while they change; unsafe for databases
    #[arg(long, conflicts_with = "max_pause")]
    pub no_pause: bool,
    /// Encrypt for a public key of age (repeatable)
    #[arg(long, value_name = "KEY", conflicts_with = "passphrase_file")]
    pub recipient: Vec<String>,
    /// Write all secrets without encryption
    #[arg(long, conflicts_with_all = ["recipient", "passphrase_file"])]
    pub no_encryption: bool,
    /// Test an existing backup on a temporary machine
    #[arg(long, conflicts_with_all = ["volumes", "state_only", "max_pause", "no_pause", "recipient", "no_encryption", "dry_run"])]
    pub verify: bool,
    #[command(flatten)]
    pub key: KeyArgs,
    #[command(flatten)]
    pub machines: NewMachineArgs,
    #[command(flatten)]
    pub dry: DryRun,
}

/// `skep swarm restore`
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Backup file
    pub file: PathBuf,
    /// Load the services' dumps instead of their files
    #[arg(long)]
    pub dump: bool,
    /// Let the services of a copy connect to the outside
    #[arg(long)]
    pub allow_outgoing: bool,
    /// Replace a swarm that runs, or may run
    #[arg(long, short)]
    pub force: bool,
    /// Skip confirmation
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub key: KeyArgs,
    #[command(flatten)]
    pub machines: NewMachineArgs,
    #[command(flatten)]
    pub dry: DryRun,
}

/// `skep swarm recover`
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Confirm that the missing managers never return
    #[arg(long)]
    pub gone: bool,
    /// New address of a machine among the nodes (repeatable)
    #[arg(long, value_name = "MACHINE=IP", value_parser = parse_address)]
    pub address: Vec<(MachineName, Ipv4Addr)>,
    /// File with the swarm's unlock key; - for standard input
    #[arg(long, value_name = "FILE")]
    pub unlock_key_file: Option<PathBuf>,
    /// Backup, if no state is readable [default: the last one]
    #[arg(long, value_name = "FILE")]
    pub backup: Option<PathBuf>,
    /// Skip confirmation
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub key: KeyArgs,
    #[command(flatten)]
    pub dry: DryRun,
}

/// The key of a backup.
#[derive(Debug, Args)]
pub struct KeyArgs {
    /// File with the backup's passphrase; - for standard input
    #[arg(long, value_name = "FILE")]
    pub passphrase_file: Option<PathBuf>,
    /// File with a private key of age, to read a backup
    #[arg(long, value_name = "FILE", conflicts_with = "passphrase_file")]
    pub identity: Option<PathBuf>,
}

/// The machines that are created for a backup.
#[derive(Debug, Args)]
pub struct NewMachineArgs {
    /// Driver of new machines
    #[arg(long, default_value = "auto")]
    pub driver: String,
    /// Subnet of new machines
    #[arg(long, value_name = "CIDR")]
    pub subnet: Option<Ipv4Net>,
    /// Engine version of new machines
    #[arg(long, value_name = "VERSION")]
    pub engine_version: Option<skep_model::EngineVersion>,
}

fn parse_address(text: &str) -> Result<(MachineName, Ipv4Addr), &'static str> {
    let parsed = text
        .split_once('=')
        .and_then(|(machine, address)| machine.parse().ok().zip(address.parse().ok()));
    parsed.ok_or("expected a machine and an IPv4 address, as in manager1=10.0.0.5")
}

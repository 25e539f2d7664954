//! `skep cert …`

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{DryRun, Listing};

/// `skep cert …`
#[derive(Debug, Subcommand)]
pub enum Cert {
    /// Install CA certificates on machines
    #[command(arg = super::total_timeout())]
    Install {
        /// PEM or DER files; - is standard input
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        #[command(flatten)]
        target: Target,
        /// Drain each node before restarting its engine
        #[arg(long)]
        drain: bool,
        #[command(flatten)]
        dry: DryRun,
    },
    /// List installed CA certificates
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        listing: Listing,
    },
    /// Check from each machine that a server is trusted
    ///
    /// Makes a TLS connection and checks that its chain ends in an installed root certificate.
    Verify {
        /// Root certificates [default: all that every machine has]
        #[arg(value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Server to connect to
        #[arg(long, default_value = "registry-1.docker.io:443", value_name = "HOST:PORT")]
        server: String,
        /// Machine [default: all]
        #[arg(long, value_name = "MACHINE")]
        machine: Vec<String>,
        #[command(flatten)]
        listing: Listing,
    },
    /// Remove installed CA certificates
    #[command(arg = super::total_timeout())]
    #[command(visible_alias = "remove")]
    Rm {
        /// File, fingerprint prefix, or part of the subject
        #[arg(required = true, value_name = "CERTIFICATE")]
        certificates: Vec<String>,
        #[command(flatten)]
        target: Target,
        /// Drain each node before restarting its engine
        #[arg(long)]
        drain: bool,
        #[command(flatten)]
        dry: DryRun,
    },
    /// Revoke all client certificates of existing hosts
    ///
    /// Closes the TLS port of each engine, which restarts the engines one by one. Afterwards, `skep env` connects the
    /// docker CLI over SSH.
    #[command(arg = super::total_timeout())]
    Revoke {
        #[command(flatten)]
        dry: DryRun,
    },
}

/// Which trust store, on which machines.
#[derive(Debug, Clone, Args)]
pub struct Target {
    /// Trust them for this registry only
    #[arg(long, value_name = "HOST[:PORT]")]
    pub registry: Option<String>,
    /// Only on this machine (repeatable) [default: all]
    #[arg(long, value_name = "MACHINE")]
    pub machine: Vec<String>,
}

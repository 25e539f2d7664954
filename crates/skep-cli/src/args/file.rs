//! `skep file …`, `skep plan`

use std::path::PathBuf;

use clap::{Args, Subcommand};
use skep_cluster::file::Address;

use super::Format;

/// Which cluster file to use.
#[derive(Debug, Clone, Default, Args)]
pub struct FileSelection {
    /// Cluster file [default: skep.CLUSTER.toml or skep.toml]
    #[arg(long, short, value_name = "FILE")]
    pub file: Option<PathBuf>,
}

/// `skep file …`
#[derive(Debug, Subcommand)]
pub enum File {
    /// Create a cluster file, for the Compose file here
    Init {
        /// File to create [default: skep.toml]
        #[arg(value_name = "FILE")]
        path: Option<PathBuf>,
        /// Describe the existing cluster
        #[arg(long)]
        from_cluster: bool,
        /// Existing host for the cluster of --name (repeatable)
        ///
        /// An address, USER@ADDRESS:PORT, or a name that ssh knows. The file is skep.CLUSTER.toml, and the keys of the hosts are
        /// pinned beside it.
        #[arg(long = "host", value_name = "HOST", conflicts_with = "from_cluster")]
        hosts: Vec<Address>,
    },
    /// Add the keys of new hosts to the file of known-hosts
    Pin(FileSelection),
    /// Print the file with every node expanded
    Show(FileSelection),
    /// Check the file and everything it refers to
    Validate(FileSelection),
    /// Print the file's JSON schema, for editors
    Schema,
}

/// `skep plan`
#[derive(Debug, Args)]
pub struct Plan {
    #[command(flatten)]
    pub which: FileSelection,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    pub format: Format,
    /// Exit with 4 if there are changes
    #[arg(long)]
    pub detailed_exitcode: bool,
    /// Show the values of variables and arguments
    #[arg(long)]
    pub show_values: bool,
    /// Include the tags that have moved in their registries
    #[arg(long)]
    pub pull: bool,
    /// Plan without existing hosts that are down
    #[arg(long)]
    pub skip_down_hosts: bool,
    /// Allow a new writer of a volume beside an old one
    #[arg(long)]
    pub allow_second_writer: bool,
}

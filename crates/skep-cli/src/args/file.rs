//! `skep file …`, `skep plan`

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::Format;

/// Which cluster file to use.
#[derive(Debug, Clone, Default, Args)]
pub struct FileSelection {
    /// Cluster file [default: the nearest skep.toml]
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
    },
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
}

//! `skep alert …`

use clap::Subcommand;

/// `skep alert …`
#[derive(Debug, Subcommand)]
pub enum Alert {
    /// Send a test message from the cluster
    Test,
}

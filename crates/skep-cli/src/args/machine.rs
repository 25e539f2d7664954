//! The command line under the name `docker-machine`.

use clap::Parser;
pub use skep_docker_machine::args::{Machine, OldGlobal, Ssh};

use super::Global;

/// The command line under the name `docker-machine`: its own global options, then its verbs.
#[derive(Debug, Parser)]
#[command(
    name = "docker-machine",
    about = "Create and manage machines running Docker.",
    after_help = "This is skep, started under the name docker-machine.",
    disable_version_flag = true
)]
pub struct DockerMachine {
    #[command(flatten)]
    pub global: Global,
    #[command(flatten)]
    pub old: OldGlobal,
    #[command(subcommand)]
    pub verb: Option<Machine>,
}

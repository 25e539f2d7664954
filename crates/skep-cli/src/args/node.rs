//! `skep node …`

use std::time::Duration;

use clap::{Args, Subcommand};
use skep_model::Role;
use skep_swarm::Availability;

use super::{
    DryRun, availability_parser,
    format::{Inspection, TemplateListing},
    parse_timeout, role_parser, service,
};

/// `skep node …`
#[derive(Debug, Subcommand)]
pub enum Node {
    /// List nodes
    #[command(visible_alias = "list")]
    Ls(NodeLsArgs),
    /// Show details of nodes
    Inspect {
        /// Node names, IDs or self
        #[arg(required = true)]
        nodes: Vec<String>,
        #[command(flatten)]
        how: Inspection,
    },
    /// List the tasks of nodes
    Ps(service::NodePsArgs),
    /// Change a node's availability, role or labels
    #[command(arg = super::total_timeout())]
    #[command(arg = super::typed::accept_data_loss())]
    Update {
        /// Node
        node: String,
        /// Availability for tasks
        #[arg(long, value_parser = availability_parser())]
        availability: Option<Availability>,
        /// New role
        #[arg(long, value_parser = role_parser())]
        role: Option<Role>,
        /// Add or change a label (repeatable)
        #[arg(long, value_name = "KEY[=VALUE]")]
        label_add: Vec<String>,
        /// Remove a label (repeatable)
        #[arg(long, value_name = "KEY")]
        label_rm: Vec<String>,
        /// Allow losing the swarm's quorum
        #[arg(long, short)]
        force: bool,
        #[command(flatten)]
        dry: DryRun,
    },
    /// Move tasks to other nodes and accept no new ones
    #[command(mut_arg("force", |force| force.help("Drain even if images cannot be copied to other nodes")))]
    #[command(arg = super::typed::accept_data_loss())]
    Drain(DrainArgs),
    /// Accept tasks again
    #[command(mut_arg("force", |force| force.hide(true)))]
    #[command(arg = super::total_timeout())]
    Activate(Nodes),
    /// Promote workers to managers
    #[command(arg = super::total_timeout())]
    Promote(Nodes),
    /// Demote managers to workers
    #[command(arg = super::total_timeout())]
    Demote(Nodes),
    /// Replace lost or old machines, with their data
    ///
    /// First point each name at its new server, in ~/.ssh/config or in the cluster file. Volumes move from a host that still
    /// works, and otherwise come from the off-site backups. After an interruption, run the same command again.
    #[command(arg = super::total_timeout())]
    Replace(ReplaceArgs),
    /// Remove nodes from the swarm
    #[command(visible_alias = "remove")]
    #[command(mut_arg("force", |force| force.help("Allow removing a running node")))]
    #[command(arg = super::total_timeout())]
    Rm(Nodes),
}

/// `skep node ls`
#[derive(Debug, Args)]
pub struct NodeLsArgs {
    /// Filter by id, label, membership, name, node.label or role
    #[arg(long, short, value_name = "FILTER")]
    pub filter: Vec<String>,
    #[command(flatten)]
    pub listing: TemplateListing,
}

/// Nodes to change.
#[derive(Debug, Args)]
pub struct Nodes {
    /// Node names, IDs or self
    #[arg(required = true)]
    pub nodes: Vec<String>,
    /// Allow losing the swarm's quorum
    #[arg(long, short)]
    pub force: bool,
    #[command(flatten)]
    pub dry: DryRun,
}

/// `skep node drain`
#[derive(Debug, Args)]
pub struct DrainArgs {
    #[command(flatten)]
    pub nodes: Nodes,
    /// Wait until all tasks run on other nodes
    #[arg(long)]
    pub wait: bool,
    /// Move local volumes with their services
    ///
    /// The services stop meanwhile. Implies --wait.
    #[arg(long)]
    pub move_volumes: bool,
    /// Timeout for --wait
    #[arg(long, value_parser = parse_timeout, default_value = "10m", value_name = "TIME", env = super::TIMEOUT_VARIABLE, hide_env_values = true)]
    pub timeout: Duration,
}

/// `skep node replace`
#[derive(Debug, Args)]
pub struct ReplaceArgs {
    /// Names of the machines
    #[arg(required = true, value_name = "NAME")]
    pub nodes: Vec<String>,
    /// Let a surviving node take over, instead of new machines
    #[arg(long, value_name = "NODE")]
    pub with: Option<String>,
    /// Keep this surviving copy of a volume (repeatable)
    #[arg(long, value_name = "[NODE:]VOLUME")]
    pub keep: Vec<String>,
    /// Prefer the backup of this volume to a copy (repeatable)
    #[arg(long, value_name = "VOLUME")]
    pub restore: Vec<String>,
    /// Load the services' dumps instead of their files
    #[arg(long)]
    pub dump: bool,
    /// Start without the data that no backup has
    #[arg(long)]
    pub accept_data_loss: bool,
    /// File with the swarm's unlock key; - for standard input
    #[arg(long, value_name = "FILE")]
    pub unlock_key_file: Option<std::path::PathBuf>,
    /// Delete the disk of a local machine that does not run
    #[arg(long, short)]
    pub force: bool,
    /// Skip confirmation
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub dry: DryRun,
}

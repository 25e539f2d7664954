//! `skep stack …`: docker's flags, and a few of skep's own.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use skep_service::stack::{ResolveImage, Unsupported};

use super::{
    DryRun, Format, Listing,
    format::TemplateListing,
    service::{LogOptions, TaskListing, Wait},
};

/// `skep stack …`
#[derive(Debug, Subcommand)]
pub enum Stack {
    /// Create or update a stack
    #[command(visible_alias = "up")]
    #[command(arg = super::typed::accept_data_loss())]
    Deploy(Box<DeployArgs>),
    /// Print the merged Compose file
    Config {
        /// Compose file; - is standard input (repeatable)
        ///
        /// Later files override earlier ones. Without any, the stack of skep.toml is printed, with its settings there.
        #[arg(long = "compose-file", short, value_name = "FILE")]
        compose_files: Vec<PathBuf>,
        /// Do not substitute variables
        #[arg(long)]
        skip_interpolation: bool,
        #[command(flatten)]
        variables: VariableArgs,
        #[command(flatten)]
        unsupported: UnsupportedArg,
    },
    /// List stacks
    #[command(visible_alias = "list")]
    Ls(TemplateListing),
    /// List the tasks of a stack
    Ps {
        /// Stack [default: that of skep.toml]
        stack: Option<String>,
        #[command(flatten)]
        tasks: TaskListing,
    },
    /// List the services of a stack
    Services {
        /// Stack [default: that of skep.toml]
        stack: Option<String>,
        /// Filter by id, name, label or mode
        #[arg(long, short, value_name = "FILTER")]
        filter: Vec<String>,
        #[command(flatten)]
        listing: TemplateListing,
    },
    /// Print the logs of a stack's services
    Logs {
        /// Stack [default: that of skep.toml]
        stack: Option<String>,
        #[command(flatten)]
        options: LogOptions,
    },
    /// List the last deployments of a stack
    History {
        /// Stack [default: that of skep.toml]
        stack: Option<String>,
        #[command(flatten)]
        listing: Listing,
    },
    /// Return a stack to the last version that worked
    #[command(arg = super::typed::accept_data_loss())]
    #[command(arg = super::typed::confirm_rollback())]
    Rollback {
        /// Stack [default: that of skep.toml]
        stack: Option<String>,
        /// Restore this revision of the stack's history
        #[arg(long, value_name = "REVISION")]
        to: Option<u32>,
        #[command(flatten)]
        dry: DryRun,
        #[command(flatten)]
        wait: Wait,
    },
    /// Remove stacks
    #[command(visible_aliases = ["down", "remove"])]
    Rm {
        /// Stacks
        #[arg(required = true, value_name = "STACK")]
        stacks: Vec<String>,
        #[command(flatten)]
        wait: Wait,
    },
}

/// `skep stack deploy`
#[derive(Debug, Args)]
pub struct DeployArgs {
    /// Stack name
    pub stack: String,
    /// Compose file; - is standard input (repeatable)
    ///
    /// Later files override earlier ones.
    #[arg(long = "compose-file", short, required = true, value_name = "FILE")]
    pub compose_files: Vec<PathBuf>,
    /// Preview the changes without making them
    #[arg(long)]
    pub dry_run: bool,
    /// Output format of --dry-run
    #[arg(long, value_enum, default_value_t, requires = "dry_run")]
    pub format: Format,
    #[command(flatten)]
    pub variables: VariableArgs,
    /// Run the x-skep-command of secrets on this host
    #[arg(long)]
    pub secret_commands: bool,
    #[command(flatten)]
    pub unsupported: UnsupportedArg,
    /// Remove services that are no longer in the files
    ///
    /// Once the others have converged; immediately with --detach.
    #[arg(long)]
    pub prune: bool,
    /// Allow a new writer of a volume beside an old one
    ///
    /// By default, skep refuses to start a service on a volume to which an unpruned service, a container or another stack writes.
    #[arg(long)]
    pub allow_second_writer: bool,
    /// Also build the services that have an image
    #[arg(long)]
    pub build: bool,
    /// Keep services on the nodes of their data
    #[arg(long, value_name = "BOOL", default_value_t = true, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = clap::ArgAction::Set)]
    pub pin_volumes: bool,
    /// Roll the stack back if the deployment fails
    #[arg(long, value_name = "BOOL", default_value_t = true, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = clap::ArgAction::Set)]
    pub auto_rollback: bool,
    /// Show the values of variables and arguments
    #[arg(long)]
    pub show_values: bool,
    /// Send registry credentials to the nodes
    ///
    /// From docker's configuration and its credential helpers.
    #[arg(long)]
    pub with_registry_auth: bool,
    /// When to look up image digests
    #[arg(long, value_enum, default_value_t, value_name = "WHEN")]
    pub resolve_image: ResolveImageArg,
    #[command(flatten)]
    pub wait: Wait,
}

/// The variables and profiles for Compose files.
#[derive(Debug, Args)]
pub struct VariableArgs {
    /// File with variables, such as .env (repeatable)
    ///
    /// The environment takes precedence.
    #[arg(long = "env-file", value_name = "FILE")]
    pub env_files: Vec<PathBuf>,
    /// Activate a profile; * for all (repeatable)
    #[arg(long = "profile", value_name = "NAME")]
    pub profiles: Vec<String>,
    /// Decrypt secrets and env files named *.age
    #[arg(long)]
    pub decrypt: bool,
}

/// How keys are treated that swarm services do not support.
#[derive(Debug, Clone, Copy, Args)]
pub struct UnsupportedArg {
    /// Ignore unsupported keys, with a warning for each
    #[arg(long)]
    pub ignore_unsupported: bool,
}

impl From<UnsupportedArg> for Unsupported {
    fn from(arg: UnsupportedArg) -> Self {
        if arg.ignore_unsupported { Unsupported::Ignored } else { Unsupported::Refused }
    }
}

/// When to look up image digests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum ResolveImageArg {
    /// At each deployment
    #[default]
    Always,
    /// If the image differs from the last deployment's
    Changed,
    /// Never
    Never,
}

impl From<ResolveImageArg> for ResolveImage {
    fn from(arg: ResolveImageArg) -> Self {
        match arg {
            ResolveImageArg::Always => ResolveImage::Always,
            ResolveImageArg::Changed => ResolveImage::Changed,
            ResolveImageArg::Never => ResolveImage::Never,
        }
    }
}

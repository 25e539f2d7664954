//! `skep service …`: docker's flags, and a few of skep's own.

use std::time::Duration;

use clap::{Args, Subcommand};

use super::{
    Format,
    format::{Inspection, TemplateListing},
    parse_timeout,
};

pub mod create;
pub mod flags;
pub mod update;

pub use create::CreateArgs;
pub use update::{RollbackArgs, ScaleArgs, UpdateArgs};

/// `skep service …`
#[derive(Debug, Subcommand)]
pub enum Service {
    /// Create a service
    Create(Box<CreateArgs>),
    /// List services
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show details of services
    Inspect(InspectArgs),
    /// List the tasks of services
    Ps(PsArgs),
    /// Change the number of replicas
    #[command(arg = super::typed::accept_data_loss())]
    Scale(ScaleArgs),
    /// Update a service
    #[command(arg = super::typed::accept_data_loss())]
    #[command(arg = super::typed::confirm_rollback())]
    Update(Box<UpdateArgs>),
    /// Roll back a service
    #[command(arg = super::typed::accept_data_loss())]
    #[command(arg = super::typed::confirm_rollback())]
    Rollback(RollbackArgs),
    /// Replace the tasks of services
    #[command(arg = super::typed::accept_data_loss())]
    Restart(ServicesArgs),
    /// Spread a service's tasks evenly across nodes
    Rebalance(ServicesArgs),
    /// Wait until a service has converged
    Watch(WatchArgs),
    /// Print the logs of services or tasks
    Logs(LogsArgs),
    /// Run a command in a task's container
    Exec(ExecArgs),
    /// Run a command in a temporary task of a service
    ///
    /// The task has the service's image, networks, secrets and volumes. skep ends with its exit code.
    Run(RunArgs),
    /// Copy files between this host and tasks
    ///
    /// Copies to all tasks of a service, and from its first one.
    #[command(arg = super::total_timeout())]
    Cp {
        /// Local path, SERVICE:PATH or TASK:PATH
        from: String,
        /// Local path, SERVICE:PATH or TASK:PATH
        to: String,
    },
    /// Forward a local TCP port to a task until Ctrl-C
    Forward {
        /// Task (web.3 or an ID), or a service for its first task
        #[arg(value_name = "SERVICE|TASK")]
        task: String,
        /// Port of the task; LOCAL 0 chooses a free one
        #[arg(value_name = "[LOCAL:]PORT", value_parser = parse_ports)]
        ports: (u16, u16),
    },
    /// Send requests to a service and measure responses
    ///
    /// Requests go to a published port on every machine.
    Probe(ProbeArgs),
    /// Remove services
    #[command(visible_alias = "remove")]
    Rm {
        /// Service names or IDs
        #[arg(required = true, value_name = "SERVICE")]
        services: Vec<String>,
    },
}

/// Waiting for convergence.
#[derive(Debug, Clone, Args)]
pub struct Wait {
    /// Do not wait for the tasks
    #[arg(long, short)]
    pub detach: bool,
    /// Hide progress
    #[arg(long, short)]
    pub quiet: bool,
    /// Timeout for the tasks to converge
    #[arg(long, value_parser = parse_timeout, default_value = "10m", value_name = "TIME", env = super::TIMEOUT_VARIABLE, hide_env_values = true)]
    pub timeout: Duration,
}

/// `skep service rebalance` and `restart`
#[derive(Debug, Args)]
pub struct ServicesArgs {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    pub services: Vec<String>,
    #[command(flatten)]
    pub wait: Wait,
}

/// `skep service ls`
#[derive(Debug, Args)]
pub struct LsArgs {
    /// Filter by id, name, label or mode
    #[arg(long, short, value_name = "FILTER")]
    pub filter: Vec<String>,
    #[command(flatten)]
    pub listing: TemplateListing,
}

/// `skep service ps`
#[derive(Debug, Args)]
pub struct PsArgs {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    pub services: Vec<String>,
    #[command(flatten)]
    pub tasks: TaskListing,
}

/// `skep node ps`
#[derive(Debug, Args)]
pub struct NodePsArgs {
    /// Node names, IDs or self [default: self]
    #[arg(value_name = "NODE")]
    pub nodes: Vec<String>,
    #[command(flatten)]
    pub tasks: TaskListing,
}

/// Output options of a task list.
#[derive(Debug, Args)]
pub struct TaskListing {
    /// Filter by desired-state, id, label, name, node or service
    #[arg(long, short, value_name = "FILTER")]
    pub filter: Vec<String>,
    /// Print full texts
    #[arg(long)]
    pub no_trunc: bool,
    /// Print IDs instead of names
    #[arg(long)]
    pub no_resolve: bool,
    #[command(flatten)]
    pub listing: TemplateListing,
}

/// `skep service inspect`
#[derive(Debug, Args)]
pub struct InspectArgs {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    pub services: Vec<String>,
    #[command(flatten)]
    pub how: Inspection,
}

/// `skep service watch`
#[derive(Debug, Args)]
pub struct WatchArgs {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    pub services: Vec<String>,
    /// Hide progress
    #[arg(long, short)]
    pub quiet: bool,
    /// Timeout for the tasks to converge
    #[arg(long, value_parser = parse_timeout, default_value = "10m", value_name = "TIME", env = super::TIMEOUT_VARIABLE, hide_env_values = true)]
    pub timeout: Duration,
}

/// `skep service logs`
#[derive(Debug, Args)]
pub struct LogsArgs {
    /// Services or tasks, by name or ID
    #[arg(required = true, value_name = "SERVICE|TASK")]
    pub targets: Vec<String>,
    #[command(flatten)]
    pub options: LogOptions,
}

/// Which lines of logs are printed, and how.
#[derive(Debug, Default, Args)]
pub struct LogOptions {
    /// Whether tasks that have been replaced already are left out.
    #[arg(skip)]
    pub hides_replaced: bool,
    /// Print extra attributes of the logging driver
    #[arg(long)]
    pub details: bool,
    /// Follow the output
    #[arg(long, short)]
    pub follow: bool,
    /// Print IDs instead of names
    #[arg(long)]
    pub no_resolve: bool,
    /// Hide task IDs
    #[arg(long)]
    pub no_task_ids: bool,
    /// Print full IDs
    #[arg(long)]
    pub no_trunc: bool,
    /// Print the output without prefixes
    #[arg(long)]
    pub raw: bool,
    /// Start time: 2026-01-02T13:23:37Z, or 42m ago
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Number of last lines per task, or all
    #[arg(long, short = 'n', value_parser = parse_tail, default_value = "all", value_name = "LINES")]
    pub tail: Tail,
    /// Print timestamps
    #[arg(long, short)]
    pub timestamps: bool,
    /// Cluster to use [env: SKEP_CLUSTER]
    ///
    /// Default: the cluster of skep.toml, the one chosen with `skep use`, or the only one.
    // This argument takes the place of the global one, whose `-n` is docker's `--tail` here.
    #[arg(
        id = "cluster",
        long = "name",
        visible_alias = "cluster",
        value_name = "CLUSTER",
        help_heading = "Global options",
        hide_short_help = true
    )]
    pub cluster: Option<skep_model::ClusterName>,
}

/// Number of last lines; all without a value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tail(pub Option<u64>);

pub(super) fn parse_tail(text: &str) -> Result<Tail, String> {
    match text {
        "all" => Ok(Tail(None)),
        number => number
            .parse()
            .map(|lines| Tail(Some(lines)))
            .map_err(|_| "use a number of lines, or all".to_owned()),
    }
}

fn parse_ports(text: &str) -> Result<(u16, u16), String> {
    let (local, port) = text.split_once(':').unwrap_or((text, text));
    let ports = local.parse().ok().zip(port.parse().ok()).filter(|(_, port)| *port != 0);
    ports.ok_or_else(|| "use a port such as 5432, or 15432:5432".into())
}

/// `skep service run`
#[derive(Debug, Args)]
pub struct RunArgs {
    /// Pass standard input
    #[arg(long, short)]
    pub interactive: bool,
    /// Allocate a terminal
    #[arg(long, short)]
    pub tty: bool,
    /// Set an environment variable (repeatable)
    #[arg(long, short, value_name = "NAME[=VALUE]")]
    pub env: Vec<String>,
    /// Run in the background, and print the service's name
    #[arg(long, short, conflicts_with_all = ["interactive", "tty"])]
    pub detach: bool,
    /// Timeout for the task to start
    #[arg(long, value_parser = parse_timeout, default_value = "10m", value_name = "TIME", env = super::TIMEOUT_VARIABLE, hide_env_values = true)]
    pub timeout: Duration,
    /// Service name or ID
    pub service: String,
    /// Command and arguments [default: the service's]
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub command: Vec<String>,
}

/// `skep service exec`
#[derive(Debug, Default, Args)]
pub struct ExecArgs {
    /// Pass standard input [default without -t]
    #[arg(long, short)]
    pub interactive: bool,
    /// Allocate a terminal [default on one, without -i]
    #[arg(long, short)]
    pub tty: bool,
    /// User name or ID
    #[arg(long, short, value_name = "USER[:GROUP]")]
    pub user: Option<String>,
    /// Set an environment variable (repeatable)
    #[arg(long, short, value_name = "NAME[=VALUE]")]
    pub env: Vec<String>,
    /// Working directory in the container
    #[arg(long, short, value_name = "PATH")]
    pub workdir: Option<String>,
    /// Task (web.3 or an ID), or a service for its first task
    #[arg(value_name = "SERVICE|TASK")]
    pub task: String,
    /// Command and arguments [default: sh]
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub command: Vec<String>,
}

/// `skep service probe`
#[derive(Debug, Args)]
pub struct ProbeArgs {
    /// Service name or ID
    pub service: String,
    /// Number of requests to each machine
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..), value_name = "N", conflicts_with = "watch")]
    pub requests: u64,
    /// URL path
    #[arg(long, default_value = "/", value_name = "PATH")]
    pub path: String,
    /// HTTP method without a body
    #[arg(long, default_value = "GET", value_name = "METHOD")]
    pub method: String,
    /// Host header [default: the machine's address]
    #[arg(long, value_name = "HOST")]
    pub host: Option<String>,
    /// Response header whose values are counted
    #[arg(long, default_value = "Server", value_name = "HEADER")]
    pub header: String,
    /// Expected status or text (repeatable) [default: below 400]
    #[arg(long, value_name = "STATUS|TEXT")]
    pub expect: Vec<String>,
    /// Port, if the service publishes several
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// Concurrent requests to each machine
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1000), value_name = "N", conflicts_with = "watch")]
    pub concurrency: u32,
    /// Timeout for connecting, waiting and reading, each
    #[arg(long, value_parser = parse_timeout, default_value = "5s", value_name = "TIME")]
    pub timeout: Duration,
    /// Send requests at a steady rate and count failures
    ///
    /// Ends with Ctrl-C, or with an update of the service that is running or starts meanwhile.
    #[arg(long, short)]
    pub watch: bool,
    /// Requests per second to each machine
    #[arg(long, requires = "watch", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=10_000), value_name = "N")]
    pub rate: u32,
    /// Maximum duration
    #[arg(long, requires = "watch", value_parser = parse_timeout, value_name = "TIME")]
    pub duration: Option<Duration>,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    pub format: Format,
}

//! The command line: what may be written, and nothing about what it does.

pub mod alert;
pub mod backup;
pub mod cert;
pub(crate) mod deprecated;
pub mod docker;
pub mod file;
pub mod format;
pub mod help;
pub mod image;
pub mod job;
pub mod machine;
pub mod network;
pub mod node;
pub mod objects;
mod os;
pub mod recovery;
pub mod registry;
pub(crate) mod repeated;
pub mod requests;
pub mod service;
pub mod snapshot;
pub mod stack;
pub mod swarm;
pub mod tree;
pub(crate) mod typed;
pub mod upgrade;
pub(crate) mod variables;
pub mod verbs;
pub mod view;
pub mod volume;

use std::{path::PathBuf, time::Duration};

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell as CompletionShell;
use ipnet::Ipv4Net;
use skep_model::{Bytes, ClusterName, Mount, Port, Role};
use skep_swarm::Availability;
use skep_terminal::progress::Progress;

pub use self::cert::{Cert, Target};
use self::format::InspectFormat;
pub use self::node::{DrainArgs, Node, NodeLsArgs, Nodes};
pub use self::os::Os;
use self::verbs::{Deferred, Eager, Verbs};
pub use skep_docker_machine::args::{DryRun, EnvArgs, Given};
pub(crate) use skep_docker_machine::args::{
    TIMEOUT_VARIABLE, TOTAL_TIMEOUT, parse_timeout, total_timeout,
};
pub use snapshot::{Clone, Snapshot};

const ABOUT: &str = "Create and manage Docker Swarm clusters";
const FIRST_STEP: &str = "Start with `skep up`: it creates one manager and three workers.";

/// Create and manage Docker Swarm clusters
#[derive(Debug, Parser)]
#[command(name = "skep", version, about = ABOUT, after_help = FIRST_STEP)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

/// The definition of [`Cli`] with [`Deferred`] verbs.
#[derive(Debug, Parser)]
#[command(name = "skep", version, about = ABOUT, after_help = FIRST_STEP)]
pub(crate) struct Outline {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command<Deferred>,
}

/// Options that every command accepts.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Cluster to use [env: SKEP_CLUSTER]
    ///
    /// Default: the cluster of skep.toml, the one chosen with `skep use`, or the only one. `skep up` creates one called `skep`.
    // The environment is read in `context`: there an empty variable is none, as for every shell.
    #[arg(
        id = "cluster",
        long = "name",
        short = 'n',
        visible_alias = "cluster",
        global = true,
        hide_short_help = true,
        value_name = "CLUSTER"
    )]
    pub name: Option<ClusterName>,

    /// Whether the name comes from `SKEP_CLUSTER`.
    #[arg(skip)]
    pub named_by_environment: bool,
    /// Swarm manager's engine to use instead of a cluster [env: SKEP_ENGINE]
    ///
    /// unix://PATH, tcp://HOST:PORT, ssh://USER@HOST or a docker context. For commands about services, nodes and
    /// stacks.
    #[arg(long, global = true, hide_short_help = true, value_name = "URL|CONTEXT")]
    pub engine: Option<String>,
    /// Whether the engine was named on the command line.
    #[arg(skip)]
    pub engine_is_typed: bool,
    /// Directory for skep's state [default: $XDG_DATA_HOME/skep] [env: SKEP_HOME]
    #[arg(long, global = true, hide_short_help = true, value_name = "DIRECTORY")]
    pub home: Option<PathBuf>,
    /// Progress output on standard error
    #[arg(long, global = true, hide_short_help = true, value_parser = progress_parser(), default_value = "auto", value_name = "STYLE")]
    pub progress: Progress,
    /// When to use colors
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        value_enum,
        default_value_t,
        value_name = "WHEN"
    )]
    pub color: Color,
    #[arg(skip)]
    pub(crate) typed: typed::Typed,
}

/// The cluster, for commands in which `--name` has docker's meaning.
// An argument with the ID of a global one takes its place.
#[derive(Debug, Clone, Default, Args)]
pub struct OtherName {
    /// Cluster to use [env: SKEP_CLUSTER]
    ///
    /// Default: the cluster of skep.toml, the one chosen with `skep use`, or the only one.
    #[arg(
        id = "cluster",
        long = "cluster",
        value_name = "CLUSTER",
        help_heading = "Global options",
        hide_short_help = true
    )]
    pub name: Option<ClusterName>,
}

/// When to use colors.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Color {
    /// On a terminal, unless NO_COLOR is set
    #[default]
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}

/// Output options of a list.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct Listing {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    pub format: Format,
    /// Only print names or IDs
    #[arg(long, short)]
    pub quiet: bool,
}

/// Output options of a list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A table
    #[default]
    Table,
    /// One JSON document
    Json,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command<V: Verbs = Eager> {
    /// Create, change or repair the cluster
    #[command(alias = "deploy")]
    Up(Up),
    /// Preview the changes `up` would make
    Plan(file::Plan),
    /// Manage the cluster file (skep.toml)
    #[command(subcommand, after_help = "Example: skep file init")]
    File(V::Of<file::File>),
    /// Delete the cluster, or release its existing hosts
    ///
    /// Machines that skep has created are deleted with their data. Existing hosts keep their data.
    #[command(arg = total_timeout())]
    Down(Down),
    /// Stop all machines (not existing hosts)
    #[command(arg = total_timeout())]
    Stop(DryRun),
    /// Start all machines and wait for the swarm
    Start(StartArgs),
    /// Suspend all machines to disk (qemu)
    #[command(arg = total_timeout())]
    Suspend(DryRun),
    /// Resume a suspended cluster
    Resume(StartArgs),
    /// Take and restore off-site backups
    #[command(subcommand, after_help = "Example: skep backup restore --volume shop_data")]
    Backup(V::Of<backup::Backup>),
    /// Save and restore cluster snapshots (qemu)
    #[command(subcommand, after_help = "Example: skep snapshot save good")]
    Snapshot(V::Of<Snapshot>),
    /// Copy the running cluster (qemu)
    Clone(Clone),
    /// Upgrade guest systems and engines, node by node
    Upgrade(upgrade::UpgradeArgs),
    /// Show the status of the cluster
    Status(view::Status),
    /// Show processor, memory, disks and response times
    ///
    /// The view is live on a terminal. In a pipe, or with --format, it is one sample.
    Top(view::Top),
    /// Search or follow the requests at the HTTPS proxy
    #[command(after_help = "Example: skep requests --status 5xx --since 1h")]
    Requests(requests::Requests),
    /// Monitor the swarm in the terminal
    Ui,
    /// Monitor the swarm in a browser
    #[command(arg = total_timeout().requires("deploy").help("Timeout for --deploy"))]
    Dashboard(view::Dashboard),
    /// List clusters
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Set the default cluster
    ///
    /// --name and SKEP_CLUSTER override it.
    Use {
        /// Cluster
        #[arg(value_name = "CLUSTER")]
        chosen: ClusterName,
    },
    /// Log in to a machine or run a command on it
    Ssh(machine::Ssh),
    /// Print a machine's console and engine log
    Logs {
        /// Machine [default: `default`, or the only manager]
        machine: Option<String>,
    },
    /// Check this host's prerequisites
    Doctor(DoctorArgs),
    /// Collect information for a bug report in one file
    ///
    /// Versions, host checks, status, plan, events and logs, without keys, tokens and passwords.
    Support(SupportArgs),
    /// Print variables that connect docker to a machine
    Env(EnvArgs),
    /// Print shell functions and completions
    ///
    /// Defines `dminit NAME`, short for `eval "$(skep env NAME)"`.
    ShellInit {
        /// Shell [default: the current one]
        shell: Option<String>,
    },
    /// Manage machines (docker-machine's commands)
    #[command(
        subcommand,
        after_help = "Example: skep machine create -d ssh --ssh-host 192.0.2.10 web1"
    )]
    Machine(V::Of<machine::Machine>),
    /// Manage CA certificates
    #[command(subcommand, after_help = "Example: skep cert install root.crt")]
    Cert(V::Of<Cert>),
    /// Manage the swarm
    #[command(subcommand, after_help = "Example: skep swarm join-token worker")]
    Swarm(V::Of<swarm::Swarm>),
    /// Manage nodes
    #[command(subcommand, after_help = "Example: skep node drain --wait worker1")]
    Node(V::Of<Node>),
    /// Manage services
    #[command(
        subcommand,
        after_help = "Example: skep service create --name web -p 8080:80 nginx:1.26"
    )]
    Service(V::Of<service::Service>),
    /// Manage secrets
    #[command(subcommand, after_help = "Example: skep secret create password password.txt")]
    Secret(V::Of<objects::Secret>),
    /// Manage configs
    #[command(subcommand, after_help = "Example: skep config create site nginx.conf")]
    Config(V::Of<objects::Config>),
    /// Manage networks
    #[command(subcommand, after_help = "Example: skep network create back")]
    Network(V::Of<network::Network>),
    /// Manage stacks (Compose files)
    #[command(subcommand, after_help = "Example: skep stack deploy -c compose.yaml shop")]
    Stack(V::Of<stack::Stack>),
    /// Test the alerts of a cluster
    #[command(subcommand, after_help = "Example: skep alert test")]
    Alert(V::Of<alert::Alert>),
    /// List scheduled jobs
    #[command(subcommand, after_help = "Example: skep job ls")]
    Job(V::Of<job::Job>),
    /// Manage the volumes of all nodes
    #[command(subcommand, after_help = "Example: skep volume export shop_data -o data.tar")]
    Volume(V::Of<volume::Volume>),
    /// Manage the cluster's registry
    #[command(subcommand, after_help = "Example: skep registry create")]
    Registry(V::Of<registry::Registry>),
    /// Manage images on the machines
    #[command(subcommand, after_help = "Example: skep image load nginx:1.26")]
    Image(V::Of<image::Image>),
    /// Manage the machines' guest systems
    #[command(subcommand, after_help = "Example: skep os ls")]
    Os(V::Of<Os>),
    /// Show the versions of skep and the manager's engine
    Version {
        /// Output format: json, or a Go template
        ///
        /// For example '{{.Server.Version}}'.
        #[arg(long, short, value_name = "FORMAT")]
        format: Option<InspectFormat>,
    },
    /// Print shell completions
    Completions {
        /// Shell
        shell: CompletionShell,
    },
    /// Print the manual page
    Man {
        /// Write a page for each command to this directory
        #[arg(long, value_name = "DIRECTORY")]
        dir: Option<PathBuf>,
    },
}

/// The desired machines.
#[derive(Debug, Args)]
pub struct MachineOptions {
    #[command(flatten)]
    pub given: Given,
    /// Number of managers [default: 1, or unchanged]
    #[arg(long, value_name = "N", value_parser = parse_count, allow_negative_numbers = true)]
    pub managers: Option<usize>,
    /// Number of workers [default: 3, or unchanged]
    #[arg(long, value_name = "N", value_parser = parse_count, allow_negative_numbers = true)]
    pub workers: Option<usize>,
    /// Machine driver: auto, container, qemu or virtualbox
    #[arg(long, default_value = "auto")]
    pub driver: String,
    /// Machines' subnet [default: a free one in 192.168.0.0/16]
    #[arg(long, value_name = "CIDR")]
    pub subnet: Option<Ipv4Net>,
    /// Open a port of 127.0.0.1 to the cluster (repeatable)
    #[arg(long, short, value_name = "[HOST:]PORT[/udp]")]
    pub publish: Vec<Port>,
    /// Memory per machine, in MB or with a unit [default: qemu 1G, container no limit]
    #[arg(long, value_name = "SIZE")]
    pub memory: Option<Bytes>,
    /// Processors per machine [default: qemu 1 emulated or 2, container no limit]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub cpus: Option<u32>,
    /// Maximum disk size per machine (qemu) [default: 20G]
    #[arg(long, value_name = "SIZE")]
    pub disk_size: Option<Bytes>,
    /// Mount a host directory on every machine (repeatable)
    #[arg(long, value_name = "HOST:MACHINE[:ro]")]
    pub mount: Vec<Mount>,
    /// QEMU program [default: qemu-system-… on the PATH]
    #[arg(long, value_name = "PATH", help_heading = "Driver qemu")]
    pub qemu_binary: Option<PathBuf>,
    /// Accelerator: auto, kvm, hvf or tcg (emulation)
    #[arg(long, default_value = "auto", help_heading = "Driver qemu")]
    pub accel: String,
    /// Network between machines: private or bridge=NAME [default: private]
    #[arg(long, value_name = "SEGMENT", help_heading = "Driver qemu")]
    pub network: Option<String>,
    /// Boot new machines instead of using a template
    #[arg(long, help_heading = "Driver qemu")]
    pub cold: bool,
}

/// `skep down`
#[derive(Debug, Args)]
pub struct Down {
    /// Skip confirmation
    ///
    /// Without a terminal, the cluster is always deleted without a question.
    #[arg(long, short)]
    pub yes: bool,
    /// Only remove the services
    #[arg(long)]
    pub services_only: bool,
    /// Remove the swarm, but keep machines, images and volumes
    #[arg(long, conflicts_with = "services_only")]
    pub keep_machines: bool,
    #[command(flatten)]
    pub dry: DryRun,
}

/// `skep up`
#[derive(Debug, Args)]
pub struct Up {
    #[command(flatten)]
    pub which: file::FileSelection,
    /// Preview the changes without making them
    #[arg(long, conflicts_with = "from")]
    pub dry_run: bool,
    /// Skip confirmation
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub machines: MachineOptions,
    /// Engine version for all machines, or one (repeatable)
    ///
    /// `skep os versions` lists them. `skep upgrade` changes existing machines.
    #[arg(long, value_name = "[MACHINE=]VERSION", value_parser = upgrade::parse_version)]
    pub engine_version: Vec<upgrade::VersionArg>,
    /// Trust a CA certificate on every machine (repeatable)
    ///
    /// PEM, a PEM bundle or DER.
    #[arg(long = "ca-certificate", value_name = "FILE")]
    pub ca_certificates: Vec<PathBuf>,
    /// Timeout for machines to become ready
    #[arg(long, value_parser = parse_timeout, default_value = "5m", value_name = "TIME", env = TIMEOUT_VARIABLE, hide_env_values = true)]
    pub timeout: Duration,
    /// Create a registry, as `skep registry create` does
    #[arg(long)]
    pub registry: bool,
    /// Also build the services that have an image
    ///
    /// Without any service to build, the same as --build-guest.
    #[arg(long)]
    pub build: bool,
    /// Deploy the tags that have moved in their registries
    #[arg(long)]
    pub pull: bool,
    /// Build the guest system instead of downloading it
    #[arg(long)]
    pub build_guest: bool,
    /// Apply changed files and print logs until Ctrl-C
    #[arg(long, conflicts_with_all = ["dry_run", "new_swarm"])]
    pub watch: bool,
    /// Create a new cluster from a snapshot
    ///
    /// CLUSTER/SNAPSHOT copies a snapshot of another cluster.
    #[arg(long, value_name = "SNAPSHOT")]
    pub from: Option<String>,
    /// Let the copy of a snapshot connect to the outside
    #[arg(long, requires = "from")]
    pub allow_outgoing: bool,
    /// Replace a swarm whose managers are all lost
    ///
    /// The remaining nodes leave the old swarm, which stops their tasks.
    #[arg(long)]
    pub new_swarm: bool,
    /// Keep a new machine that fails to start
    ///
    /// By default it is removed, and its log is kept.
    #[arg(long)]
    pub keep_failed: bool,
    /// Continue without existing hosts that are down
    ///
    /// The next `skep up` after a host's return sends it its images and files.
    #[arg(long)]
    pub skip_down_hosts: bool,
    /// Allow a new writer of a volume beside an old one
    ///
    /// By default, skep refuses to start a service on a volume to which a container or another stack writes.
    #[arg(long)]
    pub allow_second_writer: bool,
    /// Let services start without data that they had
    #[arg(long)]
    pub accept_data_loss: bool,
}

/// `skep start`, `skep resume`
#[derive(Debug, Args)]
pub struct StartArgs {
    #[command(flatten)]
    pub dry: DryRun,
    /// Timeout for machines to become ready
    #[arg(long, value_parser = parse_timeout, default_value = "5m", value_name = "TIME", env = TIMEOUT_VARIABLE, hide_env_values = true)]
    pub timeout: Duration,
}

/// `skep doctor`
#[derive(Debug, Args)]
pub struct DoctorArgs {
    #[command(flatten)]
    pub machines: MachineOptions,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    pub format: Format,
}

/// `skep support`
#[derive(Debug, Args)]
pub struct SupportArgs {
    /// New archive [default: skep-support-TIME.tar.gz]
    pub file: Option<PathBuf>,
}

/// `dminit`, the shell function that `skep shell-init` defines: `skep env`, evaluated.
#[derive(Debug, Parser)]
#[command(name = "dminit")]
pub struct Dminit {
    #[command(flatten)]
    pub global: Global,
    #[command(flatten)]
    pub env: EnvArgs,
}

/// A role on the command line.
fn role_parser() -> impl TypedValueParser<Value = Role> {
    let words = ["worker", "manager"].map(|word| PossibleValue::new(word).help(word));
    PossibleValuesParser::new(words)
        .map(|word| if word == "manager" { Role::Manager } else { Role::Worker })
}

/// An availability on the command line.
fn availability_parser() -> impl TypedValueParser<Value = Availability> {
    PossibleValuesParser::new([
        PossibleValue::new("active").help("Accept new tasks"),
        PossibleValue::new("pause").help("Keep running tasks, accept no new ones"),
        PossibleValue::new("drain").help("Move running tasks to other nodes"),
    ])
    .map(|word| word.to_ascii_lowercase().into())
}

fn progress_parser() -> impl TypedValueParser<Value = Progress> {
    PossibleValuesParser::new(Progress::WORDS).try_map(|word| word.parse::<Progress>())
}

fn parse_count(text: &str) -> Result<usize, String> {
    text.parse().map_err(|_| "use a number of machines: 0, 1, 2, …".to_owned())
}

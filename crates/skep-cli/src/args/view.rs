//! `skep status`, `skep top` and `skep dashboard`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use super::format::ListFormat;

/// `skep status`
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct Status {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    pub format: StatusFormat,
    /// Only print names
    #[arg(long, short)]
    pub quiet: bool,
    /// Monitor continuously, as `skep ui` does
    #[arg(long, conflicts_with_all = ["format", "quiet"])]
    pub watch: bool,
    /// Also check certificates, disks, services and backups
    #[arg(long, conflicts_with = "watch")]
    pub check: bool,
    /// Fail if the last backup is older
    #[arg(long, value_name = "DURATION", requires = "check", value_parser = humantime::parse_duration)]
    pub max_backup_age: Option<std::time::Duration>,
}

/// Output format of the status.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum StatusFormat {
    /// A table
    #[default]
    Table,
    /// One JSON document
    Json,
    /// A drawing of nodes and tasks
    Svg,
    /// Metrics for Prometheus
    Openmetrics,
}

/// `skep top`
#[derive(Debug, Clone, Args)]
pub struct Top {
    /// Show only one table
    #[arg(long, value_enum, value_name = "ROWS")]
    pub by: Option<TopRows>,
    /// Output format: table, json or a Go template
    ///
    /// A template is applied to each service, or to the rows of --by; 'table TEMPLATE' adds a header.
    #[arg(long)]
    pub format: Option<ListFormat>,
}

/// The rows of a table of `skep top`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TopRows {
    /// Services, with the sum of their tasks
    #[value(alias = "services")]
    Service,
    /// Tasks
    #[value(alias = "tasks")]
    Task,
    /// Nodes, with their disks
    #[value(alias = "nodes")]
    Node,
    /// Routes of the HTTPS proxy
    #[value(alias = "routes")]
    Route,
}

/// `skep dashboard`
#[derive(Debug, Clone, Default, Args)]
pub struct Dashboard {
    /// Port [default: a free one; 8443 with --deploy]
    #[arg(long, short, value_name = "PORT")]
    pub port: Option<u16>,
    /// Allow changes and shells from the page
    #[arg(long)]
    pub allow_changes: bool,
    /// Serve /metrics to all users of this host
    #[arg(long, conflicts_with = "deploy")]
    pub open_metrics: bool,
    /// Measure a service's responses for /metrics (repeatable)
    #[arg(long, value_name = "SERVICE")]
    pub probe: Vec<String>,
    /// Run the dashboard in the swarm, with TLS and a password
    #[arg(long)]
    pub deploy: bool,
    /// Remove the deployed dashboard
    #[arg(long, conflicts_with_all = ["deploy", "port", "allow_changes", "open_metrics", "probe"])]
    pub remove: bool,
    /// Certificate and password digest of the deployed dashboard
    #[arg(long, hide = true, requires = "title")]
    pub entry: Option<PathBuf>,
    /// Title of the deployed dashboard
    #[arg(long, hide = true)]
    pub title: Option<String>,
}

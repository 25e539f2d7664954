//! `skep requests`

use std::time::Duration;

use clap::Args;
use skep_cluster::proxy::request_log::Statuses;

use super::{
    format::ListFormat,
    service::{Tail, parse_tail},
};

/// `skep requests`
#[derive(Debug, Clone, Args)]
pub struct Requests {
    /// Host name, path, URL or service [default: all]
    #[arg(value_name = "ROUTE")]
    pub route: Option<String>,
    /// Only these statuses: 404, 5xx (repeatable)
    #[arg(long, value_delimiter = ',')]
    pub status: Vec<Statuses>,
    /// Only requests that took longer: 500ms, 2s
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    pub slower_than: Option<Duration>,
    /// Start time: 2026-01-02T13:23:37Z, or an age such as 42m
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Number of requests, or all [default: 50; all with --since]
    #[arg(long, value_parser = parse_tail, value_name = "COUNT")]
    pub tail: Option<Tail>,
    /// Print new requests as they end
    #[arg(long, short)]
    pub follow: bool,
    /// Output format: table, json or a Go template
    #[arg(long, default_value = "table")]
    pub format: ListFormat,
}

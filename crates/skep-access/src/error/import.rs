//! Errors of importing machines from docker-machine.

use std::{io, path::PathBuf};

use skep_guest::GuestError;
use skep_machine::none::UrlError;
use skep_model::{Advice, Advise, ClusterName, NameError, Setting};

/// The supported version of docker-machine's `config.json`.
pub const VERSION: u64 = 3;

/// Why a docker-machine store, or an entry of it, cannot be imported.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    #[error(
        "{} is not a docker-machine store: it has no directory `machines`",
        .from.display()
    )]
    NoStore { from: PathBuf },
    #[error("{} is not a docker-machine store: {source}", .from.display())]
    NoEntries { from: PathBuf, source: io::Error },
    #[error("machine {machine} not found in {}: it has {}", .from.display(), format_names(.known))]
    NoMachine { machine: String, from: PathBuf, known: Vec<String> },
    #[error(
        "cluster {cluster} already has a machine of that name: import it under another name with \
         `--as {entry}=OTHER`"
    )]
    Exists { cluster: ClusterName, entry: String },
    #[error("{source}; import it under a valid name with `--as {entry}={}`", .source.suggested().unwrap_or("OTHER"))]
    Name { entry: String, source: NameError },
    #[error("cluster {cluster} has reached the limit of machines")]
    Full { cluster: ClusterName },
    #[error("it is not a directory")]
    NoDirectory,
    #[error("cannot read it: {0}")]
    Closed(#[source] io::Error),
    #[error("it has no config.json: its creation was interrupted")]
    NoConfig,
    #[error("its config.json cannot be read: {0}")]
    Unreadable(#[source] io::Error),
    #[error(transparent)]
    Config(#[from] ReadError),
    #[error("its config.json is that of a machine called {name}")]
    OtherMachine { name: String },
    #[error("unsupported driver {driver}: only virtualbox, generic and none can be imported")]
    Driver { driver: String },
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error(transparent)]
    User(#[from] GuestError),
    #[error("it has no address")]
    NoAddress,
    #[error("it has no address because it is off: start it with docker-machine, then import it")]
    Off,
    #[error("invalid network `{text}`")]
    Network { text: String },
    #[error("its private key is neither at {written} nor next to its config.json")]
    NoKey { written: String },
    #[error("its private key {}: {source}", .path.display())]
    Key { path: PathBuf, source: io::Error },
}

impl Advise for ImportError {
    fn advice(&self) -> Option<Advice> {
        match self {
            Self::NoStore { .. } | Self::NoEntries { .. } => {
                Some(Advice::set("set its location with {}", [Setting::ImportFrom]))
            }
            Self::Driver { .. } => Some(Advice::TakeOverSsh),
            _ => None,
        }
    }
}

fn format_names(names: &[String]) -> String {
    if names.is_empty() { "none".into() } else { names.join(", ") }
}

/// Why a `config.json` cannot be read. Messages do not quote values that may be secret.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    #[error("its config.json is empty: its creation was interrupted")]
    Empty,
    #[error("its config.json is damaged at line {line}, column {column}")]
    Damaged { line: usize, column: usize },
    #[error("its config.json has an unknown format (line {line}, column {column}: {found})")]
    Unexpected {
        line: usize,
        column: usize,
        /// The type that was found.
        found: String,
    },
    #[error(
        "its config.json has version {version}, but only {} is supported: run `docker-machine ls` \
         of version 0.5.5 or later to update it",
        VERSION
    )]
    Version { version: u64 },
    #[error("invalid {port} of its {of}")]
    Port { port: u64, of: &'static str },
    #[error("its address `{text}` is not an IPv4 address")]
    Address { text: String },
}

impl From<serde_json::Error> for ReadError {
    fn from(error: serde_json::Error) -> Self {
        let line = error.line();
        let column = error.column();
        match error.classify() {
            serde_json::error::Category::Data => {
                ReadError::Unexpected { line, column, found: describe_json_error(&error) }
            }
            _ => ReadError::Damaged { line, column },
        }
    }
}

/// Describes an error by the type that was found, without the value, which may be secret.
fn describe_json_error(error: &serde_json::Error) -> String {
    let text = error.to_string();
    if text.starts_with("missing field") {
        return text.split(" at line").next().unwrap_or_default().to_owned();
    }
    let kinds = ["null", "boolean", "integer", "floating point", "string", "sequence", "map"];
    let found = text.strip_prefix("invalid type: ");
    let kind = kinds.into_iter().find(|kind| found.is_some_and(|found| found.starts_with(kind)));
    kind.map_or_else(|| "an unexpected value".into(), |kind| format!("an unexpected {kind}"))
}

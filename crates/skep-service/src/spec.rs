//! The options of a service: parses the values of docker's flags and writes them as JSON.
//!
//! Each value is a type with [`FromStr`](std::str::FromStr), whose error has the text and a fix.
//! [`Options`] holds them all. [`ServiceCreate`] produces the JSON of a new service,
//! [`ServiceUpdate`] edits the JSON that an engine returned, and only the named fields.
//!
//! Forms and defaults are those of the docker CLI 26.1 (`cli/command/service/opts.go`,
//! `update.go`); fields are those of the Docker Engine API's `ServiceSpec`.
//!
//! **Start reading** at [`ServiceCreate::spec`] and `ServiceUpdate::apply`.

pub mod attached;
mod command;
pub mod container;
pub mod create;
mod edit;
pub mod env;
pub mod error;
mod fields;
pub mod image;
mod json;
#[cfg(feature = "stacks")]
pub(crate) mod limits;
pub mod mount;
pub mod number;
pub mod options;
mod policy;
pub mod port;
pub mod update;
pub mod value;
mod value_error;
pub mod words;

use std::collections::BTreeMap;

pub use attached::{Attachment, FileReference};
pub use container::{CredentialSpec, GenericResource, Host, Preference, Ulimit};
pub use create::{NewMode, ServiceCreate};
pub use error::SpecError;
pub use mount::{BindOptions, DriverConfig, Mount, TmpfsOptions, VolumeOptions};
pub use options::{Health, Options, Removals, Resources, Restart, Rollout, Swapping};
pub use port::Ports;
pub use update::ServiceUpdate;
pub use value::{Cpus, KeyValue, Label, Memory, PositiveSpan, Ratio, Span, Swap};
pub use value_error::ValueError;
pub use words::Words;

/// The IDs of objects that options refer to, by their names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resolved {
    pub networks: BTreeMap<String, String>,
    pub secrets: BTreeMap<String, String>,
    pub configs: BTreeMap<String, String>,
}

/// Whether a `ServiceSpec` describes a job.
#[cfg(feature = "stacks")]
pub(crate) fn is_job(spec: &serde_json::Value) -> bool {
    ["ReplicatedJob", "GlobalJob"].iter().any(|mode| !spec["Mode"][mode].is_null())
}

#[cfg(test)]
mod tests;

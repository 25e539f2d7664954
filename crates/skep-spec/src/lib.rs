//! The desired state of a cluster, and the file `skep.toml` that describes it.
//!
//! ```no_run
//! use skep_spec::ClusterFile;
//!
//! /// Returns the names of the stacks in a cluster file.
//! fn list_stacks() -> Result<Vec<String>, Box<dyn std::error::Error>> {
//!     Ok(ClusterFile::read("skep.toml")?.content().stack.keys().cloned().collect())
//! }
//! ```
//!
//! [`file`](mod@file) is the format. [`ClusterFile`] reads a file with all that it names, and converts it to a
//! [`ClusterSpec`]. Omitted values stay as they are in the cluster. [`file::Editor`] changes a file.
//!
//! **Never here:** changing a cluster, or comparing it with the desired state.
//!
//! **Start reading** at [`ClusterSpec`].

mod cluster;
mod discover;
mod environment;
pub mod file;
mod load;
mod origin;
mod project;
mod protection;
#[doc(hidden)]
pub mod secrets;
mod user;

pub use self::{
    cluster::{Certificates, ClusterSpec, Nodes, resolve_mounts},
    discover::{Description, describe_directory, find_nearest, inspect_directory},
    environment::{describe_hosts, find_environment, name_environment},
    load::ClusterFile,
    origin::{find_other_origin, record_origin},
    protection::{is_protected, record_protection},
    user::UserEnvironment,
};
#[doc(hidden)]
pub use self::{
    environment::{is_from_own_file, list_environments},
    load::{encrypted::resolve_path, hosts::HostCache},
    origin::find_origin,
    project::add_project_keys,
    protection::set_protection,
};

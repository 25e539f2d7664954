//! Output about services, tasks and nodes in the docker CLI's format.
//!
//! Sources: the formatters under `cli/command` of docker/cli 26.1 and the durations and sizes of
//! github.com/docker/go-units. `tests/tests/conformance` compares the output of both programs.

pub mod change_words;
mod docker_json;
mod fields;
pub mod go_types;
pub mod inspect;
#[doc(hidden)]
pub mod job_ls;
pub mod list;
pub mod node_ls;
pub mod node_pretty;
pub mod object_pretty;
pub mod objects_ls;
#[cfg(feature = "cluster")]
#[doc(hidden)]
pub mod requests;
pub mod service_ls;
pub mod service_pretty;
pub mod stack_ls;
pub mod stack_plan;
pub mod task_ps;
mod units;
#[cfg(feature = "ui")]
#[doc(hidden)]
pub mod usage;
pub mod version;

pub use docker_json::docker_json;
pub use units::{ago, bytes_size};

//! The data of service and task lists, in the docker CLI's order.
//!
//! Only the displayed fields of a task are read, so that thousands of them need little memory.
//! Source of the columns: `cli/command/service` and `cli/command/task` of docker/cli 26.1.

mod image;
mod ports;
mod service;
mod task;

pub use image::familiar;
pub use ports::{PortRange, merged};
pub use service::ServiceRow;
pub use task::{Names, TaskRow};

use std::collections::HashMap;

use crate::api::{Id, Node};

/// The name that an operator assigned to a node, else its host name.
fn display_name(node: Node) -> (Id, String) {
    (node.id, if node.name.is_empty() { node.hostname } else { node.name })
}

/// The name for an ID, or the ID itself.
fn name_of(id: &Id, names: &HashMap<Id, String>) -> String {
    let name = names.get(id).filter(|name| !name.is_empty());
    name.cloned().unwrap_or_else(|| id.as_str().to_owned())
}

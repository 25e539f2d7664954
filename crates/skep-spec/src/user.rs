//! What a cluster file takes from its user.

use std::{collections::BTreeMap, path::Path};

/// The parts of the user's environment that a cluster file can refer to.
#[derive(Debug, Clone, Copy)]
pub struct UserEnvironment<'a> {
    /// The variables for Compose files, and those that lead to the credentials of `docker login`.
    pub variables: &'a BTreeMap<String, String>,
    /// The directory for `~` in the configuration of `ssh`.
    pub home_directory: Option<&'a Path>,
}

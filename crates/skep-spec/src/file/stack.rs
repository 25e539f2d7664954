//! The tables `[stack.NAME]`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::written::is_default;

/// A stack in a cluster file.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[schemars(rename = "Stack")]
pub(crate) struct WrittenStack {
    /// Its Compose files. Later files override earlier ones.
    pub(crate) compose: Vec<PathBuf>,
    /// Whether the files mean what they do for `docker stack deploy`, or for `docker compose`.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = "stack"))]
    pub(crate) rules: WrittenRules,
    /// Whether to ignore keys that swarms do not support.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = false))]
    pub(crate) ignore_unsupported: bool,
    /// Files with variables for the Compose files. The environment takes precedence.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) env_file: Vec<PathBuf>,
    /// The active profiles.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) profiles: Vec<String>,
    /// Whether to build services that have both `build` and `image`. Those without `image` are always built.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = false))]
    pub(crate) build: bool,
    /// Whether services with one task stay on the node that has their local volumes.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = true))]
    pub(crate) pin_volumes: Option<bool>,
    /// Whether the nodes get the credentials of `docker login`, to pull private images.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("default" = false))]
    pub(crate) registry_auth: bool,
    /// Whether read-only binds of the project's files are copied to nodes that have no mount of them. Default: unless a
    /// node has that path.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) copy_binds: Option<bool>,
}

/// The program whose reading of Compose files counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "Rules")]
pub(crate) enum WrittenRules {
    #[default]
    Stack,
    Compose,
}

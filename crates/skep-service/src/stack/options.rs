//! The caller's choices for reading Compose files.

/// How to treat keys that swarm services do not support, for example `privileged`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Unsupported {
    /// They are errors.
    #[default]
    Refused,
    /// They are ignored, each with a warning.
    Ignored,
}

/// Which program decides what a file means, where the two differ.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rules {
    /// `docker stack deploy`, so that both can update the same stack.
    #[default]
    Stack,
    /// `docker compose`: its merges, env files, host names and restarts.
    Compose,
}

/// Options of [`Project::load_with_workflow`](super::Project::load_with_workflow).
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct LoadOptions {
    pub unsupported: Unsupported,
    /// Whether services that have an `image` are built, too.
    pub builds_all: bool,
    /// Whether `develop.watch` is read.
    pub watches: bool,
    pub rules: Rules,
    /// Whether only this host reaches the nodes. With [`Rules::Compose`], they then publish the ports of 127.0.0.1.
    pub has_private_nodes: bool,
    /// Whether the user has named a file called `.env` among the stack's env files.
    pub(super) names_default_env: bool,
    /// Whether keys cause no warning if a service works the same without them, such as `expose` and `version`.
    pub omits_harmless_notes: bool,
}

impl From<Unsupported> for LoadOptions {
    fn from(unsupported: Unsupported) -> Self {
        Self { unsupported, ..Self::default() }
    }
}

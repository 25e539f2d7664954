//! Errors in service options.

use skep_engine::ApiVersion;

/// Invalid service options. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SpecError {
    #[error("{one} and {other} cannot be combined")]
    Excludes { one: &'static str, other: &'static str },
    /// An option that needs another one.
    #[error("{one} needs {other}")]
    Needs { one: &'static str, other: &'static str },
    /// An option for services of another mode, with docker's message.
    #[error("{option} can only be used with {modes} mode")]
    Mode { option: &'static str, modes: &'static str },
    /// Jobs do not support rolling updates. The message is docker's.
    #[error("update and rollback configuration is not supported for jobs")]
    JobRollout,
    /// Only the scheduler gives a scheduled job its task.
    #[error("a scheduled job can only be scaled to 0, which stops its current run")]
    ScheduledReplicas,
    #[error("duplicate {what}: {name}")]
    Duplicate { what: &'static str, name: String },
    #[error("{count} ports exceed the limit of {}", crate::spec::port::MAX_PORTS)]
    Ports { count: usize },
    /// An entry to remove does not exist.
    #[error("the service has no {what} {name}")]
    NotThere { what: &'static str, name: String },
    /// A port to remove is not published, or with other settings.
    #[error("the service publishes no port {port}{}", published_text(.published))]
    NotPublished {
        /// As `target=80,mode=host`.
        port: String,
        /// The published ports, in the format of `--publish-rm`.
        published: Vec<String>,
    },
    /// The service is already attached to this network. The message is docker's.
    #[error("service is already attached to network {network}")]
    Attached { network: String },
    /// The engine is too old for the option, and would silently ignore it.
    #[error("{option} needs engine API {needed} or newer; this engine has {found}")]
    Api { option: &'static str, needed: ApiVersion, found: ApiVersion },
}

fn published_text(published: &[String]) -> String {
    match published {
        [] => ": it publishes none".into(),
        ports => format!(": it publishes {}", ports.join(" and ")),
    }
}

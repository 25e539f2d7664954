//! Errors of operations on services.

use skep_engine::EngineError;

use crate::{kind::Kind, spec::SpecError};

/// Why an operation on services failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServiceError {
    /// The request to the engine failed.
    #[error("cannot {action}")]
    Engine {
        action: &'static str,
        #[source]
        source: EngineError,
    },
    /// The object does not exist. The text begins like docker's.
    #[error("no such {kind}: {name}")]
    Unknown { kind: Kind, name: String },
    /// Several begin so.
    #[error("{kind} {name} is ambiguous ({} matches found: {}); give the whole ID", .matches.len(), .matches.join(", "))]
    Ambiguous {
        kind: Kind,
        /// A prefix of several IDs.
        name: String,
        /// Names and IDs of the matching objects.
        matches: Vec<String>,
    },
    /// The request is invalid. Nothing was changed.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// Another service publishes the port. Nothing was changed.
    #[error("port {port}/{protocol} is published by service {service} already")]
    PortInUse {
        port: u16,
        /// `tcp`
        protocol: String,
        service: String,
    },
    /// The registry reports that the image does not exist, or not for this user.
    #[error("cannot get image {image}: its registry responded: {message}")]
    NoImage { image: String, message: String, denied: bool },
    /// The engine's response lacks a documented field.
    #[error("the engine's answer to \"{action}\" has no {field}")]
    Answer { action: &'static str, field: &'static str },
    /// Other clients keep changing the service. The text ends like the engine's message.
    #[error(
        "service {service} was changed by other processes {times} times in a row: update out of \
         sequence"
    )]
    OutOfSequence { service: String, times: u32 },
    #[error("no such node: {name}")]
    NoNode { name: String },
    /// Neither a service nor a task matches. The text is docker's.
    #[error("no such task or service: {name}")]
    NoLog { name: String },
    /// The swarm has ended a command, for example because its node went down.
    #[error("the swarm stopped the task on node {node} before its command ended")]
    Stopped { node: String },
    /// The swarm has not done in time what the next change of a service depends on.
    #[error("service {service} is not ready after {} s: {reason}", .waited.as_secs())]
    Late { service: String, waited: std::time::Duration, reason: String },
}

impl ServiceError {
    /// Converts an engine's error, for [`Result::map_err`].
    pub(crate) fn of(action: &'static str) -> impl FnOnce(EngineError) -> Self {
        move |source| ServiceError::Engine { action, source }
    }

    /// Whether the engine is not a manager of a swarm, so that another one must be queried.
    pub fn is_not_a_manager(&self) -> bool {
        matches!(self, ServiceError::Engine { source, .. } if source.is_not_a_manager())
    }

    /// Whether the work was cancelled.
    pub fn is_cancelled(&self) -> bool {
        matches!(self, ServiceError::Engine { source: EngineError::Cancelled { .. }, .. })
    }
}

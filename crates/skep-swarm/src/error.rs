//! Errors of operations on a swarm.

use std::{fmt, time::Duration};

use skep_engine::EngineError;
use skep_model::Advise;

use crate::{cause::Cause, local_state::LocalNodeState, node::NodeId, pool::PoolError};

/// Why an operation on a swarm failed. Contains no join tokens.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SwarmError {
    #[error("cannot {action}: {cause}; {}", .cause.fix())]
    Refused {
        /// The attempted action: `join the swarm`.
        action: &'static str,
        cause: Cause,
        /// The engine's message, with method, path and status.
        #[source]
        source: EngineError,
    },
    /// The engine would refuse this, so a preview does.
    #[error("cannot {action}: {cause}; {}", .cause.fix())]
    Foreseen { action: &'static str, cause: Cause },
    /// The request to the engine failed for another reason.
    #[error("cannot {action}")]
    Engine {
        action: &'static str,
        #[source]
        source: EngineError,
    },
    /// The node is in another swarm.
    #[error(
        "cannot join the swarm: the node is already {node} of another swarm; choose another node, \
         or demote it there and let it leave first"
    )]
    OtherSwarm { node: NodeId },
    /// The engine belongs to a swarm but cannot participate. It may be a manager of this swarm, so
    /// nothing was changed.
    #[error("cannot {action}: {}", stuck_text(*.state, .reason))]
    Stuck {
        action: &'static str,
        state: LocalNodeState,
        /// The engine's message; may be empty.
        reason: String,
    },
    #[error("{wrong}")]
    Setting { wrong: String },
    #[error("cannot rotate because autolock is not turned on")]
    NotAutolocked,
    /// The join timed out.
    #[error(
        "cannot join the swarm at {remotes}: no success within {} s: {reason}; {}",
        .deadline.as_secs_f32(), Cause::ManagerUnreachable.fix()
    )]
    JoinDeadline {
        remotes: String,
        deadline: Duration,
        /// The last observed state.
        reason: String,
    },
    #[error("node `{selector}` not found in the swarm; {}", format_candidates("it has ", .candidates))]
    UnknownNode { selector: String, candidates: Vec<Candidate> },
    #[error("node `{selector}` is ambiguous: {}; use the ID", format_candidates("", .candidates))]
    AmbiguousNode { selector: String, candidates: Vec<Candidate> },
    #[error("not ready within {} s: {}", .deadline.as_secs_f32(), .waiting.join("; "))]
    NotReady {
        deadline: Duration,
        /// The nodes that are not ready, with their reasons.
        waiting: Vec<String>,
    },
    #[error("waiting for the nodes was interrupted: {}", .waiting.join("; "))]
    Cancelled { waiting: Vec<String> },
    #[error("cannot initialize a swarm")]
    Pool(#[from] PoolError),
    /// The engine's response lacks a documented field.
    #[error("cannot {action}: the engine's answer has no `{field}`")]
    Incomplete { action: &'static str, field: &'static str },
}

/// A node's name in errors: `worker1 (ftfe9mcppc96, Ready)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub hostname: String,
    pub id: NodeId,
    pub state: String,
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}, {})", self.hostname, self.id.short(), self.state)
    }
}

fn format_candidates(before: &str, candidates: &[Candidate]) -> String {
    if candidates.is_empty() {
        return "it has none".to_owned();
    }
    let names: Vec<String> = candidates.iter().map(ToString::to_string).collect();
    format!("{before}{}", names.join(", "))
}

fn stuck_text(state: LocalNodeState, reason: &str) -> String {
    let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    match state {
        LocalNodeState::Locked => format!("{}; {}", Cause::Locked, Cause::Locked.fix()),
        LocalNodeState::Error if Cause::of(&reason) == Some(Cause::CertificatesExpired) => {
            format!("{}; {}", Cause::CertificatesExpired, Cause::CertificatesExpired.fix())
        }
        LocalNodeState::Error => format!(
            "the node failed to take part in its swarm{reason}; start the swarm's other managers, \
             or restart the node's engine to retry"
        ),
        LocalNodeState::Pending => format!(
            "the node has not found its swarm's managers yet{reason}; start the swarm's other \
             managers"
        ),
        LocalNodeState::Active | LocalNodeState::Inactive => {
            format!("the node's swarm state is {state}{reason}")
        }
    }
}

impl Advise for SwarmError {}

impl SwarmError {
    /// Converts an engine's error during `action`.
    pub(crate) fn of(action: &'static str, source: EngineError) -> Self {
        match source.api().and_then(|(_, message)| Cause::of(message)) {
            Some(cause) => SwarmError::Refused { action, cause, source },
            None => SwarmError::Engine { action, source },
        }
    }

    /// The cause, if known.
    pub fn cause(&self) -> Option<Cause> {
        match self {
            SwarmError::Refused { cause, .. } | SwarmError::Foreseen { cause, .. } => Some(*cause),
            SwarmError::Stuck { state: LocalNodeState::Locked, .. } => Some(Cause::Locked),
            _ => None,
        }
    }

    /// Whether the same operation may succeed soon.
    pub fn may_pass(&self) -> bool {
        match self {
            SwarmError::Refused { cause, .. } => cause.may_pass(),
            SwarmError::Engine { source, .. } => source.may_pass(),
            _ => false,
        }
    }
}

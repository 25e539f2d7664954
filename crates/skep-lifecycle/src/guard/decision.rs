//! Decisions of the guard.

use skep_access::ClusterError;
use skep_model::{Advice, Events, Reason};

/// How machines become unavailable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Loss {
    /// Permanently. A manager is demoted first, and leaves the swarm.
    Remove,
    /// Until they are started again.
    Stop,
    /// Briefly: the machines or their engines restart.
    Restart,
}

/// Whether machines may be removed, stopped or restarted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum GuardDecision {
    /// Allowed.
    #[default]
    Fine,
    Warn(Reason),
    Refuse {
        reason: Reason,
        /// What to do instead, or first.
        fix: Advice,
    },
}

impl GuardDecision {
    /// Combines two decisions. A refusal takes precedence over a warning.
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (GuardDecision::Fine, one) | (one, GuardDecision::Fine) => one,
            (GuardDecision::Warn(one), GuardDecision::Warn(other)) => {
                GuardDecision::Warn(one.and(other))
            }
            (GuardDecision::Warn(_), refused) | (refused, GuardDecision::Warn(_)) => refused,
            (
                GuardDecision::Refuse { reason, fix },
                GuardDecision::Refuse { reason: other, fix: other_fix },
            ) => GuardDecision::Refuse {
                reason: reason.and(other),
                fix: if fix == other_fix { fix } else { Advice::All(vec![fix, other_fix]) },
            },
        }
    }

    /// Returns a refusal as an error. Warns of one that is forced.
    pub(super) fn enforce(self, force: bool, events: &Events) -> Result<(), ClusterError> {
        match self {
            GuardDecision::Fine => {}
            GuardDecision::Refuse { reason, fix } if !force => {
                return Err(ClusterError::Guarded { reason, fix });
            }
            GuardDecision::Warn(text) | GuardDecision::Refuse { reason: text, .. } => {
                events.warn("", text);
            }
        }
        Ok(())
    }

    pub(super) fn refuse(reason: impl Into<Reason>, fix: impl Into<Advice>) -> Self {
        GuardDecision::Refuse { reason: reason.into(), fix: fix.into() }
    }
}

/// The consequence of losing a swarm's last manager.
pub(super) const SWARM_GONE: &str =
    "the swarm with its services, networks, configs and secrets is lost";

//! Unlocks managers, and reads or replaces the unlock key.
//!
//! With autolock, a manager's keys are encrypted on its disk. After an engine restart the manager
//! is *locked*: it does not participate or respond to swarm requests, but it holds the swarm's
//! state. It must not leave, or this state is lost.

use std::time::Duration;

use secrecy::{ExposeSecret, SecretString};
use serde_json::{Value, json};
use skep_engine::EngineError;
use tokio_util::sync::CancellationToken;

use crate::{Swarm, error::SwarmError, local_state::LocalNodeState, spec::is_autolocked};

const UNLOCK: &str = "unlock the swarm";
const KEY: &str = "fetch the unlock key";
const ROTATE: &str = "rotate the unlock key";

/// Timeout for an unlocked manager to participate. An election takes up to 20 s.
pub const UNLOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of unlocking a manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unlocked {
    Ready,
    /// The key was correct, but a quorum of managers is still missing.
    Waiting,
}

impl Swarm {
    /// Unlocks a manager. Its engine responds once there is a leader; if most managers are locked,
    /// that needs several of them, so unlock them in parallel.
    ///
    /// # Errors
    /// [`SwarmError::Refused`], with [`Cause::WrongKey`](crate::Cause::WrongKey) or
    /// [`Cause::NotLocked`](crate::Cause::NotLocked); [`SwarmError::Engine`].
    pub async fn unlock(
        &self,
        key: &SecretString,
        patience: Duration,
        cancel: &CancellationToken,
    ) -> Result<Unlocked, SwarmError> {
        let body = json!({"UnlockKey": key.expose_secret()});
        let engine = self.engine.with_deadline(patience);
        let late = match engine.post_json("/swarm/unlock", &[], &body, cancel).await {
            Ok(_) => return Ok(Unlocked::Ready),
            Err(error @ EngineError::Deadline { .. }) => error,
            Err(error) => return Err(SwarmError::of(UNLOCK, error)),
        };
        // The node ID is encrypted with the key, so a node that reports it is unlocked.
        let local = self.local(cancel).await?;
        match local.state {
            LocalNodeState::Active => Ok(Unlocked::Ready),
            LocalNodeState::Pending if local.node.is_some() => Ok(Unlocked::Waiting),
            _ => Err(SwarmError::of(UNLOCK, late)),
        }
    }

    /// The swarm's unlock key; `None` if autolock is disabled.
    ///
    /// # Errors
    /// [`SwarmError::Refused`] if this node is not a manager; [`SwarmError::Engine`].
    pub async fn unlock_key(
        &self,
        cancel: &CancellationToken,
    ) -> Result<Option<SecretString>, SwarmError> {
        let answer: Value = self.get("/swarm/unlockkey", KEY, cancel).await?;
        let key = answer["UnlockKey"].as_str().filter(|key| !key.is_empty());
        Ok(key.map(SecretString::from))
    }

    /// Replaces the unlock key. Managers that are off need the old key for their next start.
    ///
    /// # Errors
    /// [`SwarmError::NotAutolocked`]; as [`Swarm::unlock_key`].
    pub async fn rotate_unlock_key(&self, cancel: &CancellationToken) -> Result<(), SwarmError> {
        let query = [("rotateManagerUnlockKey", "true")];
        let edited = self.edit_swarm(ROTATE, &query, cancel, |swarm| {
            if is_autolocked(swarm) { Ok(()) } else { Err(SwarmError::NotAutolocked) }
        });
        edited.await.map(drop)
    }
}

/// Earlier name of [`UNLOCK_TIMEOUT`].
#[doc(hidden)]
#[deprecated(note = "use `UNLOCK_TIMEOUT`")]
pub const UNLOCK_PATIENCE: Duration = UNLOCK_TIMEOUT;

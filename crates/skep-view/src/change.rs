//! Changes to nodes and services.

use serde::Deserialize;
use skep_api::Id;
use skep_engine::Engine;
use skep_service::{ServiceError, Services};
use skep_swarm::{NodeUpdate, Swarm, SwarmError};
use tokio_util::sync::CancellationToken;

/// A change to a node or a service. As JSON: `{"do": "scale", "service": "ID", "to": 3}`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Change {
    /// Moves its tasks to other nodes.
    Drain {
        node: Id,
    },
    /// Makes the node available for tasks again.
    Activate {
        node: Id,
    },
    Scale {
        service: Id,
        to: u64,
    },
    /// Replaces all tasks, in the order of the service's update settings.
    Restart {
        service: Id,
    },
    /// Restores the specification before the last update.
    RollBack {
        service: Id,
    },
}

/// Why a change failed.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    Node(#[from] SwarmError),
    #[error(transparent)]
    Service(#[from] ServiceError),
}

impl Change {
    /// Requests the change from a manager, without the guards of a cluster. Those are in
    /// `skep_cluster::change::submit_from_view`.
    ///
    /// # Errors
    /// [`ChangeError`], with the manager's message.
    pub async fn make(
        &self,
        manager: &Engine,
        cancel: &CancellationToken,
    ) -> Result<(), ChangeError> {
        let (swarm, services) = (Swarm::new(manager), Services::new(manager));
        match self {
            Self::Drain { node } => {
                swarm.update(node, &NodeUpdate::drain(), cancel).await?;
            }
            Self::Activate { node } => {
                swarm.update(node, &NodeUpdate::activate(), cancel).await?;
            }
            Self::Scale { service, to } => {
                services.scale(service, *to, cancel).await?;
            }
            Self::Restart { service } => services.replace_tasks(service, cancel).await?,
            Self::RollBack { service } => {
                services.roll_back(service, cancel).await?;
            }
        }
        Ok(())
    }
}

//! Queries to the engine of one machine.

use std::time::Duration;

use skep_model::Role;
use skep_swarm::{LocalNodeState, LocalState, Swarm};
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError, MachineRecord};

/// The time limit for an engine that may not be running.
const RELEASE: Duration = Duration::from_secs(5);

/// Returns a machine's membership in a swarm, as its engine reports it.
///
/// # Errors
/// As [`Cluster::machine`] and [`Cluster::engine`]; [`ClusterError::Swarm`].
pub async fn swarm_part(
    cluster: &Cluster,
    machine: &str,
    cancel: &CancellationToken,
) -> Result<LocalState, ClusterError> {
    let engine = cluster.engine(cluster.machine(machine)?, cancel).await?;
    Ok(Swarm::new(&engine).local(cancel).await?)
}

/// Returns a machine's role, or `None` outside a swarm. A node that is reconnecting has its recorded role.
///
/// # Errors
/// As [`swarm_part`].
pub async fn current_role(
    cluster: &Cluster,
    machine: &MachineRecord,
    cancel: &CancellationToken,
) -> Result<Option<Role>, ClusterError> {
    let engine = cluster.engine(machine, cancel).await?;
    Ok(match engine.swarm_status() {
        Some("active/manager") => Some(Role::Manager),
        Some("active/worker") => Some(Role::Worker),
        Some("inactive") => None,
        _ => {
            // For this request, the engine starts several programs.
            let local = Swarm::new(&engine).local(cancel).await?;
            role_in(&local).or(machine.role.filter(|_| local.state != LocalNodeState::Inactive))
        }
    })
}

/// Returns the role that an engine reports; `None` if it is in no swarm, or has not reconnected yet.
pub fn role_in(local: &LocalState) -> Option<Role> {
    match local.state {
        LocalNodeState::Locked => Some(Role::Manager),
        LocalNodeState::Active if local.is_manager => Some(Role::Manager),
        LocalNodeState::Active => Some(Role::Worker),
        LocalNodeState::Inactive | LocalNodeState::Pending | LocalNodeState::Error => None,
    }
}

/// Returns the release of a machine's engine, or an error after 5 s.
///
/// # Errors
/// As [`Cluster::machine`] and [`Cluster::access`]; [`ClusterError::Engine`],
/// [`ClusterError::Silent`].
pub async fn engine_release(
    cluster: &Cluster,
    machine: &str,
    cancel: &CancellationToken,
) -> Result<String, ClusterError> {
    let machine = cluster.machine(machine)?;
    let asked = async {
        if let Some(engine) = cluster.forwarded_engine(machine, cancel).await {
            return Ok(engine.release().to_owned());
        }
        let endpoint = super::environment::engine_endpoint(cluster, machine)?;
        Ok(skep_engine::tcp::release(&endpoint, RELEASE, cancel).await?)
    };
    let silent = |_| Err(ClusterError::Silent { within: RELEASE });
    tokio::time::timeout(RELEASE, asked).await.unwrap_or_else(silent)
}

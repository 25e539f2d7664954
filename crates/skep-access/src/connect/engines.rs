//! Queries to the engine of one machine.

use std::time::Duration;

use skep_engine::Engine;
use skep_machine::System;
use skep_model::Role;
use skep_swarm::{LocalNodeState, LocalState, Swarm};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use crate::{Cluster, ClusterError, MachineRecord};

/// The time limit for an engine that may not be running.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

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
    EngineQuery::new(cluster, cluster.machine(machine)?).release(cancel).await
}

/// Queries for a list of machines. They share one request if a connection to the engine is open.
#[derive(Debug)]
pub struct EngineQuery<'a> {
    cluster: &'a Cluster,
    machine: &'a MachineRecord,
    forwarded: OnceCell<Option<Engine>>,
}

impl<'a> EngineQuery<'a> {
    /// Sends no request yet.
    pub fn new(cluster: &'a Cluster, machine: &'a MachineRecord) -> Self {
        Self { cluster, machine, forwarded: OnceCell::new() }
    }

    /// As [`engine_release`].
    ///
    /// # Errors
    /// As [`engine_release`].
    pub async fn release(&self, cancel: &CancellationToken) -> Result<String, ClusterError> {
        let asked = async {
            if let Some(engine) = self.forwarded(cancel).await {
                return Ok(engine.release().to_owned());
            }
            let name = &self.cluster.record().name;
            // This host may reach only the SSH port of an existing host.
            let is_host = self.machine.system() == System::Found && self.machine.role.is_some();
            if is_host
                || !self.cluster.has_engine_port(self.machine)
                || crate::store::owners::has_other_issuer(
                    self.cluster.home(),
                    name,
                    &self.machine.name,
                )
            {
                let engine =
                    Box::pin(self.cluster.engine_after_login(self.machine, cancel)).await?;
                return Ok(engine.release().to_owned());
            }
            let endpoint = super::environment::engine_endpoint(self.cluster, self.machine)?;
            Ok(skep_engine::tcp::release(&endpoint, skep_context::scaled(RELEASE_TIMEOUT), cancel)
                .await?)
        };
        let silent =
            |_| Err(ClusterError::Silent { within: skep_context::scaled(RELEASE_TIMEOUT) });
        tokio::time::timeout(skep_context::scaled(RELEASE_TIMEOUT), asked)
            .await
            .unwrap_or_else(silent)
    }

    /// Returns the machine's role, or `None` outside a swarm. A node that is reconnecting has its recorded role.
    ///
    /// # Errors
    /// As [`swarm_part`].
    pub async fn role(&self, cancel: &CancellationToken) -> Result<Option<Role>, ClusterError> {
        let engine = match self.forwarded(cancel).await {
            Some(engine) => engine.clone(),
            None => self.cluster.engine_after_login(self.machine, cancel).await?,
        };
        Ok(match engine.swarm_status() {
            Some("active/manager") => Some(Role::Manager),
            Some("active/worker") => Some(Role::Worker),
            Some("inactive") => None,
            _ => {
                // For this request, the engine starts several programs.
                let local = Swarm::new(&engine).local(cancel).await?;
                let recorded =
                    self.machine.role.filter(|_| local.state != LocalNodeState::Inactive);
                role_in(&local).or(recorded)
            }
        })
    }

    async fn forwarded(&self, cancel: &CancellationToken) -> &Option<Engine> {
        self.forwarded.get_or_init(|| self.cluster.forwarded_engine(self.machine, cancel)).await
    }
}

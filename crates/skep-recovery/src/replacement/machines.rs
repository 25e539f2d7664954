//! The first stage of a replacement: the cluster gets its new machines. The swarm does not change.

use skep_access::{
    Cluster, ClusterError, error::RecoveryError, state::stale_nodes, store::locks, team,
};
use skep_context::Context;
use skep_lifecycle::machines::{
    replace::{forget_machine, recreate_machine, replace_host, return_host, set_aside},
    reset::reset_node,
    unknown_host::VisitedHost,
};
use skep_model::{EngineVersion, MachineName, Role};
use skep_swarm::{Availability, NodeUpdate, Swarm};

use super::{
    Replacement,
    succession::MachineChange,
    swarm_facts::{StateSource, SwarmFacts},
};
use crate::replacement_mark::{Progress, Succession};

/// Refuses a manager whose engine is older than the one that has written the state, because it drops unknown fields.
pub(super) fn check_engine(
    Succession { successor, role, .. }: &Succession,
    release: &str,
    swarm: &SwarmFacts,
) -> Result<(), ClusterError> {
    let major = |release: &str| Some(EngineVersion::of_release(release)?.major());
    let is_older = major(release).zip(major(&swarm.engine)).is_some_and(|(own, other)| own < other);
    if *role != Role::Manager || !is_older {
        return Ok(());
    }
    let state = swarm.engine.clone();
    if swarm.source == StateSource::Backup {
        let machine = successor.clone();
        return Err(
            RecoveryError::OlderEngine { machine, engine: release.into(), backup: state }.into()
        );
    }
    Err(ClusterError::refusal(
        format!("{successor} has Docker {release}, which cannot manage a swarm of Docker {state}"),
        "upgrade its engine, or choose a server with the system of the other managers",
    ))
}

impl Replacement {
    pub(super) fn list_visited(&self) -> impl Iterator<Item = &VisitedHost> {
        self.changes.iter().filter_map(|change| match change {
            MachineChange::Adopt(host) => Some(&**host),
            _ => None,
        })
    }

    /// Writes the mark, and then adopts, creates and forgets machines.
    ///
    /// # Errors
    /// Those of the machines; a refusal of an engine that is too old.
    pub async fn prepare_machines(
        &self,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let home = cluster.home();
        let name = &cluster.record().name;
        let _cluster = home.lock(name)?;
        let _machines = locks::lock_machines(
            home,
            name,
            cluster.record().machines.iter().map(|one| &one.name),
        )?;
        if !self.progress.successions.is_empty() {
            Progress::update(cluster, |progress| progress.clone_from(&self.progress)).await?;
        }
        for change in &self.changes {
            let cluster = &Cluster::open(home, name)?;
            let Some(prepared) = Box::pin(apply_change(cluster, change, context)).await? else {
                continue;
            };
            team::admit_host(home, name, prepared);
            Progress::update(cluster, |progress| {
                let own = progress.successions.iter_mut().filter(|one| one.name == *prepared);
                own.for_each(|succession| succession.is_prepared = true);
            })
            .await?;
        }
        let cluster = &Cluster::open(home, name)?;
        if self.report.is_canceled {
            return Ok(Progress::mark(cluster).clear()?);
        }
        for (succession, swarm) in
            self.progress.successions.iter().flat_map(|one| Some(one).zip(self.swarm.as_ref()))
        {
            let machine = cluster.machine(succession.successor.as_str())?;
            check_engine(
                succession,
                cluster.engine(machine, context.cancel).await?.release(),
                swarm,
            )?;
        }
        Ok(())
    }
}

/// Returns the machine that the change has prepared.
async fn apply_change<'c>(
    cluster: &Cluster,
    change: &'c MachineChange,
    context: Context<'_>,
) -> Result<Option<&'c MachineName>, ClusterError> {
    let cancel = context.cancel;
    match change {
        MachineChange::Adopt(host) => {
            return replace_host(cluster, host, context).await.map(|()| Some(&host.host.name));
        }
        MachineChange::Recreate(name, _) => {
            return recreate_machine(cluster, name, context).await.map(|()| Some(name));
        }
        MachineChange::SetAside(name) => set_aside(cluster, name, context)?,
        MachineChange::Forget(name) => forget_machine(cluster, name, context).await?,
        MachineChange::Discard(name) => {
            let swarm = Swarm::new(&cluster.manager(cancel).await?.0);
            let engine = cluster.engine(cluster.machine(name.as_str())?, cancel).await?;
            let own = Swarm::new(&engine).local(cancel).await?.node;
            for node in
                swarm.nodes(cancel).await?.iter().filter(|one| Some(&one.id) == own.as_ref())
            {
                stale_nodes::remove(&swarm, node, cancel).await?;
            }
            reset_node(cluster, name, context).await?;
        }
        MachineChange::Return(host) => {
            let cluster = return_host(cluster, host, context).await?;
            let name = host.host.name.as_str();
            let Some(own) = &cluster.machine(name)?.node else { return Ok(None) };
            let swarm = Swarm::new(&cluster.manager(cancel).await?.0);
            // The new host's node is still listed if that host is gone.
            for node in swarm.nodes(cancel).await? {
                let is_paused = node.availability == Availability::Pause;
                if node.hostname == name && is_paused && node.id != *own {
                    stale_nodes::remove(&swarm, &node, cancel).await?;
                }
            }
            // The old node is drained if the run was killed while it moved the volumes.
            swarm.update(own, &NodeUpdate::activate(), cancel).await?;
        }
    }
    Ok(None)
}

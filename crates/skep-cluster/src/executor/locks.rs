//! The locks of a run, in the order that [`locks`] requires.

use std::{collections::BTreeSet, time::Duration};

use skep_access::{
    ClusterError, ClusterRecord, Home,
    store::locks,
    team::{self, SharedLock},
};
use skep_model::{ClusterName, MachineName};
use skep_store::Lock;

use super::{Executor, Output, Pending};
use crate::operation::Locks;

/// The locks that a change needs.
#[derive(Debug, Clone, Default)]
pub(crate) struct Claim {
    pub(crate) locks: Locks,
    /// The machines that `locks` refers to.
    pub(crate) machines: Vec<MachineName>,
}

impl From<Locks> for Claim {
    fn from(locks: Locks) -> Self {
        Self { locks, machines: Vec::new() }
    }
}

/// When a change takes the lock of a shared cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HostsLock {
    /// It waits up to this time.
    Within(Duration),
    /// The engine orders the changes of single services.
    ForRoutes,
}

/// The locks that a run holds.
#[derive(Default)]
pub(crate) struct HeldLocks {
    /// The machines that this run has locked, or the one that it is a part of.
    names: BTreeSet<MachineName>,
    machines: Vec<Lock>,
    cluster: Option<Lock>,
    /// Whether the run that it is a part of has locked the cluster.
    is_cluster_lent: bool,
    quorum: Option<Lock>,
}

impl HeldLocks {
    /// Returns the locks for a part of this run, which does not lock the same machines or the cluster again.
    pub(super) fn lend(&self) -> Self {
        let is_cluster_lent = self.is_cluster_lent || self.cluster.is_some();
        Self { names: self.names.clone(), is_cluster_lent, ..Self::default() }
    }

    /// Whether no other command can stop a manager of this cluster.
    pub(super) fn holds_quorum(&self, record: &ClusterRecord) -> bool {
        self.quorum.is_some() || record.machines.iter().all(|one| self.names.contains(&one.name))
    }

    pub(super) fn release_quorum(&mut self) {
        self.quorum = None;
    }

    fn add_machines(
        &mut self,
        home: &Home,
        cluster: &ClusterName,
        names: impl IntoIterator<Item = MachineName>,
    ) -> Result<(), ClusterError> {
        let new: BTreeSet<_> =
            names.into_iter().filter(|name| !self.names.contains(name)).collect();
        self.machines.extend(locks::lock_machines(home, cluster, &new)?);
        self.names.extend(new);
        Ok(())
    }
}

impl Executor<'_> {
    /// Takes the lock of a shared cluster. The caller has chosen its machines before, so they must still be the same.
    pub(crate) async fn lock_shared(&self) -> Result<Option<SharedLock>, ClusterError> {
        let (Some((home, name)), HostsLock::Within(timeout)) = (&self.place, self.hosts_lock)
        else {
            return Ok(None);
        };
        let lock = team::lock_hosts(home, name, self.context.within(timeout)).await?;
        if lock.as_ref().is_some_and(SharedLock::has_other_machines) {
            let text = format!("another command has changed the machines of cluster {name}");
            return Err(ClusterError::refusal(text, "run this one again"));
        }
        Ok(lock)
    }

    /// Reads what colleagues have changed if the guards need it, and no lock is going to.
    pub(crate) async fn refresh_unlocked(&self) -> Result<(), ClusterError> {
        match &self.place {
            Some((home, name))
                if self.hosts_lock == HostsLock::ForRoutes && self.may_be_protected() =>
            {
                Box::pin(team::refresh_store(home, name, self.context)).await
            }
            _ => Ok(()),
        }
    }

    /// Runs an operation. The hosts of a shared cluster then get what it has recorded, also if it has failed.
    pub(super) async fn run_and_publish(
        &self,
        operation: Pending<'_, Output>,
    ) -> Result<Output, ClusterError> {
        let Some((home, name)) = &self.place else { return operation.await };
        team::check_lock(home, name).await?;
        let ended = operation.await;
        let published = team::publish_state(home, name).await;
        let output = ended?;
        published.map(|()| output)
    }

    /// Takes the locks of a claim that are not held yet.
    pub(super) async fn take_locks(
        &self,
        claim: &Claim,
        held: &mut HeldLocks,
    ) -> Result<(), ClusterError> {
        let Some((home, name)) = &self.place else { return Ok(()) };
        if !matches!(claim.locks, Locks::None | Locks::Cluster { waits: false }) {
            // A lock would create the directory of a cluster that is gone.
            self.open_cluster()?;
        }
        if matches!(claim.locks, Locks::Machines | Locks::Quorum) {
            held.add_machines(home, name, claim.machines.clone())?;
        }
        if matches!(claim.locks, Locks::Quorum | Locks::Record { restarts: true })
            && held.quorum.is_none()
        {
            held.quorum = Some(locks::quorum(home, name, self.context).await?);
        }
        let waits = match claim.locks {
            Locks::None | Locks::Machines | Locks::Quorum => return Ok(()),
            Locks::Record { restarts } => !restarts,
            Locks::Cluster { waits } => waits,
        };
        if held.cluster.is_none() && !held.is_cluster_lent {
            held.cluster = Some(match waits {
                true => locks::lock_cluster(home, name, self.context).await?,
                false => home.lock(name)?,
            });
        }
        if matches!(claim.locks, Locks::Cluster { .. }) {
            let recorded =
                ClusterRecord::load(home, name)?.into_iter().flat_map(|record| record.machines);
            let names = recorded.map(|machine| machine.name).chain(claim.machines.clone());
            held.add_machines(home, name, names)?;
        }
        Ok(())
    }
}

//! Creates a cluster from a snapshot, which is faster than creating its machines.

use skep_access::{Cluster, ClusterError, Home};
use skep_context::Context;
use skep_lifecycle::snapshots::{
    self,
    clones::{CloneOptions, Identity},
};
use skep_model::{ClusterName, NameError};
use skep_spec::ClusterSpec;

use crate::{change, execute::Report};

/// Creates the cluster `name` from a snapshot, unless the cluster exists. `from` is the name of one of its own
/// snapshots, or `CLUSTER/SNAPSHOT`. The latter is a clone, which is isolated unless it `allows_outgoing` connections.
///
/// Returns a report if the new cluster has the machines and the registry of `spec`. Otherwise, and for an existing
/// cluster, [`up`](crate::execute::up) does the rest.
///
/// # Errors
/// [`ClusterError::Conflict`] if the snapshot's machines cannot match `spec`, before anything is created; else as
/// [`snapshots::restore`] and [`snapshots::clones::clone`].
pub async fn create_from_snapshot(
    home: &Home,
    name: &ClusterName,
    from: &str,
    spec: &ClusterSpec,
    allows_outgoing: bool,
    context: Context<'_>,
) -> Result<Option<Report>, ClusterError> {
    if home.layout().cluster(name).directory().exists() {
        return Ok(None);
    }
    let (of, snapshot) = match from.split_once('/') {
        None => (name.clone(), from),
        Some((of, snapshot)) => {
            let wrong =
                |error: NameError| ClusterError::Request { reason: error.to_string().into() };
            (of.parse().map_err(wrong)?, snapshot)
        }
    };
    // Reject conflicting options before creating machines.
    let saved = snapshots::record(home, &of, snapshot)?;
    let machines = saved.machines.iter().map(|machine| machine.name.clone()).collect();
    let mut wanted = saved.clone();
    spec.apply_to(&mut wanted, &machines)?;
    // Its swarm is ready then, and needs no second look.
    let is_complete = wanted == saved
        && spec.engine_versions.is_empty()
        && spec.registry.is_none_or(|has| has == saved.registry.is_some());
    if of == *name {
        change::restore_snapshot(home, name, snapshot, false, context).execute().await?;
    } else {
        let names = [name.clone()];
        let options = CloneOptions { identity: Identity::New, allows_outgoing };
        change::clone_cluster(home, &of, Some(snapshot), &names, options, context)
            .execute()
            .await?;
    }
    if !is_complete {
        return Ok(None);
    }
    let record = Cluster::open(home, name)?.record().clone();
    let joined = record.machines.iter().filter(|machine| machine.role.is_some());
    let joined: Vec<_> = joined.map(|machine| machine.name.clone()).collect();
    let created = record.machines.iter().map(|machine| machine.name.clone()).collect();
    Ok(Some(Report { record, created, started: Vec::new(), resumed: false, joined }))
}

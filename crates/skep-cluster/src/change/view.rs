//! The changes that the dashboard and the live view offer.

use std::time::Duration;

use skep_access::{Cluster, ClusterError};
use skep_context::{Context, scaled};
use skep_engine::Engine;
use skep_service::{Services, api::Id};
use skep_swarm::{NodeUpdate, Swarm};
use skep_view::Change as ViewChange;

use super::{
    nodes::SelectedNodes,
    services::{RollbackWait, SwarmServices},
};
use crate::consent::Consent;

/// A user who has pressed a button learns soon who holds the lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// The time limit for a rollback that changes a route.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Submits a change of a view to `manager`. `cluster` is `None` for a swarm of other machines.
///
/// # Errors
/// As [`Change::submit`](super::Change::submit).
pub async fn submit_from_view(
    change: &ViewChange,
    manager: &Engine,
    cluster: Option<&Cluster>,
    consent: Consent,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    // A view stays open while machines change.
    let cluster =
        cluster.map(|known| Cluster::open(known.home(), &known.record().name)).transpose()?;
    let services = SwarmServices::new(Services::new(manager), cluster.clone());
    let find = |id: &Id| {
        let client = services.client().clone();
        let id = id.clone();
        async move { client.service(id.as_str(), context.cancel).await }
    };
    let (node, update) = match change {
        ViewChange::Drain { node } => (node, NodeUpdate::drain()),
        ViewChange::Activate { node } => (node, NodeUpdate::activate()),
        ViewChange::Scale { service, to } => {
            let change = services.scale(&[(&find(service).await?, *to)], context);
            return change.submit(consent).await.map(drop);
        }
        ViewChange::Restart { service } => {
            let change = services.restart(&[&find(service).await?], context);
            return change.submit(consent).await.map(drop);
        }
        ViewChange::RollBack { service } => {
            let service = find(service).await?;
            let change = services.roll_back(
                &service,
                RollbackWait::ForRoutes,
                context.within(scaled(ROLLBACK_TIMEOUT)),
            );
            return change.submit(consent).await.map(drop);
        }
    };
    let selected = SelectedNodes::of_id(Swarm::new(manager), cluster, node, context).await?;
    for change in selected.update(&update, false, context.within(scaled(LOCK_TIMEOUT)))? {
        change.submit(consent.clone()).await?;
    }
    Ok(())
}

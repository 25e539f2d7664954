//! Waits for the services of a cluster that runs again.

use std::time::{Duration, SystemTime};

use skep_access::{Cluster, ClusterError};
use skep_context::{Context, scaled};
use skep_service::{Services, api::Service, converge::Shortfall, health::Trouble};

/// How long a start waits for the tasks of services.
const TASKS_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits for the services that lack tasks, and returns those that still do.
pub async fn await_services(
    cluster: &Cluster,
    now: SystemTime,
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ClusterError> {
    let services = Services::new(&cluster.manager(context.cancel).await?.0);
    let is_server = |service: &Service| !service.spec.mode.is_job();
    let mut unhealthy = services.unhealthy(is_server, now, context.cancel).await?;
    unhealthy.retain(|one| matches!(one.trouble, Trouble::Lacking { .. }));
    let ids: Vec<_> = unhealthy.into_iter().map(|one| one.service.id).collect();
    Ok(services
        .converge_all(&ids, context.within(context.timeout.min(scaled(TASKS_TIMEOUT))))
        .await?)
}

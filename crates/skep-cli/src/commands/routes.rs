//! Updates the proxy for rollbacks and removals. Those that change no route leave it alone, so a proxy that is down does not
//! block them.

use skep_cluster::{ClusterError, change::update_routes, proxy::RouteUpdate};
use skep_service::{
    Services,
    api::{Service, ServiceVersions},
    routes::Route,
};

use crate::{args::service::Wait, context::Context, failure::Failure};

/// The routes during a rollback.
#[must_use]
pub(super) struct RouteRollback {
    has_changes: bool,
}

impl RouteRollback {
    /// Has the proxy try the routes of both versions of `rolled_back`.
    pub(super) async fn begin(
        context: &Context,
        services: &Services,
        rolled_back: &[Service],
    ) -> Result<Self, Failure> {
        let mut versions: Vec<ServiceVersions> = services
            .engine()
            .get_json("/services", &[], &context.cancel)
            .await
            .map_err(ClusterError::from)?;
        versions.retain(|one| rolled_back.iter().any(|own| own.spec.name == one.spec.name));
        let pairs = versions.iter().filter_map(|one| {
            Some((Route::of_version(&one.spec), Route::of_version(one.previous_spec.as_ref()?)))
        });
        let (present, coming): (Vec<_>, Vec<_>) = pairs.unzip();
        let has_changes = present != coming;
        let update = RouteUpdate::before_change(coming.into_iter().flatten().collect());
        // A broken proxy must not prevent the rollback.
        if has_changes && let Err(failure) = run_update(context, &update).await {
            context.events.warn("", failure.message);
        }
        Ok(Self { has_changes })
    }

    /// Drops the earlier routes, unless the command has not waited for the tasks.
    pub(super) async fn finish(self, context: &Context, wait: &Wait) -> Result<(), Failure> {
        if wait.detach || !self.has_changes {
            return Ok(());
        }
        drop_old_routes(context).await
    }
}

/// Drops the routes of services that were removed.
pub(super) async fn finish_removal(
    context: &Context,
    services: &[&Service],
) -> Result<(), Failure> {
    if services.iter().all(|one| Route::of_service(one).is_none()) {
        return Ok(());
    }
    drop_old_routes(context).await
}

async fn drop_old_routes(context: &Context) -> Result<(), Failure> {
    run_update(context, &RouteUpdate::default()).await.map_err(|error| Failure::partly(error, 1))
}

async fn run_update(context: &Context, update: &RouteUpdate) -> Result<(), Failure> {
    let access = context.reach_nodes().await?;
    let host = skep_environment::host_engine();
    let change = update_routes(update, &access, &host, context.now(), context.operation());
    Ok(Box::pin(change.execute()).await?)
}

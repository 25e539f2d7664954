//! Updates the proxy for rollbacks and removals; a deployment does that itself. Changes that affect no route leave the proxy
//! alone, so that one that is down does not block them. Also requests the host names at the end of a change.

use skep_access::{ClusterError, team};
use skep_deploy::{proxy::RouteUpdate, rollout::await_routes};
use skep_service::{Services, routes::Route, stack::Project};

use super::{Executor, HeldLocks, data_review::removes_service};
use crate::operation::Operation;

/// Whether routes end with a change.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub(crate) struct EndingRoutes(bool);

impl Executor<'_> {
    /// Has the proxy try the routes of both versions of services that are rolled back.
    pub(crate) async fn prepare_routes(&self, operations: &[Operation]) -> EndingRoutes {
        let changes = operations.iter().filter_map(|operation| match operation {
            Operation::ChangeService(change) => Some(change),
            _ => None,
        });
        if changes.clone().any(|change| change.changes_route()) {
            let coming = changes.filter_map(|change| change.compare_routes()?[1].clone());
            // A broken proxy must not prevent the rollback.
            if let Err(error) = self.load_routes(RouteUpdate::before_change(coming.collect())).await
            {
                self.context.events.warn("", error.to_string());
            }
            // Without the wait, tasks may still need the earlier routes.
            return EndingRoutes(
                operations.iter().any(|one| matches!(one, Operation::AwaitRollback { .. })),
            );
        }
        let removes = |operation: &Operation| {
            matches!(
                operation,
                Operation::RemoveService { .. }
                    | Operation::RemoveStack { .. }
                    | Operation::RemoveStacks { .. }
            )
        };
        if !operations.iter().any(removes) {
            return EndingRoutes(false);
        }
        let listed = async {
            Ok::<_, ClusterError>(
                Services::new(self.find_swarm().await?.engine()).list(self.context.cancel).await?,
            )
        };
        // Unknown services may have routes.
        EndingRoutes(Box::pin(listed).await.map_or(true, |services| {
            services
                .iter()
                .any(|one| Route::of_service(one).is_some() && removes_service(operations, one))
        }))
    }

    /// Drops the routes that no service has any more, also if the change has `ended` with an error.
    pub(crate) async fn update_routes(
        &self,
        EndingRoutes(are_ending): EndingRoutes,
        ended: Result<(), ClusterError>,
    ) -> Result<(), ClusterError> {
        match ended {
            ended if !are_ending || self.context.cancel.is_cancelled() => ended,
            Ok(()) => self.load_routes(RouteUpdate::default()).await,
            Err(error) => {
                // The first error is the one to act on. The next change of a route corrects the proxy.
                let _ = self.load_routes(RouteUpdate::before_change(Vec::new())).await;
                Err(error)
            }
        }
    }

    /// Fails if the proxy does not reach a service of stacks that needed no deployment.
    pub(crate) async fn request_unchanged_routes(
        &self,
        stacks: &[&Project],
    ) -> Result<(), ClusterError> {
        let services = stacks.iter().flat_map(|stack| &stack.services);
        let routes = Vec::from_iter(services.filter_map(|one| Route::of_spec(&one.spec)));
        if routes.is_empty() {
            return Ok(());
        }
        let broken = await_routes(&self.reach_nodes().await?, &routes, self.context).await?;
        if broken.is_empty() { Ok(()) } else { Err(ClusterError::SeveralNotConverged(broken)) }
    }

    async fn load_routes(&self, update: RouteUpdate) -> Result<(), ClusterError> {
        let _lock = match &self.place {
            Some((home, name)) => team::lock_hosts(home, name, self.context).await?,
            None => None,
        };
        let phases = [Operation::UpdateRoutes(update.into()).into()];
        self.run_holding(&phases, HeldLocks::default(), &|_, _| {}).await
    }
}

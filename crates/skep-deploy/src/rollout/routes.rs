//! The proxy's part in a rollout: the updates of its routes, and the final requests.

use std::{collections::BTreeSet, sync::Arc};

use skep_access::ClusterError;
use skep_context::Context;
use skep_service::routes::Route;

use super::{Rollout, answers::await_answers};
use crate::{
    deployment::Deployment,
    proxy::{RouteUpdate, requests::Reachability, services::list_routes},
};

impl Rollout {
    /// Returns the update that must precede [`apply`](Self::apply) if a host name gets another service or port, or new rules.
    /// The proxy then tries both destinations, and has checked and applied the rules before any task changes.
    pub fn plan_routes_before(&self) -> Option<RouteUpdate> {
        let present = self.needs.routes.as_ref()?;
        let has_new_rules = |new: &Route| {
            let is_same =
                |old: &Route| old.rules == new.rules && old.find_shared_host(new).is_some();
            !new.rules.is_empty() && !present.iter().any(is_same)
        };
        let routes = list_routes(&self.deployment.project);
        // A new path must not take requests from the rest of its host name before its service runs.
        let (coming, mut announced): (Vec<_>, Vec<_>) = routes.into_iter().partition(|new| {
            let mut replaced = present.iter().filter(|old| old.find_shared_host(new).is_some());
            replaced.any(|old| {
                (&old.service, old.port) != (&new.service, new.port) || has_new_rules(new)
            })
        });
        announced.retain(has_new_rules);
        (!coming.is_empty() || !announced.is_empty())
            .then(|| RouteUpdate { announced, ..RouteUpdate::before_change(coming) })
    }

    /// Returns whether a host name of this stack belongs to the stack of `other` in the new version.
    #[doc(hidden)]
    pub fn gives_route_to(&self, other: &Self) -> bool {
        let is_own = |route: &&Route| self.plan.steps.iter().any(|step| step.name == route.service);
        let taken = list_routes(&other.deployment.project);
        let mut present = self.needs.routes.iter().flatten().filter(is_own);
        present.any(|old| taken.iter().any(|new| old.find_shared_host(new).is_some()))
    }

    /// Returns the update that follows [`prune`](Self::prune), or a [`wait`](Self::wait) that has failed.
    pub fn plan_routes_after(&self, has_converged: bool) -> Option<RouteUpdate> {
        self.needs.routes.as_ref()?;
        let options = &self.deployment.options;
        let is_settled = has_converged && !options.detaches;
        Some(RouteUpdate {
            proxy: options.proxy.clone(),
            keeps_previous: !is_settled,
            failed: if has_converged { BTreeSet::new() } else { self.list_failed() },
            awaits_certificates: is_settled && self.restores().is_none(),
            ..RouteUpdate::default()
        })
    }

    /// Returns the update that [`await_routes`](Self::await_routes) needs. It changes no route.
    #[doc(hidden)]
    pub fn plan_check_server(&self) -> Option<RouteUpdate> {
        let Deployment { project, options, .. } = &self.deployment;
        (!options.detaches && !list_routes(project).is_empty()).then(|| RouteUpdate {
            proxy: options.proxy.clone(),
            only_enables_checks: true,
            ..RouteUpdate::default()
        })
    }

    /// Returns one update for all rollouts whose tests have ended. It precedes their [`prune`](Self::prune), so that no
    /// request goes to a service that was removed.
    #[doc(hidden)]
    pub fn plan_final_routes(rollouts: &[Arc<Self>]) -> Option<RouteUpdate> {
        let latest = Vec::from_iter(rollouts.iter().map(Self::latest));
        let mut update =
            rollouts.iter().chain(&latest).find_map(|one| one.plan_routes_after(true))?;
        update.awaits_certificates &= rollouts.iter().all(|one| one.has_converged());
        for rollout in latest {
            update.keeps_previous |= !rollout.has_converged();
            match rollout.has_converged() {
                true => update.leaving.extend(rollout.list_unpruned().into_iter().map(Into::into)),
                false => update.failed.extend(rollout.list_failed()),
            }
        }
        Some(update)
    }

    /// Returns the services that do not work, or all services if the rollout has failed as a whole.
    fn list_failed(&self) -> BTreeSet<String> {
        let broken = self.progress().broken.clone();
        broken.filter(|_| !self.has_failed()).unwrap_or_else(|| {
            self.deployment.project.services.iter().map(|one| one.name.clone()).collect()
        })
    }

    /// Requests the host names of the services that have converged, unless the rollout is detached or has failed.
    ///
    /// # Errors
    /// [`ClusterError::SeveralNotConverged`] with the services that the proxy does not reach in time, or that have begun to
    /// answer with a server error;
    /// [`ClusterError::Service`].
    #[doc(hidden)]
    pub async fn await_routes(&self, context: Context<'_>) -> Result<(), ClusterError> {
        if self.deployment.options.detaches {
            return Ok(());
        }
        let failed = self.list_failed();
        let mut routes = list_routes(&self.deployment.project);
        routes.retain(|route| !failed.contains(&route.service) && self.awaits(&route.service));
        let answering =
            self.progress().attempt.as_ref().map(|one| one.answering.clone()).unwrap_or_default();
        let Reachability { unreached, has_gaps } =
            Box::pin(await_answers(&self.access, &routes, &answering, false, self.limit(context)))
                .await?;
        self.progress().has_requested_routes = !has_gaps;
        if unreached.is_empty() { Ok(()) } else { self.note_broken(unreached) }
    }
}

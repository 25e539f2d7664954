//! Waits for the answers of host names, and holds them against those before a deployment.

use std::collections::BTreeSet;

use skep_access::{ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_service::{converge::Shortfall, routes::Route, stack::NAMESPACE_LABEL};
use tokio_util::sync::CancellationToken;

use crate::{
    proxy::requests::{Reachability, RouteAnswer, request_once, settle_answers},
    revisions::storage,
};

/// Waits until the proxy reaches a task for each host name of `routes`, and returns the services for which it has not within
/// the context's timeout. A server error also counts if a failed deployment has brought it. Warns of other server
/// errors, and of requests that could not be sent. Does nothing without a proxy.
///
/// # Errors
/// [`ClusterError::Proxy`] if the proxy lacks a route; as [`request_routes`](crate::proxy::request_routes).
pub async fn await_routes(
    access: &SwarmAccess,
    routes: &[Route],
    context: Context<'_>,
) -> Result<Vec<Shortfall>, ClusterError> {
    Ok(await_answers(access, routes, &BTreeSet::new(), true, context).await?.unreached)
}

/// As [`await_routes`]. The proxy only needs to have the routes if they `are_public`. A server error is also a failure of
/// the services that `have_answered` without one before.
pub(super) async fn await_answers(
    access: &SwarmAccess,
    routes: &[Route],
    have_answered: &BTreeSet<String>,
    are_public: bool,
    context: Context<'_>,
) -> Result<Reachability, ClusterError> {
    if routes.is_empty() {
        return Ok(Reachability::default());
    }
    let deadline = context.deadline();
    let answers = Box::pin(request_once(access, routes, are_public, context.cancel)).await?;
    let mut failing =
        BTreeSet::from_iter(answers.iter().filter_map(RouteAnswer::find_failing_service));
    failing.retain(|service| !have_answered.contains(*service));
    let expected = Box::pin(list_expected_answers(access, &failing, context.cancel)).await?;
    Box::pin(settle_answers(access, answers, &(have_answered | &expected), deadline, context)).await
}

/// Returns the services in the stacks of the `failing` ones that answered before a deployment that has failed or was killed,
/// and that still runs.
async fn list_expected_answers(
    access: &SwarmAccess,
    failing: &BTreeSet<&str>,
    cancel: &CancellationToken,
) -> Result<BTreeSet<String>, ClusterError> {
    let mut expected = BTreeSet::new();
    if failing.is_empty() || !storage::is_supported(access) {
        return Ok(expected);
    }
    let mut services = access.services().list(cancel).await?;
    services.retain(|one| failing.contains(one.spec.name.as_str()));
    let stacks =
        BTreeSet::from_iter(services.iter().filter_map(|one| one.spec.labels.get(NAMESPACE_LABEL)));
    for stack in stacks {
        expected
            .extend(storage::read_history(access, stack, cancel).await?.list_expected_answers());
    }
    Ok(expected)
}

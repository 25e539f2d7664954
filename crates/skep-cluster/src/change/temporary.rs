//! Clusters that exist for one trial.

use skep_access::{ClusterError, Home};
use skep_context::Context;
use skep_lifecycle::machines::down::down;
use skep_model::ClusterName;
use tokio_util::sync::CancellationToken;

/// Returns the same name for each trial of a swarm, so that the next one removes what a killed one has left.
pub(super) fn name_cluster(purpose: &str, swarm: &str) -> Result<ClusterName, ClusterError> {
    format!("{purpose}-{swarm:.8}")
        .parse()
        .map_err(|_| ClusterError::request("the swarm's ID is missing or invalid"))
}

/// Removes a cluster before and after the `trial` that creates it, also if that is canceled.
pub(super) async fn run_trial<T>(
    home: &Home,
    name: &ClusterName,
    trial: impl Future<Output = Result<T, ClusterError>>,
    context: Context<'_>,
) -> Result<T, ClusterError> {
    let lasting = CancellationToken::new();
    let remove = async || match home.layout().cluster(name).directory().exists() {
        true => Box::pin(down(home, name, context.ended_by(&lasting))).await.map(drop),
        false => Ok(()),
    };
    remove().await?;
    let result = trial.await;
    let removed = remove().await;
    result.and_then(|result| removed.map(|()| result))
}

//! What the surviving machines have of their swarm.

use std::collections::BTreeMap;

use skep_access::{Cluster, ClusterError, state::survey::Survey};
use skep_data::manager_state::ManagerState;
use skep_model::MachineName;
use tokio_util::sync::CancellationToken;

use super::Examination;

/// Returns a manager of a swarm that has its quorum.
pub(crate) fn find_leading_manager(
    cluster: &Cluster,
    survey: &Survey,
    cancel: &CancellationToken,
) -> Option<MachineName> {
    let quorum = Examination { cluster, survey, cancel }.find_quorum(&BTreeMap::new());
    quorum.map(|(manager, _)| manager.clone())
}

/// Returns the newest intact state among the managers that respond.
pub(crate) async fn read_surviving_state(
    cluster: &Cluster,
    survey: &Survey,
    cancel: &CancellationToken,
) -> Result<Option<(MachineName, ManagerState)>, ClusterError> {
    let newest = Box::pin(Examination { cluster, survey, cancel }.read_newest_state()).await?;
    Ok(newest.map(|(machine, _, state)| (machine.name.clone(), state)))
}

//! The replacement of nodes.

use std::sync::Arc;

use skep_access::Cluster;
use skep_context::Context;
use skep_recovery::replacement::{Replacement, ReplacementReport, ReplacementRequest};

use super::planned::Change;
use crate::{
    executor::Executor,
    operation::{Operation, Order, Phase},
};

/// Gives the nodes of a request new machines, or lets a surviving node take over. The volumes of a machine that still works
/// move, and those of a lost one come from the off-site backups. A swarm without a quorum restarts with the state of a
/// surviving manager, or else of a backup. After an interruption, the same request continues.
pub fn replace_nodes<'a>(
    cluster: &Cluster,
    request: &'a Arc<ReplacementRequest>,
    context: Context<'a>,
) -> Change<'a, ReplacementReport> {
    let home = request.spec().configure_home(cluster.home());
    let name = cluster.record().name.clone();
    Change::new(Executor::new(&home, &name, context), move || {
        let cluster = Cluster::open(&home, &name);
        async move {
            let replacement =
                Arc::new(Box::pin(Replacement::plan(&cluster?, request, context)).await?);
            let stages = replacement.list_stages().iter();
            let to_operation =
                |&stage| Operation::ReplaceNodes { replacement: replacement.clone(), stage };
            Ok(vec![Phase::new(Order::Sequence, stages.map(to_operation))])
        }
    })
}

//! The advice for a cluster file that is refused because of its hosts.

use skep_cluster::{
    Cluster, ClusterError, Home, error::conflict::Conflict, file::ClusterFile, hosts::NewHosts,
};
use skep_model::ClusterName;
use skep_terminal::advice::advise_taking_over;

use crate::{context::Context, failure::Failure};

pub(super) async fn explain_refusal(
    context: &Context,
    file: &ClusterFile,
    (home, name): (&Home, &ClusterName),
    error: ClusterError,
) -> Failure {
    let has_hosts =
        |name| Cluster::open(home, name).is_ok_and(|one| one.record().driver.adopts_hosts());
    match &error {
        // The usual advice is to remove the machine of the same name, but a host may serve a site.
        ClusterError::MachineExists { cluster, .. } if has_hosts(cluster) => {
            Failure::failed(error.to_string()).with_fix(format!(
                "to run a second copy on that host, add a second table [stack.NAME] to the file of cluster {cluster} \
                 (projects.md#run-a-staging-copy); another host needs another name"
            ))
        }
        // The error names one host, but the swarm may only work again with all of them.
        ClusterError::Conflict(Conflict::Moved { .. }) => {
            let hosts = NewHosts { home, name, file, user: context.selection.user() };
            match Box::pin(hosts.list_replaced(context.operation())).await {
                Ok(names) if names.len() > 1 => {
                    Failure::from(error).with_fix(advise_taking_over(&names.join(" ")))
                }
                _ => error.into(),
            }
        }
        _ => error.into(),
    }
}

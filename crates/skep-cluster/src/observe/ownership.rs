//! Leaves out of a plan what other projects have on the same cluster.

use std::{collections::BTreeMap, sync::Arc};

use skep_access::{Cluster, ClusterError};
use skep_deploy::{
    deployment::list_services,
    ownership::{Checkout, Ownership},
};
use skep_model::Check;
use skep_spec::{
    ClusterSpec, Nodes,
    file::{Address, Node},
};
use tokio_util::sync::CancellationToken;

/// Returns whose the stacks of a cluster are. A spec without a file is a project without an identity.
pub(crate) async fn find_ownership(
    cluster: &Cluster,
    spec: &ClusterSpec,
    cancel: &CancellationToken,
) -> Result<Ownership, ClusterError> {
    let Some(stacks) = &spec.stacks else { return Ok(Ownership::default()) };
    let wanted = Vec::from_iter(stacks.iter().map(|project| project.stack.clone()));
    let anonymous = Checkout::default();
    Box::pin(Ownership::find(
        cluster,
        spec.checkout.as_deref().unwrap_or(&anonymous),
        &wanted,
        cancel,
    ))
    .await
}

/// Adds to `spec` the nodes that other projects list, and tells its deployments about their stacks. Returns a warning for
/// each such node.
pub(crate) fn keep_others(
    spec: &mut ClusterSpec,
    cluster: &Cluster,
    ownership: &Ownership,
) -> Vec<Check> {
    let kept = ownership.list_kept_stacks();
    let replaced = cluster.record().stacks.iter().filter(|stack| !kept.contains(*stack));
    let mut file_stacks = BTreeMap::from_iter(replaced.map(|stack| (stack.clone(), Vec::new())));
    file_stacks
        .extend(spec.stacks.iter().flatten().map(|one| (one.stack.clone(), list_services(one))));
    let file_stacks = Arc::new(file_stacks);
    for deployment in &mut spec.deployments {
        deployment.options.kept_stacks.clone_from(&kept);
        deployment.options.file_stacks = file_stacks.clone();
    }
    let Nodes::Exactly(nodes) = &mut spec.nodes else { return Vec::new() };
    let mut warnings = Vec::new();
    for machine in cluster.record().machines.iter().filter(|one| ownership.keeps_machine(&one.name))
    {
        let Some(role) =
            machine.role.filter(|_| nodes.iter().all(|node| node.name != machine.name))
        else {
            continue;
        };
        let host = machine.options.login().cloned().map(Address::At);
        nodes.push(Node { host, ..Node::new(machine.name.clone(), role) });
        let found = "it stays, because another project may need it";
        warnings.push(Check::warn(
            machine.name.to_string(),
            found,
            "list the same nodes in the files of all projects",
        ));
    }
    warnings
}

//! Decides whether a change of files only needs its stacks to be applied.

use std::collections::BTreeMap;

use skep_access::{Cluster, Home, connect::nodes::SwarmAccess};
use skep_model::ClusterName;
use skep_service::{
    api::{EndpointSpec, raw_spec},
    routes::Route,
};
use skep_spec::{ClusterFile, ClusterSpec, find_other_origin};
use tokio_util::sync::CancellationToken;

/// What only a complete application of the cluster file may change, because that asks before removals, and reports URLs.
#[derive(Debug, PartialEq)]
pub struct Outline {
    cluster_file: Vec<u8>,
    /// The ports and host names by service.
    services: BTreeMap<String, (EndpointSpec, Option<Route>)>,
}

impl Outline {
    /// The outline of a cluster file with this content, whose desired state is `spec`.
    pub fn new(cluster_file: Vec<u8>, spec: &ClusterSpec) -> Self {
        let services = spec.stacks.iter().flatten().flat_map(|project| &project.services);
        let services = services.map(|one| {
            (one.name.clone(), (raw_spec::read_endpoint(&one.spec), Route::of_spec(&one.spec)))
        });
        Self { cluster_file, services: services.collect() }
    }
}

/// Returns the cluster if it belongs to the file, has its stacks, and all its nodes answer.
pub async fn open_if_deployable(
    home: &Home,
    name: &ClusterName,
    file: &ClusterFile,
    spec: &ClusterSpec,
    cancel: &CancellationToken,
) -> Option<Cluster> {
    // A complete application meets each of these errors again, and repairs or reports it.
    let cluster = Cluster::open(home, name).ok()?;
    let access = SwarmAccess::of_cluster(&cluster, cancel).await.ok()?;
    let mut stacks = spec.stacks.iter().flatten();
    let is_deployable = find_other_origin(home, name, file.path()).ok()?.is_none()
        && stacks.all(|project| cluster.record().stacks.contains(&project.stack))
        && access.list_unreached().iter().all(|node| cluster.machine_of(node).is_none());
    is_deployable.then_some(cluster)
}

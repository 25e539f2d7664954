//! The containers of running tasks: their files and their ports.

mod exec;
mod files;
mod forward;
mod owner;
mod removal_guard;

use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_service::{
    ServiceError,
    api::{Id, TaskState},
};
use tokio_util::sync::CancellationToken;

pub(crate) use self::files::append_private;
pub use self::forward::forward_port;
#[doc(hidden)]
pub use self::removal_guard::RemovalGuard;

/// A container on a node that this host reaches.
#[derive(Debug, Clone)]
pub struct TaskContainer {
    pub(crate) node: NodeEngine,
    pub(crate) id: String,
}

/// Returns the running containers of a service in the order of its replicas, or that of a task: `web.3`, or its ID.
///
/// # Errors
/// [`ClusterError::Service`] for an unknown name; [`ClusterError::Guarded`] if a node is not reached.
pub async fn find_containers(
    access: &SwarmAccess,
    text: &str,
    cancel: &CancellationToken,
) -> Result<Vec<TaskContainer>, ClusterError> {
    let found = match list_containers(access, text, &[TaskState::Running], cancel).await {
        Err(ClusterError::Service(ServiceError::Unknown { .. })) => {
            let task = access.services().running(text, cancel).await?;
            Vec::from_iter(task.map(|one| (one.node, one.container)))
        }
        found => found?,
    };
    found
        .into_iter()
        .map(|(node, id)| Ok(TaskContainer { node: access.find_node(node.as_str())?.clone(), id }))
        .collect()
}

/// Returns the nodes and the containers of a service's current tasks that have one of `states`.
pub(crate) async fn list_containers(
    access: &SwarmAccess,
    service: &str,
    states: &[TaskState],
    cancel: &CancellationToken,
) -> Result<Vec<(Id, String)>, ClusterError> {
    let services = access.services();
    // The engine finds a service by the same rules, so the second request need not wait for its ID.
    let filters = [("service", service), ("desired-state", "running")];
    let (service, tasks) =
        tokio::join!(services.service(service, cancel), services.tasks(&filters, cancel));
    let id = service?.id;
    let mut tasks = tasks?;
    tasks.retain(|task| task.service_id == id && states.contains(&task.status.state));
    tasks.sort_by_key(|task| task.slot);
    let containers = tasks
        .into_iter()
        .filter_map(|task| Some((task.node_id, task.status.container_status?.container_id)));
    Ok(containers.filter(|(_, id)| !id.is_empty()).collect())
}

//! The containers of running tasks: their files and their ports.

mod files;
mod forward;

use skep_access::{
    ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_service::{ServiceError, api::TaskState};
use tokio_util::sync::CancellationToken;

pub use self::forward::forward_port;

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
    let services = access.services();
    let found: Vec<_> = match services.service(text, cancel).await {
        Err(ServiceError::Unknown { .. }) => services
            .running(text, cancel)
            .await?
            .map(|one| (one.node, one.container))
            .into_iter()
            .collect(),
        service => {
            let mut tasks = services
                .tasks(&[("service", service?.id.as_str()), ("desired-state", "running")], cancel)
                .await?;
            tasks.retain(|task| task.status.state == TaskState::Running);
            tasks.sort_by_key(|task| task.slot);
            tasks
                .into_iter()
                .filter_map(|task| Some((task.node_id, task.status.container_status?.container_id)))
                .collect()
        }
    };
    found
        .into_iter()
        .map(|(node, id)| Ok(TaskContainer { node: access.find_node(node.as_str())?.clone(), id }))
        .collect()
}

//! Protects running services from images that their nodes cannot get.

use serde_json::Value;
use skep_access::ClusterError;
use skep_service::{
    api::{Service, TaskState},
    placement::evaluate_nodes,
    stack::{Action, NO_REGISTRY, Plan},
};
use skep_swarm::Node;
use tokio_util::sync::CancellationToken;

use super::Current;

/// Refuses a plan that would replace running tasks by ones without an image. In a cluster, that needs all suitable nodes to
/// be unreached, because Swarm otherwise finds one that has the image.
pub(super) async fn check_new_images(
    desired: &[Service],
    plan: &Plan,
    current: &Current<'_>,
    cancel: &CancellationToken,
) -> Result<(), ClusterError> {
    let access = current.access;
    let unreached = access.list_unreached();
    for step in plan.steps.iter().filter(|step| matches!(step.action, Action::Update(_))) {
        let Some(image) = step.image().filter(|image| image.starts_with(NO_REGISTRY)) else {
            continue;
        };
        let wanted = desired.iter().find(|one| one.spec.name == step.name);
        let (Some(wanted), Some(known)) = (wanted, current.find_service(&step.name)) else {
            continue;
        };
        let is_suitable = |node: &&Node| {
            let sites = evaluate_nodes(wanted, std::slice::from_ref(*node), &[]);
            sites.iter().all(|site| site.obstacles.is_empty())
        };
        let (lacking, served): (Vec<_>, Vec<_>) = access
            .nodes
            .iter()
            .filter(is_suitable)
            .partition(|node| unreached.iter().any(|one| one.id == node.id));
        let mut tasks = current.tasks.iter().filter(|task| task.service_id == known.id);
        // A plan may repair a machine of the cluster before it deploys.
        let may_be_repaired = |node: &&Node| {
            access.cluster.as_ref().is_some_and(|cluster| cluster.machine_of(node).is_some())
        };
        if lacking.is_empty()
            || access.cluster.is_some() && !served.is_empty()
            || lacking.iter().any(may_be_repaired)
            || !tasks.any(|task| task.status.state == TaskState::Running)
            || known.spec.task_template.container_spec.image == image
        {
            continue;
        }
        // Nodes keep the image of a rollback.
        let written: Value =
            access.manager.get_json(&format!("/services/{}", known.id), &[], cancel).await?;
        if written["PreviousSpec"]["TaskTemplate"]["ContainerSpec"]["Image"] == image {
            continue;
        }
        let names = Vec::from_iter(lacking.iter().map(|node| node.called())).join(", ");
        let text = format!(
            "cannot send the new image of {} to {names}, so the update would stop it; no service was changed",
            step.name
        );
        let fix = "deploy to the cluster by its name, or push the image to a registry and name it in `image`";
        return Err(ClusterError::refusal(text, fix));
    }
    Ok(())
}

//! The images of services, for machines that are about to get their tasks: no registry has images that were loaded
//! manually.

use std::collections::BTreeSet;

use skep_context::Context;
use skep_engine::image::ImageSummary;
use skep_model::{MachineName, Reason};
use skep_service::Services;
use skep_swarm::{Availability, NodeId, NodeState, Swarm};

use super::{
    ImageSource, find, load,
    names::{familiar, is_same},
    nodes,
};
use crate::{
    Cluster, ClusterError,
    connect::answers::{Scope, all},
};

/// An image of one machine, and the machines that lack it.
struct Transfer {
    image: String,
    source: ImageSource,
    to: Vec<String>,
}

/// Copies to `machines` the images that services use and only other machines have. Skips machines that cannot run them.
/// Engines pull images with a digest themselves, because these are from a registry.
///
/// # Errors
/// [`ClusterError::NoManager`], [`ClusterError::Service`]; [`ClusterError::Partly`] with the machines
/// that did not get one.
pub async fn copy_for_services(
    cluster: &Cluster,
    machines: &[MachineName],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    if machines.is_empty() {
        return Ok(());
    }
    let (manager, _) = cluster.manager(context.cancel).await?;
    let services = Services::new(&manager).list(context.cancel).await?;
    let images = services.into_iter().map(|one| one.spec.task_template.container_spec.image);
    let everywhere = Scope { cluster, machines: &[], context };
    send_all(cluster, find_transfers(everywhere, images.collect(), machines).await?, context).await
}

/// Copies the images of the tasks on the nodes `leaving` to the active nodes that lack them. With `force`, a failure is only
/// a warning.
pub(crate) async fn copy_for_drain(
    cluster: &Cluster,
    leaving: &[NodeId],
    force: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let copy = async {
        send_all(cluster, find_drain_transfers(cluster, leaving, context).await?, context).await
    };
    match copy.await {
        Err(error) if force && !error.is_cancelled() => {
            let text = format!("tasks may not find their images on other nodes: {error}");
            context.events.warn("", Reason::about(text, &error));
            Ok(())
        }
        copied => copied,
    }
}

/// Returns the steps of [`copy_for_drain`].
pub(crate) async fn plan_for_drain(
    cluster: &Cluster,
    leaving: &[NodeId],
    context: Context<'_>,
) -> Result<Vec<(String, &'static str)>, ClusterError> {
    let step = |one: Transfer| (format!("+ copy {} to {}", one.image, one.to.join(", ")), "");
    Ok(find_drain_transfers(cluster, leaving, context).await?.into_iter().map(step).collect())
}

async fn find_drain_transfers(
    cluster: &Cluster,
    leaving: &[NodeId],
    context: Context<'_>,
) -> Result<Vec<Transfer>, ClusterError> {
    if leaving.is_empty() {
        return Ok(Vec::new());
    }
    let (manager, _) = cluster.manager(context.cancel).await?;
    let on_nodes = leaving.iter().map(|node| ("node", node.as_str()));
    let filters: Vec<_> = on_nodes.chain([("desired-state", "running")]).collect();
    let tasks = Services::new(&manager).tasks(&filters, context.cancel).await?;
    // Tasks of global services have no slot, and do not move.
    let moving = tasks.into_iter().filter(|task| task.slot > 0);
    let images: BTreeSet<_> = moving.map(|task| task.spec.container_spec.image).collect();
    if images.is_empty() {
        return Ok(Vec::new());
    }
    let (mut ready, mut takers) = (Vec::new(), Vec::new());
    let (running, _) = Scope { cluster, machines: &[], context }.running().await?;
    for node in Swarm::new(&manager).nodes(context.cancel).await? {
        let machine = cluster.machine_of(&node).filter(|machine| running.contains(machine));
        let Some(machine) = machine.filter(|_| node.state == NodeState::Ready) else { continue };
        ready.push(machine.name.to_string());
        if node.availability == Availability::Active && !leaving.contains(&node.id) {
            takers.push(machine.name.clone());
        }
    }
    find_transfers(Scope { cluster, machines: &ready, context }, images, &takers).await
}

/// Returns the `images` that machines of `scope` have, and `takers` lack.
async fn find_transfers(
    scope: Scope<'_>,
    mut images: BTreeSet<String>,
    takers: &[MachineName],
) -> Result<Vec<Transfer>, ClusterError> {
    images.retain(|image| !image.contains('@'));
    if images.is_empty() || takers.is_empty() {
        return Ok(Vec::new());
    }
    let found = nodes(scope, &[]).await?;
    let found: Vec<_> =
        found.into_iter().filter_map(|(name, node)| Some((name, node.ok()?))).collect();
    let mut transfers = Vec::new();
    for image in images {
        let has = |images: &[ImageSummary]| is_there(images, &image);
        let Some((_, source)) = found.iter().find(|(_, node)| has(&node.images)) else { continue };
        let lacking =
            found.iter().filter(|(name, node)| takers.contains(name) && !has(&node.images));
        let mut lacking: Vec<_> = lacking.collect();
        if lacking.is_empty() {
            continue;
        }
        let source = find(&source.engine, &image, scope.context.cancel).await?;
        let source = ImageSource::Host(Box::new(source));
        // A swarm may have nodes with different processors.
        lacking.retain(|(_, node)| {
            source.wanted().iter().all(|one| is_same(one.architecture, &node.architecture))
        });
        let to: Vec<_> = lacking.iter().map(|(name, _)| name.to_string()).collect();
        // Without names, all machines would get it.
        transfers.extend((!to.is_empty()).then_some(Transfer { image, source, to }));
    }
    Ok(transfers)
}

async fn send_all(
    cluster: &Cluster,
    transfers: Vec<Transfer>,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    for Transfer { source, to, .. } in transfers {
        all(load(Scope { cluster, machines: &to, context }, &[source]).await?)?;
    }
    Ok(())
}

/// Returns whether an engine lists an image by the name or ID that a service uses.
fn is_there(images: &[ImageSummary], name: &str) -> bool {
    let has_tag = name.rsplit('/').next().is_some_and(|last| last.contains(':'));
    let name = familiar(&if has_tag { name.to_owned() } else { format!("{name}:latest") });
    images.iter().any(|image| image.repo_tags.contains(&name) || image.id == name)
}

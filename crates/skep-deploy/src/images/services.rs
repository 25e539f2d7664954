//! The images of services, for machines that are about to get their tasks: no registry has images that were loaded
//! manually.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use skep_access::{
    Cluster, ClusterError,
    connect::{
        answers::{Scope, all},
        nodes::SwarmAccess,
    },
};
use skep_context::Context;
use skep_engine::{Engine, image::ImageSummary};
use skep_model::{MachineName, Reason, natural};
use skep_service::{
    Services,
    api::{ServiceSpec, ServiceVersions, Task},
    placement::evaluate_nodes,
    stack::NO_REGISTRY,
};
use skep_swarm::{Availability, NodeId, NodeState, Swarm};

use super::{
    ImageSource, check_pullable, find_host_image, inspect_engines,
    names::{familiar_name, is_same},
    send_images,
};

/// An image of one machine, and the machines that lack it.
#[derive(Debug)]
pub struct ImageCopy {
    pub image: String,
    pub from: MachineName,
    pub to: Vec<MachineName>,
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
    for ImageCopy { image, from, to } in
        plan_copies_for_services(cluster, machines, &[], context).await?
    {
        copy_image(cluster, &image, &from, &to, false, context).await?;
    }
    Ok(())
}

/// Returns the copies of [`copy_for_services`], for existing `machines` and for `new` ones, which have no images.
pub async fn plan_copies_for_services(
    cluster: &Cluster,
    machines: &[MachineName],
    new: &[MachineName],
    context: Context<'_>,
) -> Result<Vec<ImageCopy>, ClusterError> {
    let has_swarm =
        cluster.record().machines.iter().any(|one| one.role.is_some() || one.node.is_some());
    if !has_swarm || machines.is_empty() && new.is_empty() {
        return Ok(Vec::new());
    }
    let (manager, _) = cluster.manager(context.cancel).await?;
    let services: Vec<ServiceVersions> = manager.get_json("/services", &[], context.cancel).await?;
    let image = |spec: &ServiceSpec| spec.task_template.container_spec.image.clone();
    // A rollback needs the earlier build.
    let earlier = services.iter().flat_map(|one| &one.previous_spec).map(image);
    let earlier = earlier.filter(|name| name.starts_with(NO_REGISTRY));
    let mut images: BTreeSet<_> =
        services.iter().map(|one| image(&one.spec)).chain(earlier).collect();
    // A service may run a plugin instead.
    images.remove("");
    if images.is_empty() {
        return Ok(Vec::new());
    }
    let (running, _) = Scope { cluster, machines: &[], context }.running().await?;
    let running: Vec<_> = running.iter().map(|machine| machine.name.to_string()).collect();
    find_copies(Scope { cluster, machines: &running, context }, images, machines, new).await
}

/// Returns the copies of the images of the tasks on the nodes `leaving`, to the active nodes that lack them.
pub async fn plan_copies_for_drain(
    cluster: &Cluster,
    leaving: &[NodeId],
    context: Context<'_>,
) -> Result<Vec<ImageCopy>, ClusterError> {
    if leaving.is_empty() {
        return Ok(Vec::new());
    }
    let (manager, _) = cluster.manager(context.cancel).await?;
    let moving = list_moving(&manager, leaving, context).await?.into_iter();
    let images: BTreeSet<_> = moving.map(|task| task.spec.container_spec.image).collect();
    if images.is_empty() {
        return Ok(Vec::new());
    }
    let mut ready = Vec::new();
    let mut takers = Vec::new();
    let (running, _) = Scope { cluster, machines: &[], context }.running().await?;
    for node in Swarm::new(&manager).nodes(context.cancel).await? {
        let machine = cluster.machine_of(&node).filter(|machine| running.contains(machine));
        let Some(machine) = machine.filter(|_| node.state == NodeState::Ready) else { continue };
        ready.push(machine.name.to_string());
        if node.availability == Availability::Active && !leaving.contains(&node.id) {
            takers.push(machine.name.clone());
        }
    }
    find_copies(Scope { cluster, machines: &ready, context }, images, &takers, &[]).await
}

/// Refuses a drain of the nodes `leaving` after which a service would [lack its image](check_pullable).
///
/// # Errors
/// [`ClusterError::Guarded`]; errors of the engines.
pub async fn check_pulls_for_drain(
    cluster: &Cluster,
    leaving: &[NodeId],
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let cancel = context.cancel;
    let (manager, _) = cluster.manager(cancel).await?;
    let mut moving = list_moving(&manager, leaving, context).await?;
    moving.retain(|task| task.spec.container_spec.image.contains('@'));
    if moving.is_empty() {
        return Ok(());
    }
    let access = SwarmAccess::connect(&manager, Some(cluster), cancel).await?;
    let mut services = access.services().list(cancel).await?;
    services.retain(|service| moving.iter().any(|task| task.service_id == service.id));
    let each = services.iter().map(async |service| {
        let mut sites = evaluate_nodes(service, &access.nodes, &[]);
        sites.retain(|site| site.obstacles.is_empty() && !leaving.contains(&site.node));
        let takers =
            access.reached.iter().filter(|node| sites.iter().any(|site| site.node == node.id));
        check_pullable(service, &Vec::from_iter(takers), cancel).await
    });
    try_join_all(Vec::from_iter(each)).await.map(drop)
}

/// Returns the tasks that a drain of the nodes `leaving` moves.
async fn list_moving(
    manager: &Engine,
    leaving: &[NodeId],
    context: Context<'_>,
) -> Result<Vec<Task>, ClusterError> {
    let on_nodes = leaving.iter().map(|node| ("node", node.as_str()));
    let filters: Vec<_> = on_nodes.chain([("desired-state", "running")]).collect();
    let mut tasks = Services::new(manager).tasks(&filters, context.cancel).await?;
    // Tasks of global services have no slot, and do not move.
    tasks.retain(|task| task.slot > 0);
    Ok(tasks)
}

/// Returns the `images` that machines of `scope` have, and that `takers` or `new` machines lack.
async fn find_copies(
    scope: Scope<'_>,
    mut images: BTreeSet<String>,
    takers: &[MachineName],
    new: &[MachineName],
) -> Result<Vec<ImageCopy>, ClusterError> {
    images.retain(|image| !image.contains('@'));
    if images.is_empty() || takers.is_empty() && new.is_empty() {
        return Ok(Vec::new());
    }
    let found = inspect_engines(scope, &[]).await?;
    let found: Vec<_> =
        found.into_iter().filter_map(|(name, node)| Some((name, node.ok()?))).collect();
    let mut copies = Vec::new();
    for image in images {
        let has = |images: &[ImageSummary]| is_there(images, &image);
        let Some((from, source)) = found.iter().find(|(_, node)| has(&node.images)) else {
            continue;
        };
        let lacking =
            found.iter().filter(|(name, node)| takers.contains(name) && !has(&node.images));
        let mut lacking: Vec<_> = lacking.collect();
        if !lacking.is_empty() {
            let source = ImageSource::Host(Box::new(
                find_host_image(&source.engine, &image, scope.context.cancel).await?,
            ));
            // A swarm may have nodes with different processors.
            lacking.retain(|(_, node)| {
                source.wanted().iter().all(|one| is_same(one.architecture, &node.architecture))
            });
        }
        let mut to: Vec<_> = lacking.iter().map(|(name, _)| name).chain(new).cloned().collect();
        to.sort_by(|one, other| natural(one.as_str(), other.as_str()));
        copies.extend((!to.is_empty()).then(|| ImageCopy { image, from: from.clone(), to }));
    }
    Ok(copies)
}

/// Copies an image from one machine to others. If that `is_optional`, a failure is only a warning.
pub async fn copy_image(
    cluster: &Cluster,
    image: &str,
    from: &MachineName,
    to: &[MachineName],
    is_optional: bool,
    context: Context<'_>,
) -> Result<(), ClusterError> {
    let machines: Vec<_> = to.iter().map(ToString::to_string).collect();
    let copied = async {
        let engine = cluster.engine(cluster.machine(from.as_str())?, context.cancel).await?;
        let source =
            ImageSource::Host(Box::new(find_host_image(&engine, image, context.cancel).await?));
        all(send_images(Scope { cluster, machines: &machines, context }, &[source], false).await?)
            .map(drop)
    };
    match copied.await {
        Err(error) if is_optional && !error.is_cancelled() => {
            let text = format!("tasks may not find {image} on {}: {error}", machines.join(", "));
            context.events.warn("", Reason::about(text, &error));
            Ok(())
        }
        copied => copied,
    }
}

/// Returns whether an engine lists an image by the name or ID that a service uses.
fn is_there(images: &[ImageSummary], name: &str) -> bool {
    let has_tag = name.rsplit('/').next().is_some_and(|last| last.contains(':'));
    let name = familiar_name(&if has_tag { name.to_owned() } else { format!("{name}:latest") });
    images.iter().any(|image| image.repo_tags.contains(&name) || image.id == name)
}

//! Decides which image a name means now: a build's, that of the cluster's registry, or the newest that this host or a node
//! has. Images that nodes have pulled are left to their registry.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use serde_json::Value;
use skep_access::{
    ClusterError,
    connect::nodes::{NodeAnswers, NodeEngine, SilentNode, SwarmAccess},
};
use skep_engine::Engine;
use skep_machine::HostEngine;
use skep_node::EMPTY_IMAGE;
use skep_service::{
    api::{Container, Service, Task, TaskState},
    spec::image::{registry, with_tag},
    stack::{LocalImage, NO_REGISTRY, Plan, ResolveImage, StackService, local_repository},
};
use skep_swarm::NodeState;
use tokio_util::sync::CancellationToken;

use super::{
    Current, Deployment,
    processors::{can_run_on, check_architecture},
};
use crate::images::{
    FoundImage, ImageSource, ImageTransfer, connect_to_host, find_puller, is_same_architecture,
};

/// What the name of an image means.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "there is one for each image of a stack")]
enum Meaning {
    Elsewhere,
    Pushed,
    /// Without an image, it is not built or loaded yet.
    Local {
        digest: String,
        image: Option<FoundImage>,
    },
}

/// The image of a service.
pub(super) struct ImageChoice {
    pub(super) service: String,
    local: LocalImage,
    /// The name in the file, if there is one.
    written: Option<String>,
    pub(super) image: Option<FoundImage>,
    previous: Option<FoundImage>,
}

/// The images of services, and what is unknown about them.
#[derive(Default)]
pub(super) struct ImageChoices {
    pub(super) choices: Vec<ImageChoice>,
    pub(super) warnings: Vec<String>,
    /// Reasons that prevent the deployment.
    pub(super) unanswered: Vec<String>,
}

impl From<ImageChoice> for ImageChoices {
    fn from(choice: ImageChoice) -> Self {
        Self { choices: vec![choice], ..Self::default() }
    }
}

impl ImageChoice {
    pub(super) fn to_entry(&self) -> (String, LocalImage) {
        (self.service.clone(), self.local.clone())
    }

    /// Returns the service if its image is built, with the image's processor once that has happened.
    pub(super) fn to_processor(&self) -> Option<(&str, Option<&str>)> {
        let processor = self.image.as_ref().map(|image| image.architecture.as_str());
        matches!(self.local, LocalImage::Built { .. }).then_some((&self.service, processor))
    }
}

impl Deployment {
    pub(super) async fn choose_images(
        &self,
        current: &Current<'_>,
        host: &HostEngine,
        built: &BTreeMap<String, FoundImage>,
        loaded: &[ImageSource],
        cancel: &CancellationToken,
    ) -> Result<ImageChoices, ClusterError> {
        // In a rollback, a name must not mean the newest image. Only names from an image's content are looked up.
        let is_open = |one: &&StackService| {
            one.image != EMPTY_IMAGE
                && (self.restoration.is_none() || one.image.starts_with(NO_REGISTRY))
        };
        let services = Vec::from_iter(self.project.services.iter().filter(is_open));
        let mut all = ImageChoices::default();
        let names: BTreeSet<_> = services
            .iter()
            .filter(|one| self.find_build(one).is_none())
            .map(|one| with_tag(&one.image))
            .collect();
        let host = connect_to_host(host, cancel).await.unwrap_or_else(|reason| {
            all.warnings
                .extend(names.first().map(|_| format!("cannot check for newer images: {reason}")));
            None
        });
        let meanings = names
            .iter()
            .map(|name| self.find_meaning(name, current.access, host.as_ref(), loaded, cancel));
        let meanings: BTreeMap<_, _> = try_join_all(meanings)
            .await?
            .into_iter()
            .zip(&names)
            .map(|(one, name)| (name, one))
            .collect();
        let containers = &list_containers(current.access, cancel).await?;
        let each = services.iter().map(|wanted| {
            let build = self.find_build(wanted).map(|service| built.get(service).cloned());
            let meaning = match &build {
                Some(image) => Meaning::Local {
                    digest: image.as_ref().map_or("next".into(), |one| one.digest.clone()),
                    image: image.clone(),
                },
                None => meanings[&with_tag(&wanted.image)].clone(),
            };
            choose_image(wanted, meaning, build.is_some(), current, containers, cancel)
        });
        for one in try_join_all(each).await? {
            all.choices.extend(one.choices);
            all.warnings.extend(one.warnings);
            all.unanswered.extend(one.unanswered);
        }
        Ok(all)
    }

    /// Returns the service whose build results in the image of `wanted`.
    pub(super) fn find_build(&self, wanted: &StackService) -> Option<&String> {
        let builds = &self.workflow.builds;
        let name = with_tag(&wanted.image);
        let of_other =
            || builds.iter().find(|(_, build)| build.tags.iter().any(|tag| with_tag(tag) == name));
        builds.get_key_value(&wanted.name).or_else(of_other).map(|(service, _)| service)
    }

    async fn find_meaning(
        &self,
        name: &str,
        access: &SwarmAccess,
        host: Option<&Engine>,
        loaded: &[ImageSource],
        cancel: &CancellationToken,
    ) -> Result<Meaning, ClusterError> {
        if name.contains('@')
            || name.starts_with("sha256:")
            || !name.contains(':')
            || access.reached.is_empty()
        {
            return Ok(Meaning::Elsewhere);
        }
        if self.resolve != ResolveImage::Never && is_pushed(name, access, cancel).await? {
            return Ok(Meaning::Pushed);
        }
        if let Some(digest) = loaded.iter().rev().find_map(|source| source.find_digest(name)) {
            return Ok(Meaning::Local { digest, image: None });
        }
        let found = try_join_all(
            access.reached.iter().map(|node| FoundImage::find(&node.engine, name, cancel)),
        )
        .await?;
        let mut found: Vec<_> = found.into_iter().flatten().collect();
        if registry(name) != "localhost" && self.is_published(name, &found, access, cancel).await? {
            return Ok(Meaning::Elsewhere);
        }
        if let Some(host) = host.filter(|_| found.is_empty() || !self.outlook.loads_archives) {
            let own = FoundImage::find_on_host(host, name, cancel).await?;
            found.extend(own.map(|own| own.with_digest_of(&found)));
        }
        // With several processors, a name means several images.
        found.retain(|one| {
            access
                .nodes
                .iter()
                .all(|node| is_same_architecture(&one.architecture, &node.platform.architecture))
        });
        Ok(match found.into_iter().max_by_key(FoundImage::current_since) {
            Some(image) => Meaning::Local { digest: image.digest.clone(), image: Some(image) },
            None => Meaning::Elsewhere,
        })
    }

    /// Returns whether the nodes' `copies` of an image are from a registry. That is only asked if an engine does not tell.
    async fn is_published(
        &self,
        name: &str,
        copies: &[FoundImage],
        access: &SwarmAccess,
        cancel: &CancellationToken,
    ) -> Result<bool, ClusterError> {
        if copies.iter().any(|one| one.is_published == Some(true)) {
            return Ok(true);
        }
        if copies.iter().all(|one| one.is_published.is_some()) {
            return Ok(false);
        }
        // If the manager does not find the image, the nodes cannot pull it either, so they depend on the copies.
        let login = self.options.credentials.get(registry(name));
        Ok(find_puller(&access.manager, name, login, cancel).await?.is_some())
    }
}

/// Whether the cluster's registry has an image. Engines look there before Docker Hub.
async fn is_pushed(
    name: &str,
    access: &SwarmAccess,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    let Some(own) = access.cluster.as_ref().and_then(|cluster| cluster.record().registry.as_ref())
    else {
        return Ok(false);
    };
    let path = match registry(name) {
        "docker.io" => format!("/distribution/{}/{name}/json", own.address()),
        host if host.replace("127.0.0.1", "localhost") == own.address() => {
            format!("/distribution/{name}/json")
        }
        _ => return Ok(false),
    };
    match access.manager.get_json::<Value>(&path, &[], cancel).await {
        Ok(_) => Ok(true),
        // Nodes cannot pull what the engine does not find there.
        Err(error) if error.api().is_some() => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The containers of each node, with the IDs of their images.
type Containers<'a> = NodeAnswers<'a, BTreeMap<String, String>>;

async fn list_containers<'a>(
    access: &'a SwarmAccess,
    cancel: &CancellationToken,
) -> Result<Containers<'a>, ClusterError> {
    let list = async |node: &NodeEngine| {
        let all: Vec<Container> =
            node.engine.get_json("/containers/json", &[("all", "1")], cancel).await?;
        Ok(all.into_iter().map(|one| (one.id, one.image_id)).collect())
    };
    access.ask_nodes(cancel, list).await
}

async fn choose_image(
    wanted: &StackService,
    meaning: Meaning,
    is_built: bool,
    current: &Current<'_>,
    containers: &Containers<'_>,
    cancel: &CancellationToken,
) -> Result<ImageChoices, ClusterError> {
    let service = wanted.name.clone();
    let plain = with_tag(&wanted.image);
    let known = current.find_service(&service);
    let running = known.map_or("", |one| &one.spec.task_template.container_spec.image);
    let (digest, image) = match meaning {
        Meaning::Local { digest, image }
            if is_built || !running.starts_with(&format!("{plain}@")) =>
        {
            (digest, image)
        }
        Meaning::Pushed => {
            let local = LocalImage::Pushed;
            return Ok(
                ImageChoice { service, local, written: None, image: None, previous: None }.into()
            );
        }
        _ => return Ok(ImageChoices::default()),
    };
    let mut stale = None;
    let mut is_stale = false;
    if let Some(known) = known.filter(|_| running == plain) {
        let tasks = list_current_tasks(known, &current.tasks);
        let has_task =
            |node: &&SilentNode| tasks.iter().any(|task| task.node_id.as_str() == node.id.as_str());
        if let Some(node) =
            containers.silent.iter().filter(has_task).find(|node| node.is_unexpected())
        {
            let unanswered = vec![format!("cannot check the image of {service}: {node}")];
            return Ok(ImageChoices { unanswered, ..ImageChoices::default() });
        }
        let ids = tasks.iter().filter_map(|task| task.status.container_status.as_ref());
        let images: BTreeMap<_, _> = ids
            .filter_map(|one| {
                let mut nodes = containers.answered.iter();
                nodes.find_map(|(node, all)| Some((all.get(&one.container_id)?, &node.engine)))
            })
            .collect();
        for (id, engine) in images {
            // containerd's store can forget an image whose name has moved, although a container uses it.
            let own = FoundImage::find(engine, id, cancel).await?;
            if own.as_ref().is_none_or(|own| own.digest != digest) {
                is_stale = true;
                stale = own.or(stale);
            }
        }
    }
    let is_exact = running.starts_with(NO_REGISTRY)
        && known.and_then(|one| one.spec.labels.get("com.docker.stack.image"))
            == Some(&wanted.image);
    // Nodes that are not reached only know the name.
    let unreached = list_ready_unreached(current.access);
    if !is_built && !is_exact && !unreached.is_empty() {
        let text = format!(
            "{service} runs an older {plain}, and the newer one cannot be sent to {}",
            unreached.join(", ")
        );
        let text = Vec::from_iter(is_stale.then_some(text));
        let none = ImageChoices::default();
        return Ok(match containers.silent.iter().any(SilentNode::is_unexpected) {
            true => ImageChoices { unanswered: text, ..none },
            false => ImageChoices { warnings: text, ..none },
        });
    }
    let exact = |digest: &str| format!("{}:{digest}", local_repository(&service));
    let previous = stale.as_ref().map(|one| exact(&one.digest));
    let local = match is_exact || is_stale {
        _ if is_built => LocalImage::Built { name: exact(&digest), previous },
        true => LocalImage::Loaded { name: exact(&digest), previous },
        false => LocalImage::Loaded { name: plain.clone(), previous },
    };
    let written = Some(plain).filter(|name| !is_built || !name.starts_with(NO_REGISTRY));
    Ok(ImageChoice { service, local, written, image, previous: stale }.into())
}

/// Returns the running tasks of a service; without any, the last one that had a container.
fn list_current_tasks<'t>(service: &Service, tasks: &'t [Task]) -> Vec<&'t Task> {
    let own = tasks
        .iter()
        .filter(|task| task.service_id == service.id && task.status.container_status.is_some());
    let running: Vec<_> =
        own.clone().filter(|task| task.status.state == TaskState::Running).collect();
    if running.is_empty() {
        own.max_by_key(|task| task.created_at).into_iter().collect()
    } else {
        running
    }
}

fn list_ready_unreached(access: &SwarmAccess) -> Vec<&str> {
    access
        .list_unreached()
        .into_iter()
        .filter(|node| node.state == NodeState::Ready)
        .map(|node| node.called())
        .collect()
}

/// Returns the transfers of the chosen images that a plan uses. Those for rollbacks come last: with its name, an image that
/// is tagged again would count as the newest.
pub(super) async fn plan_transfers(
    choices: &[ImageChoice],
    plan: &Plan,
    access: &SwarmAccess,
    warnings: &mut Vec<String>,
    cancel: &CancellationToken,
) -> Result<Vec<ImageTransfer>, ClusterError> {
    let unreached = list_ready_unreached(access).join(", ");
    let mut wanted = BTreeMap::new();
    let used: BTreeSet<_> = plan.steps.iter().filter_map(|step| step.image()).collect();
    for choice in choices {
        let (LocalImage::Built { name, previous } | LocalImage::Loaded { name, previous }) =
            &choice.local
        else {
            continue;
        };
        if !used.contains(name.as_str()) {
            continue;
        }
        if let Some(image) = &choice.image {
            check_architecture(&choice.service, &image.architecture, &access.nodes)?;
        }
        if !unreached.is_empty() {
            warnings.push(format!(
                "cannot send the image of {} to {unreached}: its tasks will not start there",
                choice.service
            ));
        }
        for (is_previous, image, name) in
            [(false, &choice.image, Some(name)), (true, &choice.previous, previous.as_ref())]
        {
            let Some((image, name)) = image.as_ref().zip(name) else { continue };
            let entry = wanted.entry((is_previous, &image.digest));
            let (_, needed, written) = entry.or_insert((image, BTreeSet::new(), BTreeSet::new()));
            needed.insert(name);
            written.extend(choice.written.iter().filter(|_| !is_previous));
        }
    }
    let each = wanted.values().map(|(image, needed, written)| async move {
        let (able, unable): (Vec<_>, Vec<_>) = access.reached.iter().partition(|reached| {
            let mut own = access.nodes.iter().filter(|node| node.id == reached.id);
            own.all(|node| can_run_on(&image.architecture, node))
        });
        let each = able.into_iter().map(|node| async move {
            let names = (needed | written).into_iter().map(|name| async move {
                let own = FoundImage::find(&node.engine, name, cancel).await?;
                Ok::<_, ClusterError>(
                    own.map_or(needed.contains(name), |own| own.digest != image.digest),
                )
            });
            let is_lacking = try_join_all(Vec::from_iter(names)).await?.contains(&true);
            Ok::<_, ClusterError>(is_lacking.then(|| node.clone()))
        });
        let to = Vec::from_iter(try_join_all(Vec::from_iter(each)).await?.into_iter().flatten());
        Ok::<_, ClusterError>((to, unable))
    });
    let recipients = try_join_all(Vec::from_iter(each)).await?;
    let mut transfers = Vec::new();
    for ((image, needed, written), (to, unable)) in wanted.values().zip(recipients) {
        if let Some(name) = written.first().or(needed.first()).filter(|_| !to.is_empty()) {
            if !unable.is_empty() {
                let nodes: Vec<_> = unable.iter().map(|node| node.name.as_str()).collect();
                warnings.push(format!(
                    "{name} is for {}, so its tasks do not run on {}",
                    image.architecture,
                    nodes.join(", ")
                ));
            }
            let aliases =
                (needed | written).into_iter().filter(|alias| alias != name).cloned().collect();
            transfers.push(ImageTransfer {
                image: (*image).clone(),
                name: (*name).clone(),
                aliases,
                to,
            });
        }
    }
    Ok(transfers)
}

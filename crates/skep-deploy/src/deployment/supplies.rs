//! The images and bound files that the services of a backup need on the machines, before their swarm returns.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use skep_access::{
    Cluster, ClusterError,
    connect::nodes::{NodeEngine, SwarmAccess},
};
use skep_context::Context;
use skep_data::manager_state::StoredService;
use skep_engine::Engine;
use skep_model::MachineName;
use skep_node::EMPTY_IMAGE;
use skep_service::{
    spec::image::{registry, with_tag},
    stack::{NO_REGISTRY, local_repository},
};
use skep_swarm::{Node, NodeId};
use tokio_util::sync::CancellationToken;

use super::{
    BindCopy, Deployment,
    bind_copies::{plan_restored_copies, read_digest},
    binds::list_host_binds,
    build::find_built,
};
use crate::images::{FoundImage, ImageTransfer, connect_to_host};

const MAY_DIFFER: &str = "it may be another version than the backup's";
const CANNOT_START: &str = "the service cannot start until you deploy it again";

/// What the machines get for the services of a backup.
#[derive(Debug)]
pub struct Supplies {
    access: SwarmAccess,
    transfers: Vec<ImageTransfer>,
    builds: Vec<Rebuild>,
    copies: Vec<BindCopy>,
    /// What is unavailable or replaced, with the consequence.
    findings: Vec<(String, &'static str)>,
}

/// The build of an image that no engine has.
#[derive(Debug)]
struct Rebuild {
    deployment: Deployment,
    /// The service that has the build.
    service: String,
    /// The image's name in the backup.
    name: String,
}

impl Supplies {
    /// Looks for what `machines` lack on each other, on this host, and in the stacks of the `project`. The first machine
    /// builds if this host cannot.
    pub async fn plan(
        cluster: &Cluster,
        machines: &[MachineName],
        services: &[StoredService],
        project: &[Deployment],
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let access = connect_machines(cluster, machines, cancel).await?;
        let digests = services.iter().flat_map(list_digests).collect();
        let mut files = Vec::new();
        for stack in project.iter().filter(|stack| stack.copies_binds()) {
            let bound = list_host_binds(&stack.project, &stack.workflow);
            files.extend(bound.into_iter().map(|path| (path, &*stack.workflow.directory)));
        }
        let (copies, lost) = plan_restored_copies(digests, &files, &access, cancel).await?;
        let lacking = services.iter().filter(|one| !list_digests(one).is_disjoint(&lost));
        let findings = Vec::from_iter(lacking.map(|one| {
            (format!("the files that {} binds have changed or are missing", one.name), CANNOT_START)
        }));
        let mut supplies =
            Self { access, transfers: Vec::new(), builds: Vec::new(), copies, findings };
        // The plan names the images that are not found without this engine.
        let host = connect_to_host(cluster.home().engine(), cancel).await.unwrap_or_default();
        // A name with a digest is from a registry, and an engine cannot give it to a copy.
        let local = services.iter().filter(|one| !one.image.is_empty() && !one.image.contains('@'));
        // The scheduler's image is installed with the node program.
        let local = local.filter(|one| one.image != EMPTY_IMAGE);
        let by_image = BTreeMap::from_iter(local.map(|one| (with_tag(&one.image), one)));
        for (name, service) in by_image {
            supplies.plan_image(name, service, host.as_ref(), project, cancel).await?;
        }
        Ok(supplies)
    }

    async fn plan_image(
        &mut self,
        name: String,
        service: &StoredService,
        host: Option<&Engine>,
        project: &[Deployment],
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let nodes = &self.access.reached;
        let engines = Vec::from_iter(nodes.iter().map(|node| &node.engine).chain(host));
        let named = find_on_each(&engines, &name, cancel).await?;
        let digest = name.strip_prefix(NO_REGISTRY).and_then(|rest| Some(rest.split_once(':')?.1));
        let is_exact = |image: &FoundImage| digest.is_none_or(|digest| image.digest == digest);
        let lacking =
            nodes.iter().zip(&named).filter(|(_, own)| !own.as_ref().is_some_and(is_exact));
        let to = Vec::from_iter(lacking.map(|(node, _)| node.clone()));
        let is_pulled =
            named[..nodes.len()].iter().flatten().any(|one| one.is_published == Some(true));
        if to.is_empty() || is_pulled && digest.is_none() {
            return Ok(());
        }
        let mut found = Vec::from_iter(named.into_iter().flatten());
        if let Some(written) = service.written_image.as_ref().filter(|_| digest.is_some()) {
            found.extend(find_on_each(&engines, written, cancel).await?.into_iter().flatten());
        }
        if let Some(image) = found.iter().find(|image| is_exact(image)).cloned() {
            self.transfers.push(ImageTransfer { image, name, aliases: BTreeSet::new(), to });
        } else if let Some((deployment, service)) = find_project_build(project, &service.name) {
            self.builds.push(Rebuild { deployment: deployment.clone(), service, name });
        } else if let Some(image) = found.into_iter().next() {
            self.findings.push((format!("{} gets its present image", service.name), MAY_DIFFER));
            self.transfers.push(substitute_image(image, &service.name, name, to));
        } else {
            let consequence = match registry(&name) {
                "localhost" | NO_REGISTRY => CANNOT_START,
                _ => "the service only starts if a registry has it",
            };
            let text = format!("no engine has the image {name} of {}", service.name);
            self.findings.push((text, consequence));
        }
        Ok(())
    }

    /// Whether everything was found or can be built.
    pub fn is_complete(&self) -> bool {
        self.findings.is_empty()
    }

    /// Warns of what is unavailable or replaced, for a change whose plan does not have these lines.
    #[doc(hidden)]
    pub fn warn_of_missing(&self, events: &skep_model::Events) {
        for (text, consequence) in &self.findings {
            events.warn("", format!("{text}: {consequence}"));
        }
    }

    /// Returns the lines of a plan, with their consequences.
    pub fn list_steps(&self) -> Vec<(String, &'static str)> {
        let findings = self.findings.iter().map(|(text, effect)| (format!("! {text}"), *effect));
        let builds = self.builds.iter().map(|build| {
            (format!("+ build the image of {} from the present files", build.service), MAY_DIFFER)
        });
        let images = self.transfers.iter().map(|one| (one.image(), one.nodes()));
        let sent = images.chain(self.copies.iter().map(|one| (one.name(), one.nodes())));
        let sent = sent.map(|(name, to)| (format!("+ send {name} to {}", to.join(", ")), ""));
        findings.chain(builds).chain(sent).collect()
    }

    /// Builds and sends. It changes nothing in the present swarm.
    pub async fn run(&self, cluster: &Cluster, context: Context<'_>) -> Result<(), ClusterError> {
        let host = cluster.home().engine();
        for Rebuild { deployment, service, name } in &self.builds {
            let look = || find_built(&deployment.builds, host, Some(&self.access), context.cancel);
            if let (_, Some(due)) = Box::pin(look()).await? {
                Box::pin(due.run(context)).await?;
            }
            let image = Box::pin(look()).await?.0.remove(service).ok_or_else(|| {
                ClusterError::Build { service: service.clone(), output: Vec::new() }
            })?;
            let transfer =
                substitute_image(image, service, name.clone(), self.access.reached.clone());
            Box::pin(transfer.run(context)).await?;
        }
        for transfer in &self.transfers {
            Box::pin(transfer.run(context)).await?;
        }
        for copy in &self.copies {
            Box::pin(copy.run(&self.access, context)).await?;
        }
        Ok(())
    }
}

/// Describes machines as the nodes that they will be. They may have no swarm now.
async fn connect_machines(
    cluster: &Cluster,
    machines: &[MachineName],
    cancel: &CancellationToken,
) -> Result<SwarmAccess, ClusterError> {
    let each = machines.iter().map(|name| async move {
        let engine = cluster.engine(cluster.machine(name.as_str())?, cancel).await?;
        let id = NodeId::new(name.as_str());
        let mut node = Node { id: id.clone(), ..Node::default() };
        node.platform.architecture = engine.info(cancel).await?.architecture;
        Ok::<_, ClusterError>((node, NodeEngine { id, name: name.to_string(), engine }))
    });
    let (nodes, reached): (_, Vec<_>) =
        try_join_all(Vec::from_iter(each)).await?.into_iter().unzip();
    let first = reached.first().ok_or_else(|| ClusterError::request("no machine is running"))?;
    Ok(SwarmAccess {
        manager: first.engine.clone(),
        cluster: Some(cluster.clone()),
        nodes,
        reached,
    })
}

fn list_digests(service: &StoredService) -> BTreeSet<String> {
    service.mount_sources.iter().filter_map(|source| read_digest(source)).collect()
}

async fn find_on_each(
    engines: &[&Engine],
    name: &str,
    cancel: &CancellationToken,
) -> Result<Vec<Option<FoundImage>>, ClusterError> {
    let each = Vec::from_iter(engines.iter().map(|engine| FoundImage::find(engine, name, cancel)));
    Ok(try_join_all(each).await?)
}

/// Returns the stack and the service whose build results in the image of `service`.
fn find_project_build<'p>(
    project: &'p [Deployment],
    service: &str,
) -> Option<(&'p Deployment, String)> {
    project.iter().find_map(|deployment| {
        let wanted = deployment.project.services.iter().find(|one| one.name == service)?;
        Some((deployment, deployment.find_build(wanted)?.clone()))
    })
}

/// Gives an image the name of a `lost` one on the nodes, because an update of the service would rerun a job, or roll back
/// while its database starts. Deployments compare contents, so the name does not mislead them.
fn substitute_image(
    image: FoundImage,
    service: &str,
    lost: String,
    to: Vec<NodeEngine>,
) -> ImageTransfer {
    let name = format!("{}:{}", local_repository(service), image.digest);
    ImageTransfer { image, name, aliases: [lost].into(), to }
}

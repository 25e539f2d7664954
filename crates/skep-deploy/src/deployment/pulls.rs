//! Pulls an image before its service is created, because only an engine that has an image tells which volumes it declares.

use secrecy::SecretString;
use skep_access::ClusterError;
use skep_context::Context;
use skep_engine::Engine;
use skep_service::{
    api::{Service, ServiceSpec},
    pins::VolumeGroup,
    spec::image::{registry, with_tag},
    stack::NO_REGISTRY,
};

use super::{Current, Deployment};
use crate::images::{FoundImage, find_puller};

/// The pull of an image on the node that is most likely to run it.
#[derive(Debug, Clone)]
pub struct ImagePull {
    image: String,
    node: String,
    engine: Engine,
    login: Option<SecretString>,
}

impl Deployment {
    pub(super) fn plan_pull(
        &self,
        spec: &ServiceSpec,
        known: Option<&Service>,
        current: &Current<'_>,
    ) -> Option<ImagePull> {
        let image = with_tag(&spec.task_template.container_spec.image);
        if ["localhost", NO_REGISTRY].contains(&registry(&image)) {
            return None;
        }
        let access = current.access;
        let mut tasks = current.tasks.iter().filter(|task| !task.status.state.is_over());
        let running = tasks.find(|task| known.is_some_and(|known| known.id == task.service_id));
        let mut group = VolumeGroup::default();
        group.services.push(Service { spec: spec.clone(), ..Service::default() });
        let chosen = || Some(&group.choose_node(&access.nodes, &current.tasks)?.id);
        let id = running.map(|task| &task.node_id).or_else(chosen);
        let node = access.reached.iter().min_by_key(|node| Some(&node.id) != id)?;
        let login = self.options.credentials.get(registry(&image)).cloned();
        // The credentials of a single service are in the client of its manager.
        let engine =
            if access.manager.has_registry_auth() { &access.manager } else { &node.engine };
        Some(ImagePull { image, node: node.name.clone(), engine: engine.clone(), login })
    }
}

impl ImagePull {
    /// Pulls the images, and returns whether any declares volumes. The rollout reports one that no registry has.
    ///
    /// # Errors
    /// [`ClusterError::Engine`] if a registry has an image, and its pull fails.
    pub async fn run_all(pulls: &[Self], context: Context<'_>) -> Result<bool, ClusterError> {
        let each = pulls.iter().map(|pull| Box::pin(pull.run(context)));
        Ok(futures_util::future::try_join_all(Vec::from_iter(each)).await?.contains(&true))
    }

    async fn run(&self, Context { events, cancel, .. }: Context<'_>) -> Result<bool, ClusterError> {
        let Self { image, node, engine, login } = self;
        let Some(engine) = &find_puller(engine, image, login.as_ref(), cancel).await? else {
            return Ok(false);
        };
        let step = events.step(node, format!("pulling {image}"));
        step.end_with(engine.pull_image(image, cancel).await.map_err(ClusterError::from))?;
        let found = FoundImage::find(engine, image, cancel).await?;
        Ok(found.is_some_and(|image| !image.volumes.is_empty()))
    }
}

//! Creates the container of a machine.

use bollard::{
    Docker,
    models::{ContainerCreateBody, ContainerSummaryStateEnum},
    query_parameters::{CreateContainerOptions, InspectContainerOptions, UploadToContainerOptions},
};
use skep_context::scaled;
use tokio_util::io::ReaderStream;

use super::{
    ContainerDriver, POLL_INTERVAL, REQUEST_TIMEOUT,
    api::{api_error, is_status},
    engine_error, image, objects, proxies, removal,
};
use crate::{MachineError, MachineId, MachinePlan, Work};

impl ContainerDriver {
    /// Creates the volume and the container of a machine, and uploads its seed, or the files of its former container.
    /// Without an `image`, it gets the current guest system.
    pub(super) async fn create_container(
        &self,
        plan: &MachinePlan,
        image: Option<String>,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        let (id, journal) = (&plan.id, work.journal);
        let refuse = |source| engine_error(id, "create", source);
        let docker = self.docker(id, "create").await?;
        if let Some(existing) = self.find(id).await.map_err(refuse)? {
            // The seed is uploaded last, so a container that was never started may lack it.
            let is_whole = existing.state != Some(ContainerSummaryStateEnum::CREATED);
            if is_whole && !removal::is_leaving(&existing) {
                return self.attach(id, &existing, plan.address).await.map_err(refuse);
            }
            removal::remove_container(docker, &existing.id.unwrap_or_default())
                .await
                .map_err(refuse)?;
        }
        let image = match image {
            Some(image) => image,
            None => {
                image::ensure(self, work).await?;
                image::image_tag(&(self.os)()?)
            }
        };
        let volume = objects::volume(id);
        journal.intent(&volume)?;
        let labels = objects::machine_labels(&self.store, id);
        let made = docker
            .create_volume(objects::volume_request(&volume, labels.clone()))
            .await
            .map_err(|error| refuse(api_error("create the volume")(error)))?;
        // If the volume exists already, the engine returns it with its current labels.
        if made.labels != labels {
            let cluster = id.cluster.clone();
            return Err(MachineError::Foreign { resource: volume, cluster });
        }
        journal.made(&volume)?;
        let container = objects::container(id);
        let options =
            CreateContainerOptions { name: Some(container.name.clone()), ..Default::default() };
        let subnet = self.networks(&id.cluster).await.map_err(refuse)?.0;
        let privileges = Box::pin(self.find_privileges(&id.cluster, &image)).await;
        let modules = self.has_modules().await;
        let mut variables = proxies::list_variables(&self.host_engine.proxies, subnet);
        variables
            .extend(self.read_forwards(&id.cluster)?.block.map(|_| "SKEP_REMOTE_ENGINE=1".into()));
        let request = ContainerCreateBody {
            env: Some(variables),
            ..objects::container_request(&self.store, plan, subnet, &image, privileges, modules)
        };
        journal.intent(&container)?;
        let create = async {
            loop {
                let created = docker.create_container(Some(options.clone()), request.clone());
                match created.await {
                    Ok(_) => return Ok(()),
                    Err(error) if is_status(&error, 409) => self.free_name(docker, id).await?,
                    Err(error) => {
                        if matches!(error, bollard::errors::Error::DockerResponseServerError { .. })
                        {
                            // The engine rejected the request, so nothing was created.
                            journal.gone(&container)?;
                        }
                        return Err(refuse(api_error("create the container")(error)));
                    }
                }
            }
        };
        match tokio::time::timeout(scaled(REQUEST_TIMEOUT), create).await {
            Ok(created) => created?,
            Err(_) => {
                let text = format!(
                    "the engine reserves the name {} for an unfinished container: restart the \
                     engine",
                    container.name
                );
                return Err(id.refuse("create", text));
            }
        }
        let upload = UploadToContainerOptions { path: "/".into(), ..Default::default() };
        let seed = match self.find_saved_files(id) {
            Some(path) => {
                let file =
                    skep_read::open(path).map(tokio::fs::File::from_std).map_err(|error| {
                        id.refuse("create", format!("cannot read its saved files: {error}"))
                    })?;
                bollard::body_try_stream(ReaderStream::new(file))
            }
            None => bollard::body_full(plan.seed.to_tar(plan.written)?.into()),
        };
        let uploaded = docker.upload_to_container(&container.name, Some(upload), seed).await;
        uploaded.map_err(|error| refuse(api_error("upload the seed")(error)))?;
        Ok(journal.made(&container)?)
    }

    /// Frees a machine's name for its container. The name belongs either to a container of another
    /// owner, or to one of an interrupted command. The engine completes the request of such a
    /// command, and until then only reserves the name.
    async fn free_name(&self, docker: &Docker, id: &MachineId) -> Result<(), MachineError> {
        let container = objects::container(id);
        let found = docker.inspect_container(&container.name, None::<InspectContainerOptions>);
        let found = match found.await {
            Ok(found) => found,
            Err(error) if is_status(&error, 404) => {
                tokio::time::sleep(POLL_INTERVAL).await;
                return Ok(());
            }
            Err(error) => {
                return Err(engine_error(id, "create", api_error("inspect the container")(error)));
            }
        };
        // The container also has the labels of its image.
        let labels = found.config.and_then(|config| config.labels).unwrap_or_default();
        let ours = objects::machine_labels(&self.store, id);
        if !ours.iter().all(|(name, value)| labels.get(name) == Some(value)) {
            return Err(MachineError::Foreign { resource: container, cluster: id.cluster.clone() });
        }
        let removed = removal::remove_container(docker, &found.id.unwrap_or_default()).await;
        removed.map_err(|source| engine_error(id, "create", source))
    }
}

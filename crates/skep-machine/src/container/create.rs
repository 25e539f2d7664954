//! Creates the container of a machine.

use bollard::{
    Docker,
    models::{ContainerCreateBody, ContainerSummaryStateEnum},
    query_parameters::{CreateContainerOptions, InspectContainerOptions, UploadToContainerOptions},
};
use skep_context::scaled;

use super::{
    ContainerDriver, POLL, REQUEST,
    api::{api, is_status},
    image, objects, proxies, refused, removal,
};
use crate::{MachineError, MachineId, MachinePlan, Work};

impl ContainerDriver {
    /// Creates the volume and the container of a machine, and uploads its seed.
    pub(super) async fn make(
        &self,
        plan: &MachinePlan,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        let (id, journal) = (&plan.id, work.journal);
        let refuse = |source| refused(id, "create", source);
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
        image::ensure(self, work).await?;
        let volume = objects::volume(id);
        journal.intent(&volume)?;
        let labels = objects::machine_labels(&self.store, id);
        let made = docker
            .create_volume(objects::volume_request(&volume, labels.clone()))
            .await
            .map_err(|error| refuse(api("create the volume")(error)))?;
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
        let image = image::tag(&(self.os)()?);
        let privileges = Box::pin(self.find_privileges(&id.cluster, &image)).await;
        let modules = self.has_modules().await;
        let request = ContainerCreateBody {
            env: Some(proxies::list_variables(&self.host_engine.proxies, subnet)),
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
                        return Err(refuse(api("create the container")(error)));
                    }
                }
            }
        };
        match tokio::time::timeout(scaled(REQUEST), create).await {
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
        let seed = bollard::body_full(plan.seed.to_tar(plan.written)?.into());
        let uploaded = docker.upload_to_container(&container.name, Some(upload), seed).await;
        uploaded.map_err(|error| refuse(api("upload the seed")(error)))?;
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
                tokio::time::sleep(POLL).await;
                return Ok(());
            }
            Err(error) => return Err(refused(id, "create", api("inspect the container")(error))),
        };
        // The container also has the labels of its image.
        let labels = found.config.and_then(|config| config.labels).unwrap_or_default();
        let ours = objects::machine_labels(&self.store, id);
        if !ours.iter().all(|(name, value)| labels.get(name) == Some(value)) {
            return Err(MachineError::Foreign { resource: container, cluster: id.cluster.clone() });
        }
        let removed = removal::remove_container(docker, &found.id.unwrap_or_default()).await;
        removed.map_err(|source| refused(id, "create", source))
    }
}

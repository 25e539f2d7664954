//! Machines of swarm templates. Each has the files of a suspended machine, with memory that its copies map.

use std::path::Path;

use async_trait::async_trait;
use fs_err as fs;
use futures_util::future::{join_all, try_join_all};
use skep_context::Context;
use skep_os::{Template, vm};

use super::{
    DISKS, QemuDriver,
    life::Place,
    record::Wire,
    saved::{After, MEMORY, STATE},
    starting::Started,
    template::{connect, quiet},
};
use crate::{
    MachineError, MachineId, MachinePlan, Original, Work,
    roles::{Discovery as _, SwarmTemplates},
};

const ACTION: &str = "save";

#[async_trait]
impl SwarmTemplates for QemuDriver {
    async fn template_of(
        &self,
        plan: &MachinePlan,
        context: Context<'_>,
    ) -> Result<Option<Template>, MachineError> {
        let cluster = self.cluster(&plan.id.cluster)?;
        // QEMU cannot save mounted directories, and on a bridge other hosts would reach the template's swarm.
        if !plan.mounts.is_empty() || matches!(cluster.segment, Wire::Bridge { .. }) {
            return Ok(None);
        }
        let image = (self.os)()?.ensure_vm(context.events, context.cancel).await?;
        Box::pin(self.template(plan, &cluster, &image, context)).await
    }

    async fn save(
        &self,
        ids: &[MachineId],
        directory: &Path,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let places: Vec<_> = ids.iter().map(|id| self.place(id)).collect();
        let idle = places.iter().map(|place| async {
            let idle = async {
                connect(&place.control, context.cancel).await?.park().await?;
                quiet(&self.host, &place.monitor, context.cancel).await
            };
            idle.await.map_err(|error| error.of(place, ACTION))
        });
        try_join_all(idle).await?;
        Box::pin(self.save_all(ids, After::Ended, context.cancel)).await?;
        let saved = places.iter().map(|place| self.export(place, directory, context));
        join_all(saved).await.into_iter().collect()
    }

    async fn create_copy(
        &self,
        plan: &MachinePlan,
        directory: &Path,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        let directory = directory.to_owned();
        let (place, original) = (self.place(&plan.id), Original { directory, shares_memory: true });
        let copied = Box::pin(async {
            let copy = self.copy_files(&place, plan, &original, work.context).await?;
            Ok(place.files.write(&copy)?)
        });
        work.make(&self.resource(&plan.id), copied).await
    }

    async fn start_copy(&self, id: &MachineId, context: Context<'_>) -> Result<bool, MachineError> {
        Ok(Box::pin(self.power_on(&self.place(id), context)).await? == Started::Resumed)
    }
}

impl QemuDriver {
    /// Saves the files of a suspended machine in a template's directory.
    async fn export(
        &self,
        place: &Place,
        directory: &Path,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let (cluster, record) = (self.cluster(&place.id.cluster)?, place.record()?);
        let launch = self.launch(place, &cluster, &record, context).await?;
        let shared = self.share_memory(&self.binary(Some(&cluster)), &launch, context.cancel).await;
        shared.map_err(|error| error.of(place, ACTION))?;
        let to = self.shelf.files_in(&directory.join(place.id.machine.as_str()), DISKS);
        skep_store::file::create_private_dir(to.directory())?;
        let [sources, targets] = [&place.files, &to]
            .map(|files| [files.data(), files.config(), files.other(MEMORY), files.other(STATE)]);
        for (source, target) in sources.iter().zip(&targets) {
            // The cache can be on another file system.
            if fs::hard_link(source, target).is_err() {
                vm::copy_disk(source, target, context.cancel).await?;
            }
        }
        Ok(to.write(&record)?)
    }
}

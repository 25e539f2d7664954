//! Machines of swarm templates. Each has the files of a suspended machine, with memory that its copies map.

use std::path::Path;

use async_trait::async_trait;
use fs_err as fs;
use futures_util::future::{join_all, try_join_all};
use skep_context::Context;
use skep_os::{Template, vm};

use super::{
    DISKS, QemuDriver,
    power::MachinePaths,
    record::Wire,
    saved::{AfterSave, MEMORY, STATE},
    start::StartOutcome,
    template::{connect_control, wait_until_idle},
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
        let places: Vec<_> = ids.iter().map(|id| self.paths(id)).collect();
        let idle = places.iter().map(|paths| async {
            let idle = async {
                connect_control(&paths.control, context.cancel).await?.park().await?;
                wait_until_idle(&self.host, &paths.monitor, context.cancel).await
            };
            idle.await.map_err(|error| error.of(paths, ACTION))
        });
        try_join_all(idle).await?;
        Box::pin(self.save_all(ids, AfterSave::Ended, context.cancel)).await?;
        let saved = places.iter().map(|paths| self.export(paths, directory, context));
        join_all(saved).await.into_iter().collect()
    }

    async fn create_copy(
        &self,
        plan: &MachinePlan,
        directory: &Path,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        let directory = directory.to_owned();
        let paths = self.paths(&plan.id);
        let original = Original { directory, shares_memory: true, is_isolated: false };
        let copied = Box::pin(async {
            let copy = self.copy_files(&paths, plan, &original, work.context).await?;
            Ok(paths.files.write(&copy)?)
        });
        work.create(&self.resource(&plan.id), copied).await
    }

    async fn start_copy(&self, id: &MachineId, context: Context<'_>) -> Result<bool, MachineError> {
        Ok(Box::pin(self.power_on(&self.paths(id), context)).await? == StartOutcome::Resumed)
    }
}

impl QemuDriver {
    /// Saves the files of a suspended machine in a template's directory.
    async fn export(
        &self,
        paths: &MachinePaths,
        directory: &Path,
        context: Context<'_>,
    ) -> Result<(), MachineError> {
        let (cluster, record) = (self.cluster(&paths.id.cluster)?, paths.record()?);
        let launch = self.launch(paths, &cluster, &record, context).await?;
        let shared = self.share_memory(&self.binary(Some(&cluster)), &launch, context.cancel).await;
        shared.map_err(|error| error.of(paths, ACTION))?;
        let to = self.storage.files_in(&directory.join(paths.id.machine.as_str()), DISKS);
        skep_store::file::create_private_dir(to.directory())?;
        let [sources, targets] = [&paths.files, &to]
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

//! Replaces the guest system of a machine: the read-only base under its own disk, named by its digest.

use async_trait::async_trait;

use super::{QemuDriver, record::Machine, saved::Saved};
use crate::{MachineError, MachineId, MachinePlan, Work, roles::SystemReplacement};

#[async_trait]
impl SystemReplacement for QemuDriver {
    fn current_system(&self) -> Result<String, MachineError> {
        Ok((self.os)()?.vm_digest())
    }

    async fn prepare_system(&self, work: Work<'_>) -> Result<(), MachineError> {
        Ok((self.os)()?.ensure_vm(work.context.events, work.context.cancel).await.map(drop)?)
    }

    async fn system_of(&self, id: &MachineId) -> Result<String, MachineError> {
        Ok(self.paths(id).record()?.image)
    }

    async fn replace_system(
        &self,
        plan: &MachinePlan,
        system: &str,
        _: Work<'_>,
    ) -> Result<(), MachineError> {
        let paths = self.paths(&plan.id);
        let record = Machine { image: system.into(), template: None, ..paths.record()? };
        self.image_of(&paths, &record)?;
        // Saved memory has the old base mounted.
        Saved::discard(&paths.files)?;
        Ok(paths.files.write(&record)?)
    }
}

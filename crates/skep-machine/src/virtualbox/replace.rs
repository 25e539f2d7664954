//! Replaces the ISO of a machine. Its path stays, so VirtualBox's settings do not change.

use std::{io, path::Path};

use async_trait::async_trait;
use fs_err as fs;

use super::{
    VirtualBoxDriver,
    record::{Machine, SKEP_ISO},
};
use crate::{MachineError, MachineId, MachinePlan, Work, roles::SystemReplacement};

#[async_trait]
impl SystemReplacement for VirtualBoxDriver {
    fn current_system(&self) -> Result<String, MachineError> {
        Ok((self.os)()?.iso_digest())
    }

    async fn prepare_system(&self, work: Work<'_>) -> Result<(), MachineError> {
        Ok((self.os)()?.ensure_iso(work.context.events, work.context.cancel).await.map(drop)?)
    }

    async fn system_of(&self, id: &MachineId) -> Result<String, MachineError> {
        Ok(self.paths(id).record()?.system.unwrap_or_else(|| "unknown".into()))
    }

    async fn replace_system(
        &self,
        plan: &MachinePlan,
        system: &str,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        let (paths, old) = (self.paths(&plan.id), self.system_of(&plan.id).await?);
        let (iso, before) = (paths.files.other(SKEP_ISO), paths.files.other("before"));
        let refuse = |error| plan.id.refuse("change", format!("cannot replace its ISO: {error}"));
        skep_store::file::create_private_dir(&before)?;
        if !before.join(&old).exists() {
            link_or_copy(&iso, &before.join(&old)).map_err(refuse)?;
        }
        let new = match before.join(system) {
            kept if kept.exists() => kept,
            _ => (self.os)()?.ensure_iso(work.context.events, work.context.cancel).await?.iso,
        };
        link_or_copy(&new, &iso).map_err(refuse)?;
        paths.files.write(&Machine { system: Some(system.into()), ..paths.record()? })?;
        let mut outdated = skep_store::file::names(&before)?
            .into_iter()
            .filter(|name| system != old && *name != old);
        Ok(outdated.try_for_each(|name| skep_store::file::remove(&before.join(name)))?)
    }
}

/// Replaces a file at once. A hard link takes no space, but another file system requires a copy.
pub(super) fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    let partial = to.with_extension("part");
    skep_store::file::remove(&partial).map_err(io::Error::other)?;
    if fs::hard_link(from, &partial).is_err() {
        io::copy(&mut skep_read::open(from)?, &mut fs::File::create(&partial)?)?;
    }
    fs::rename(partial, to)
}

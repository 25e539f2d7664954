//! Replaces the container of a machine, because an engine cannot change its mounts or its image.
//!
//! The engine's data is in a volume. The other files that the machine has written wait in the store until a new container
//! has started, so any later creation completes an interrupted replacement.

use std::{
    collections::HashSet,
    fs,
    io::{self, BufWriter, Read},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use bollard::models::ContainerSummaryStateEnum;
use futures_util::TryStreamExt as _;
use skep_context::cancellable;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::{ContainerDriver, api::api_error, engine_error, image, removal};
use crate::{MachineError, MachineId, MachinePlan, Work, roles::SystemReplacement};

/// Paths over which the engine mounts something while it unpacks an archive.
const MOUNTED: [&str; 7] =
    ["/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/dev", "/run", "/tmp", "/usr/lib/modules"];

impl ContainerDriver {
    fn locate_saved_files(&self, id: &MachineId) -> Option<PathBuf> {
        Some(
            self.relays
                .as_ref()?
                .storage
                .layout
                .cluster(&id.cluster)
                .machine(&id.machine)
                .directory()
                .join("files.tar"),
        )
    }

    pub(super) fn find_saved_files(&self, id: &MachineId) -> Option<PathBuf> {
        self.locate_saved_files(id).filter(|path| path.exists())
    }

    /// Without an `image`, the machine keeps its own.
    pub(super) async fn replace_container(
        &self,
        plan: &MachinePlan,
        image: Option<String>,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        let id = &plan.id;
        let refuse = |source| engine_error(id, "change", source);
        let saved = self
            .locate_saved_files(id)
            .ok_or_else(|| id.refuse("change", "its driver has no store"))?;
        let found =
            self.find(id).await.map_err(refuse)?.filter(|found| !removal::is_leaving(found));
        // A container that was never started may lack the saved files.
        if saved.exists()
            && found
                .as_ref()
                .is_none_or(|found| found.state == Some(ContainerSummaryStateEnum::CREATED))
        {
            return self
                .create_container(plan, image.or(found.and_then(|found| found.image)), work)
                .await;
        }
        let (docker, found) =
            (self.docker(id, "change").await?, found.ok_or_else(|| id.missing())?);
        let container = found.id.unwrap_or_default();
        let changes = docker
            .container_changes(&container)
            .await
            .map_err(api_error("list the changed files"))
            .map_err(refuse)?;
        // Below a mount, they would be written to this host.
        let old = found
            .mounts
            .into_iter()
            .flatten()
            .filter_map(|mount| mount.destination)
            .map(PathBuf::from);
        let skipped: Vec<_> = old
            .chain(plan.mounts.iter().map(|mount| mount.machine.clone()))
            .chain(MOUNTED.map(Into::into))
            .collect();
        let changed = changes.into_iter().flatten().map(|change| PathBuf::from(change.path));
        let changed =
            changed.filter(|path| !skipped.iter().any(|one| path.starts_with(one))).collect();
        let export = SyncIoBridge::new(StreamReader::new(Box::pin(
            docker.export_container(&container).map_err(io::Error::other),
        )));
        let written =
            tokio::task::spawn_blocking(move || save_files(export, &changed, &saved)).await;
        let written = written.unwrap_or_else(|panic| Err(panic.into()));
        written.map_err(|error| id.refuse("change", format!("cannot save its files: {error}")))?;
        removal::remove_container(docker, &container).await.map_err(refuse)?;
        self.create_container(plan, image.or(found.image), work).await
    }
}

/// A guest system is an image.
#[async_trait]
impl SystemReplacement for ContainerDriver {
    fn current_system(&self) -> Result<String, MachineError> {
        Ok(image::image_tag(&(self.os)()?))
    }

    async fn prepare_system(&self, work: Work<'_>) -> Result<(), MachineError> {
        image::ensure(self, work).await
    }

    async fn system_of(&self, id: &MachineId) -> Result<String, MachineError> {
        self.must_look(id, "inspect").await?.image.ok_or_else(|| id.missing())
    }

    async fn replace_system(
        &self,
        plan: &MachinePlan,
        system: &str,
        work: Work<'_>,
    ) -> Result<(), MachineError> {
        cancellable(
            work.context.cancel,
            Box::pin(self.replace_container(plan, Some(system.into()), work)),
        )
        .await
    }
}

/// Writes the entries of a tar archive that have one of the absolute `paths` to a private file.
fn save_files(export: impl Read, paths: &HashSet<PathBuf>, target: &Path) -> io::Result<()> {
    let partial = target.with_extension("part");
    let file =
        fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
    let mut saved = tar::Builder::new(BufWriter::new(file));
    for entry in tar::Archive::new(export).entries()? {
        let entry = entry?;
        let (path, mut header) = (entry.path()?.into_owned(), entry.header().clone());
        header.set_size(entry.size());
        match entry.link_name()?.map(|link| link.into_owned()) {
            _ if !paths.contains(&Path::new("/").join(&path)) => {}
            Some(link) => saved.append_link(&mut header, path, link)?,
            None => saved.append_data(&mut header, path, entry)?,
        }
    }
    saved.into_inner()?.into_inner()?.sync_all()?;
    fs::rename(partial, target)
}

//! A container that receives files.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use serde::Deserialize as _;
use serde_json::Value;
use skep_access::ClusterError;
use skep_service::api::{Mount, MountPoint};
use tokio_util::sync::CancellationToken;

use super::{mirror::Destination, rules::list_bind_targets};
use crate::{tasks::TaskContainer, tree::Owner};

/// The settings of a container. During an update, or after a failed one, they differ from the Compose file.
#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) image: String,
    owner: Owner,
    binds: Vec<PathBuf>,
    volumes: Vec<PathBuf>,
}

impl Layout {
    pub(super) async fn inspect(
        container: &TaskContainer,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let path = format!("/containers/{}/json", container.id);
        let found: Value = container.node.engine.get_json(&path, &[], cancel).await?;
        let text = |key: &str| found["Config"][key].as_str().unwrap_or_default();
        let owner = container.find_owner(text("User"), cancel).await?;
        let binds = list_bind_targets(Mount::list(&found["HostConfig"]));
        let mounts = Vec::<MountPoint>::deserialize(&found["Mounts"]).unwrap_or_default();
        let volumes = mounts.into_iter().filter(|mount| mount.kind == "volume");
        Ok(Self {
            image: text("Image").into(),
            owner,
            binds: binds.into_iter().map(Path::to_owned).collect(),
            volumes: volumes.map(|mount| mount.destination.into()).collect(),
        })
    }

    /// Returns where the volume is mounted that has a path.
    pub(super) fn find_volume(&self, target: &Path) -> Option<&Path> {
        self.volumes.iter().filter(|volume| target.starts_with(volume)).max().map(PathBuf::as_path)
    }

    /// A bind may hold the user's own files, and removing a directory above a volume would empty the volume.
    fn spares(&self, target: &Path) -> bool {
        self.binds.iter().any(|bind| target.starts_with(bind))
            || self.binds.iter().chain(&self.volumes).any(|mount| mount.starts_with(target))
    }
}

pub(super) struct ContainerFiles<'a> {
    pub(super) container: &'a TaskContainer,
    pub(super) layout: &'a Layout,
    pub(super) cancel: &'a CancellationToken,
}

impl ContainerFiles<'_> {
    /// Returns the directories above `entries` that the container lacks, such as a rule's target. The engine would create
    /// them for root.
    async fn list_missing_parents(
        &self,
        entries: &[(PathBuf, PathBuf)],
    ) -> Vec<(PathBuf, PathBuf)> {
        let owner = self.layout.owner;
        let mut missing = Vec::new();
        if owner == Owner::default() {
            return missing;
        }
        let mut known = BTreeSet::from_iter(entries.iter().map(|(_, target)| target.as_path()));
        for (source, target) in entries {
            for (source, target) in source.ancestors().zip(target.ancestors()).skip(1) {
                if !known.insert(target) {
                    break;
                }
                // Only an existing directory accepts an archive. The copy reports other errors.
                let tried =
                    self.container.write_files(target, Vec::new(), owner, self.cancel).await;
                if !tried.is_err_and(|error| matches!(error.api(), Some((404, _)))) {
                    break;
                }
                missing.push((source.to_owned(), target.to_owned()));
            }
        }
        missing
    }
}

impl Destination for ContainerFiles<'_> {
    fn spares(&self, target: &Path) -> bool {
        self.layout.spares(target)
    }

    async fn write(&self, entries: Vec<(PathBuf, PathBuf)>) -> Result<(), ClusterError> {
        let mut all = self.list_missing_parents(&entries).await;
        all.extend(entries);
        // A container with `read_only` accepts an archive only in one of its volumes.
        let mut archives: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (source, target) in all {
            let directory = self.layout.find_volume(&target).unwrap_or(Path::new("/"));
            let name = target.strip_prefix(directory).unwrap_or(&target).to_owned();
            archives.entry(directory).or_default().push((source, name));
        }
        for (directory, files) in archives {
            self.container.write_files(directory, files, self.layout.owner, self.cancel).await?;
        }
        Ok(())
    }

    async fn remove(&self, targets: Vec<PathBuf>) -> Result<(), ClusterError> {
        self.container.remove_files(&targets, self.cancel).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_bind_nor_a_directory_above_a_mount_is_touched() {
        let layout = Layout {
            binds: vec!["/app/lib/src/".into()],
            volumes: vec!["/app/var/data".into()],
            ..Layout::default()
        };
        for spared in ["/app/lib", "/app/lib/src", "/app/lib/src/c", "/app/var", "/app/var/data"] {
            assert!(layout.spares(spared.as_ref()), "{spared}");
        }
        for copied in ["/app/a", "/app/lib/b", "/app/lib/src2", "/app/var/data/d"] {
            assert!(!layout.spares(copied.as_ref()), "{copied}");
        }
    }
}

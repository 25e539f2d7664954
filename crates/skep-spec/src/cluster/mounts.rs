//! Directories of this host that machines mount.

use std::path::Path;

use skep_access::{ClusterError, ClusterRecord, MachineRecord};
use skep_deploy::{deployment::list_host_binds, tree::resolve_links};
use skep_model::Mount;

use crate::ClusterSpec;

impl ClusterSpec {
    /// Returns the desired mounts of a machine.
    pub fn mounts_of(&self, record: &ClusterRecord, machine: &MachineRecord) -> Vec<Mount> {
        let own = self
            .named()
            .iter()
            .find(|node| node.name == machine.name)
            .and_then(|node| node.mounts.clone());
        own.unwrap_or_else(|| add_mounts(record.mounts_of(machine), &self.mounts))
    }

    /// Whether a stack binds a path of this host that no mount of the spec has. Only a plan knows whether the nodes do.
    pub fn has_unmounted_binds(&self) -> bool {
        let own = self.named().iter().flat_map(|node| node.mounts.iter().flatten());
        let mounts: Vec<_> = own.chain(&self.mounts).collect();
        let mut binds =
            self.deployments.iter().flat_map(|one| list_host_binds(&one.project, one.workflow()));
        binds.any(|path| {
            let real = resolve_links(&path);
            mounts
                .iter()
                .all(|mount| !real.starts_with(&mount.host) && !path.starts_with(&mount.machine))
        })
    }
}

/// Adds mounts, which replace others at the same path of the machine.
pub(super) fn add_mounts(existing: &[Mount], added: &[Mount]) -> Vec<Mount> {
    let kept = existing
        .iter()
        .filter(|one| added.contains(one) || added.iter().all(|new| new.machine != one.machine));
    kept.chain(added.iter().filter(|new| !existing.contains(new))).cloned().collect()
}

/// Makes the host paths of mounts absolute. Relative ones start at `directory`.
///
/// # Errors
/// [`ClusterError::Request`] for a path that is not a directory.
pub fn resolve_mounts<'m>(
    directory: &Path,
    mounts: impl IntoIterator<Item = &'m mut Mount>,
) -> Result<(), ClusterError> {
    let refuse = |text: String| ClusterError::Request { reason: text.into() };
    for mount in mounts {
        // Resolve symbolic links now, because an engine would mount the link itself.
        let resolved = std::fs::canonicalize(directory.join(&mount.host));
        mount.host = resolved
            .map_err(|error| refuse(format!("directory {}: {error}", mount.host.display())))?;
        if !mount.host.is_dir() {
            return Err(refuse(format!("{} is not a directory", mount.host.display())));
        }
    }
    Ok(())
}

//! Backups of a swarm's state and volumes. `skep_cluster::change` takes, verifies and restores them.
//!
//! `docs/backups.md` describes the format. Encryption needs the feature `encryption`.

#[cfg(feature = "encryption")]
mod cipher;
mod file;
mod manifest;
mod take;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use secrecy::SecretString;
use skep_access::{
    Cluster, ClusterError, Home, engine_versions::EngineVersions, error::RecoveryError,
};
use skep_context::Context;
use skep_data::{
    manager_state::ManagerState,
    volumes::{BUFFER, VolumeFiles},
};
use skep_model::{EngineVersion, MachineName};
use skep_spec::{ClusterSpec, Nodes, file::Node};
use tokio::io::{AsyncWriteExt as _, duplex};
use tokio_util::sync::CancellationToken;

use self::file::{MANIFEST, Reader, STATE};
pub(crate) use self::manifest::describe_objects;
pub use self::{
    manifest::{Manifest, list_objects},
    take::{BackupRequest, choose_manager, take_backup},
};

/// What protects a backup.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum BackupKey {
    None,
    Passphrase(SecretString),
    /// Public keys of age, for writing.
    Recipients(Vec<String>),
    /// The text of an identity file of age, for reading.
    Identities(SecretString),
}

/// A backup whose checksum is correct.
#[derive(Debug, Clone)]
pub struct Backup {
    pub(crate) path: PathBuf,
    key: BackupKey,
    pub manifest: Manifest,
    pub(crate) state: ManagerState,
}

impl Backup {
    /// Reads a whole file.
    ///
    /// # Errors
    /// [`ClusterError::Recovery`] if it is damaged, too new, or needs another key; [`ClusterError::Local`].
    pub async fn open(
        path: &Path,
        key: BackupKey,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        let mut reader = Reader::open(path, &key);
        let manifest = Manifest::parse(&reader.read_entry(MANIFEST).await?, path)?;
        let state = reader.read_entry(STATE).await?;
        cancel.run_until_cancelled(reader.finish()).await.ok_or(ClusterError::Cancelled)??;
        let path = std::path::absolute(path).map_err(ClusterError::of_file("read", path))?;
        Ok(Self { path, key, manifest, state: ManagerState::unpack(&*state)? })
    }

    /// Returns its table of contents.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Returns a cluster with a machine for each of its nodes.
    pub fn to_spec(&self) -> ClusterSpec {
        let nodes = self
            .manifest
            .nodes
            .iter()
            .filter_map(|node| Some(Node::new(node.name.parse().ok()?, node.role)));
        let mut spec = ClusterSpec::default();
        spec.nodes = Nodes::Including(nodes.collect());
        spec
    }

    /// Returns the engines that new machines need to read its state; none if the default engine can.
    pub fn needed_engines(&self, home: &Home) -> EngineVersions {
        // Without a guest system, the creation of machines fails with the reason.
        let default = home.os().ok().and_then(|os| os.default_engine());
        let own = EngineVersion::of_release(&self.manifest.engine).map(EngineVersion::major);
        own.filter(|own| default.is_some_and(|default| default < *own))
            .map(|own| (None, own))
            .into_iter()
            .collect()
    }

    /// Unpacks its volumes beside those of the `machines` that replace its nodes.
    pub(crate) async fn stage_volumes(
        &self,
        cluster: &Cluster,
        machines: &BTreeMap<String, MachineName>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let mut reader = Reader::open(&self.path, &self.key);
        if Manifest::parse(&reader.read_entry(MANIFEST).await?, &self.path)? != self.manifest {
            return Err(RecoveryError::DamagedBackup {
                path: self.path.clone(),
                reason: "it was replaced meanwhile".into(),
            }
            .into());
        }
        reader.read_entry(STATE).await?;
        for volume in &self.manifest.volumes {
            let machine = cluster
                .machine(machines.get(&volume.node).map_or(&*volume.node, MachineName::as_str))?;
            let files =
                VolumeFiles::of_machine(cluster, machine, &volume.name, context.cancel).await?;
            // It fails for a volume that cannot be replaced.
            files.inspect(context.cancel).await?;
            let step =
                context.events.step(&machine.name, format!("unpacking volume {}", volume.name));
            let (mut writer, input) = duplex(BUFFER);
            let reader = &mut reader;
            let feed = async move {
                for number in 0.. {
                    let piece = reader.read_entry(&volume.name_piece(number)).await?;
                    // tar reports why it has stopped reading.
                    let _ = writer.write_all(&piece).await;
                    if piece.len() < file::PIECE_BYTES {
                        break;
                    }
                }
                Ok::<_, ClusterError>(())
            };
            step.end_with(tokio::try_join!(feed, async {
                Ok(files.stage(input, "", context.cancel).await?)
            }))?;
        }
        reader.finish().await
    }

    /// Replaces volumes by the unpacked ones.
    pub async fn commit_volumes(
        &self,
        cluster: &Cluster,
        machines: &BTreeMap<String, MachineName>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        // A machine that replaces several nodes has one volume of each name.
        let mut staged = BTreeMap::new();
        for volume in &self.manifest.volumes {
            let machine = machines.get(&volume.node).map_or(&*volume.node, MachineName::as_str);
            staged.insert((machine, &volume.name), &volume.labels);
        }
        for ((machine, name), labels) in staged {
            let machine = cluster.machine(machine)?;
            let files = VolumeFiles::of_machine(cluster, machine, name, context.cancel).await?;
            let step = context.events.step(&machine.name, format!("restoring volume {name}"));
            step.end_with(files.commit(labels, context).await)?;
        }
        Ok(())
    }
}

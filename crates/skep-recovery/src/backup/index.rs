//! The contents of an off-site backup, and the snapshots that have them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use secrecy::SecretString;
use skep_access::{Cluster, ClusterError, MachineRecord, error::RecoveryError};
use skep_context::Context;
use skep_data::{
    manager_state::{ManagerState, StoredService},
    volumes::{VolumeFiles, is_anonymous},
};
use skep_deploy::backups::{
    ImageRecord, ListedBackup, Record, Repository, Restic, VolumeRecord, parse_records,
};
use skep_model::MachineName;
use skep_service::{pins::format_pin, routes::is_entrance_volume};
use tokio::io::{AsyncWrite, sink};
use tokio_util::sync::CancellationToken;

use super::{
    dumps::EMPTY_ARCHIVE,
    manifest::{Manifest, Object, OmittedData, SavedDump, SavedNode, SavedVolume},
};

const FORMAT: u64 = 1;

/// The index of a backup in a repository.
#[derive(Debug, Clone)]
pub(crate) struct Index {
    pub(crate) repository: Repository,
    pub(crate) volumes: Vec<VolumeRecord>,
    /// Whether the restored swarm is a copy.
    pub(crate) is_for_copy: bool,
    /// What the run has failed to save.
    pub(crate) errors: Vec<String>,
    /// It lacks the volumes, whose pins only the state has.
    manifest: Manifest,
    state: String,
    unlock_key: Option<SecretString>,
    /// The snapshot of each service's dump.
    dumps: BTreeMap<String, String>,
    images: Vec<ImageRecord>,
    binds: Vec<String>,
}

impl Index {
    pub(crate) async fn read(
        restic: &Restic<'_>,
        listed: &ListedBackup,
        cancel: &CancellationToken,
    ) -> Result<Self, ClusterError> {
        if listed.format > FORMAT {
            return Err(RecoveryError::NewerFormat { format: listed.format }.into());
        }
        let mut index = Self::parse(
            restic.repository,
            &restic.read_file(&listed.id, "/index.jsonl", cancel).await?,
        )?;
        index.manifest.created = listed.time.as_second().try_into().unwrap_or_default();
        index.manifest.swarm.clone_from(&listed.swarm);
        Ok(index)
    }

    fn parse(repository: &Repository, bytes: &[u8]) -> Result<Self, ClusterError> {
        let mut index = Self {
            repository: repository.clone(),
            volumes: Vec::new(),
            is_for_copy: false,
            errors: Vec::new(),
            manifest: Manifest::default(),
            state: String::new(),
            unlock_key: None,
            dumps: BTreeMap::new(),
            images: Vec::new(),
            binds: Vec::new(),
        };
        let manifest = &mut index.manifest;
        for record in parse_records(bytes)? {
            match record {
                Record::State { engine, snapshot } => {
                    manifest.engine = engine;
                    index.state = snapshot;
                }
                Record::UnlockKey(key) => index.unlock_key = Some(key),
                Record::Node { id, name, role } => {
                    manifest.nodes.push(SavedNode { id, name, role });
                }
                Record::Object(kind, name) => {
                    manifest
                        .objects
                        .insert(format!("{kind} {name}"), Object { kind, name, version: 0 });
                }
                // A new task gets an empty anonymous volume anyway.
                Record::Volume(one) if one.dump_of.is_some() && is_anonymous(&one.name) => {}
                Record::Volume(volume) => index.volumes.push(volume),
                Record::Dump { node, service, snapshot } => {
                    index.dumps.insert(service.clone(), snapshot);
                    manifest.dumps.push(SavedDump { service, node });
                }
                Record::Image(image) => index.images.push(image),
                Record::Binds { snapshot } => index.binds.push(snapshot),
                Record::Omitted { node, name, reason } => {
                    manifest.omitted.push(OmittedData { node, name, reason });
                }
                Record::Error(text) => index.errors.push(text),
                Record::Run { .. } | Record::Index { .. } | Record::Succeeded(_) => {}
            }
        }
        manifest.nodes.sort_by_key(|node| node.name.clone());
        Ok(index)
    }

    /// Returns the manager's files, unlocked, and the table of contents.
    pub(crate) async fn read_swarm(
        &self,
        restic: &Restic<'_>,
        cancel: &CancellationToken,
    ) -> Result<(ManagerState, Manifest), ClusterError> {
        let mut state =
            ManagerState::unpack(&*restic.read_file(&self.state, "/swarm.tar.gz", cancel).await?)?;
        if state.is_locked() {
            state.unlock(self.unlock_key.as_ref().ok_or(RecoveryError::NeedsUnlockKey)?)?;
        }
        let objects = state.read_objects()?;
        let labels = objects.list_labels().unwrap_or_default();
        let mounted = objects.list_mount_sources().unwrap_or_default();
        let describe = |volume @ VolumeRecord { node, name, .. }: &VolumeRecord| SavedVolume {
            unpinned: labels.len() > 1
                && mounted.contains(name)
                && labels.values().all(|all| !all.contains_key(&format_pin(name))),
            anonymous: is_anonymous(name).then(|| "a task".into()),
            dumped: self.starts_empty(volume),
            node: node.clone(),
            name: name.clone(),
            labels: volume.labels.clone(),
        };
        let volumes = self.volumes.iter().map(describe).collect();
        Ok((state, Manifest { volumes, ..self.manifest.clone() }))
    }

    /// Removes the image and the bound files that the backup has from the needs of a service.
    pub(crate) fn remove_saved_needs(&self, service: &mut StoredService) {
        if self.images.iter().any(|image| image.name == service.image) {
            service.image.clear();
        }
        if !self.binds.is_empty() {
            service.mount_sources.clear();
        }
    }

    /// Gives machines the images and the bound files.
    pub(crate) async fn supply_machines(
        &self,
        cluster: &Cluster,
        machines: &[MachineName],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let each = machines.iter().map(|name| async move {
            let restic = Restic::connect(
                &self.repository,
                cluster,
                cluster.machine(name.as_str())?,
                context,
            )
            .await?;
            for snapshot in &self.binds {
                restic.restore_binds(snapshot, context.cancel).await?;
            }
            restic.load_images(&self.images, context).await
        });
        try_join_all(Vec::from_iter(each)).await.map(drop)
    }

    /// Returns its time, in seconds since 1970.
    pub(crate) fn created(&self) -> u32 {
        self.manifest.created
    }

    pub(crate) fn has_image(&self, name: &str) -> bool {
        self.images.iter().any(|image| image.name == name)
    }

    /// Gives a machine those of the `images` that the backup has, and `with_binds` the bound files.
    pub(crate) async fn supply_some(
        &self,
        cluster: &Cluster,
        machine: &MachineRecord,
        images: &BTreeSet<String>,
        with_binds: bool,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let restic = Restic::connect(&self.repository, cluster, machine, context).await?;
        for snapshot in self.binds.iter().filter(|_| with_binds) {
            restic.restore_binds(snapshot, context.cancel).await?;
        }
        let wanted = self.images.iter().filter(|image| images.contains(&image.name));
        restic.load_images(&Vec::from_iter(wanted.cloned()), context).await
    }

    /// Describes the data of a node that a single volume cannot bring back.
    pub(crate) fn list_unrestorable(&self, node: &str) -> Vec<String> {
        let omitted = self
            .manifest
            .omitted
            .iter()
            .filter(|one| one.node == node && one.name.starts_with('/'));
        let own = Vec::from_iter(self.volumes.iter().filter(|one| one.node == node));
        let anonymous = own.iter().filter(|one| is_anonymous(&one.name));
        let dumps = self.manifest.dumps.iter().filter(|dump| {
            dump.node == node && own.iter().all(|one| one.dump_of.as_ref() != Some(&dump.service))
        });
        omitted
            .map(|one| format!("directory {}", one.name))
            .chain(anonymous.map(|one| format!("anonymous volume {:.12}", one.name)))
            .chain(
                dumps.map(|dump| format!("the data of {} outside of named volumes", dump.service)),
            )
            .collect()
    }

    /// Downloads the volumes to the `machines` that replace the backup's nodes.
    pub(crate) async fn stage_all(
        &self,
        cluster: &Cluster,
        machines: &BTreeMap<String, MachineName>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        for service in self.dumps.keys() {
            // A dump that is unreadable must not cost the present swarm.
            self.write_dump(service, cluster, sink(), context).await?;
        }
        for volume in &self.volumes {
            let machine = machines.get(&volume.node).map_or(&*volume.node, MachineName::as_str);
            self.stage_volume(volume, cluster, cluster.machine(machine)?, context).await?;
        }
        Ok(())
    }

    /// Downloads a volume beside the files that it is going to replace, and returns those.
    pub(crate) async fn stage_volume(
        &self,
        volume: &VolumeRecord,
        cluster: &Cluster,
        machine: &MachineRecord,
        context: Context<'_>,
    ) -> Result<VolumeFiles, ClusterError> {
        let files = VolumeFiles::of_machine(cluster, machine, &volume.name, context.cancel).await?;
        // It fails for a volume that cannot be replaced.
        files.inspect(context.cancel).await?;
        if self.starts_empty(volume) {
            files.stage(EMPTY_ARCHIVE, "", context.cancel).await?;
        } else {
            let restic = Restic::connect(&self.repository, cluster, machine, context).await?;
            restic.download_volume(volume, &files.staging_path(), context).await?;
        }
        Ok(files)
    }

    /// Without its routes, the proxy of a copy orders no certificate.
    fn starts_empty(&self, volume: &VolumeRecord) -> bool {
        volume.dump_of.is_some() || self.is_for_copy && is_entrance_volume(&volume.name)
    }

    pub(crate) async fn write_dump(
        &self,
        service: &str,
        cluster: &Cluster,
        output: impl AsyncWrite + Unpin + Send,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let snapshot = self.dumps.get(service);
        let snapshot = snapshot.ok_or_else(|| {
            ClusterError::request(format!("the backup lacks the dump of {service}"))
        })?;
        let restic = Restic::connect_to_any(&self.repository, cluster, context).await?;
        restic.write_dump(snapshot, service, output, context.cancel).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The index of a real backup. The file must never change.
    const FIRST_FORMAT: &[u8] = include_bytes!("fixtures/index-1.jsonl");

    #[test]
    fn the_first_format_opens_whole() {
        let repository = Repository::new("/backups", "restic", &[]);
        let index = Index::parse(&repository, FIRST_FORMAT).unwrap();
        let volumes =
            index.volumes.iter().map(|one| (&*one.node, &*one.name, one.dump_of.as_deref()));
        let expected = [
            ("web1", "skep-proxy_data", None),
            ("web2", "shop_rows", Some("shop_db")),
            ("web2", "shop_a", None),
            ("web2", "shop_z", None),
            ("web3", "shop_uploads", None),
        ];
        assert_eq!(Vec::from_iter(volumes), expected);
        assert_eq!(index.dumps["shop_db"], index.volumes[1].snapshot);
        assert_eq!(
            [index.manifest.nodes.len(), index.images.len(), index.binds.len(), index.state.len()],
            [3, 12, 3, 64]
        );
        assert!(index.unlock_key.is_some() && !format!("{index:?}").contains("SWMKEY"));
        assert!(Index::parse(&repository, &FIRST_FORMAT[..FIRST_FORMAT.len() - 5]).is_err());
    }
}

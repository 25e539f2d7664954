//! The contents of an off-site backup, and the snapshots that have them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, UNIX_EPOCH},
};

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
use skep_node::backup::{
    dumps::DumpCommands,
    records::{FORMAT, SavedDump},
};
use skep_service::{pins::format_pin, routes::is_entrance_volume};
use tokio::io::{AsyncWrite, sink};
use tokio_util::sync::CancellationToken;

use super::manifest::{Manifest, Object, OmittedData, SavedNode, SavedVolume};

/// A tar archive without entries, for a volume that a dump fills.
pub(crate) const EMPTY_ARCHIVE: &[u8] = &[0; 1024];

/// A dump, with the snapshots that have it and the swarm's state of its time.
#[derive(Debug, Clone)]
struct IndexedDump {
    dump: SavedDump,
    snapshot: String,
    state: String,
    /// Whether the backup has the service's data as files, too.
    has_files: bool,
}

/// The index of a backup in a repository.
#[derive(Debug, Clone)]
pub(crate) struct Index {
    pub(crate) repository: Repository,
    id: String,
    /// A volume with a `dump_of` waits for that dump. Its snapshot may have its files all the same.
    pub(crate) volumes: Vec<VolumeRecord>,
    /// Whether the restored swarm is a copy.
    pub(crate) is_for_copy: bool,
    /// Whether the user has asked for the dumps.
    pub(super) uses_dumps: bool,
    /// What the run has failed to save.
    pub(crate) errors: Vec<String>,
    /// It lacks the dumps, and the volumes, whose pins only the state has.
    manifest: Manifest,
    state: String,
    unlock_key: Option<SecretString>,
    dumps: BTreeMap<String, IndexedDump>,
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
        index.id.clone_from(&listed.id);
        Ok(index)
    }

    fn parse(repository: &Repository, bytes: &[u8]) -> Result<Self, ClusterError> {
        let mut index = Self {
            repository: repository.clone(),
            id: String::new(),
            volumes: Vec::new(),
            is_for_copy: false,
            uses_dumps: false,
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
                Record::Dump { dump, snapshot } => {
                    let has_files = dump.is_addition;
                    let indexed = IndexedDump { dump, snapshot, state: String::new(), has_files };
                    index.dumps.insert(indexed.dump.service.clone(), indexed);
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
        for (service, indexed) in &mut index.dumps {
            indexed.state.clone_from(&index.state);
            // In format 1, only the volumes name their dump.
            let replaced = index.volumes.iter().filter(|one| one.dump_of.as_ref() == Some(service));
            indexed.dump.volumes.extend(replaced.map(|one| one.name.clone()));
        }
        Ok(index)
    }

    /// Returns the start of its ID.
    pub(crate) fn name(&self) -> String {
        format!("{:.8}", self.id)
    }

    /// Returns its name and its time.
    pub(crate) fn describe(&self) -> String {
        let time = UNIX_EPOCH + Duration::from_secs(self.created().into());
        format!("{} of {}", self.name(), humantime::format_rfc3339_seconds(time))
    }

    /// Lets a restore load all dumps, instead of taking the files of their volumes.
    pub(crate) fn use_dumps(&mut self) {
        self.uses_dumps = true;
        for IndexedDump { dump, .. } in self.dumps.values_mut() {
            dump.is_addition = false;
            let is_own =
                |one: &&mut VolumeRecord| one.node == dump.node && dump.volumes.contains(&one.name);
            self.volumes
                .iter_mut()
                .filter(is_own)
                .for_each(|one| one.dump_of = Some(dump.service.clone()));
        }
    }

    pub(crate) fn list_dumps(&self) -> impl Iterator<Item = &SavedDump> {
        self.dumps.values().map(|one| &one.dump)
    }

    /// Returns the dump that can fill a volume, even if the restore takes the files.
    pub(crate) fn find_dump(&self, volume: &VolumeRecord) -> Option<&SavedDump> {
        self.list_dumps()
            .find(|dump| dump.node == volume.node && dump.volumes.contains(&volume.name))
    }

    pub(super) fn has_files_of(&self, service: &str) -> bool {
        self.dumps.get(service).is_some_and(|one| one.has_files)
    }

    /// Takes the data of a volume from an `older` backup. It is restored as a volume of `node`.
    pub(super) fn borrow_volume(&mut self, older: &Self, volume: &VolumeRecord, node: &str) {
        self.volumes.push(VolumeRecord { node: node.into(), ..volume.clone() });
        if let Some(indexed) = older.find_dump(volume).map(|dump| &older.dumps[&dump.service]) {
            let mut indexed = indexed.clone();
            indexed.dump.node = node.into();
            self.dumps.insert(indexed.dump.service.clone(), indexed);
        }
    }

    /// Takes the dumps that it lacks from an `older` backup, if they are all that backup has of their services. Returns those.
    pub(super) fn borrow_dumps(&mut self, older: &Self) -> Vec<String> {
        let is_needed = |IndexedDump { dump, .. }: &&IndexedDump| {
            !dump.is_addition
                && dump.volumes.is_empty()
                && !self.dumps.contains_key(&dump.service)
                && self.manifest.objects.contains_key(&format!("service {}", dump.service))
        };
        let needed = Vec::from_iter(older.dumps.values().filter(is_needed));
        self.dumps.extend(needed.iter().map(|one| (one.dump.service.clone(), (*one).clone())));
        needed.iter().map(|one| one.dump.service.clone()).collect()
    }

    /// Returns the manager's files in a snapshot, unlocked.
    async fn unpack_state(
        &self,
        snapshot: &str,
        restic: &Restic<'_>,
        cancel: &CancellationToken,
    ) -> Result<ManagerState, ClusterError> {
        let mut state =
            ManagerState::unpack(&*restic.read_file(snapshot, "/swarm.tar.gz", cancel).await?)?;
        if state.is_locked() {
            state.unlock(self.unlock_key.as_ref().ok_or(RecoveryError::NeedsUnlockKey)?)?;
        }
        Ok(state)
    }

    pub(crate) async fn read_state(
        &self,
        restic: &Restic<'_>,
        cancel: &CancellationToken,
    ) -> Result<ManagerState, ClusterError> {
        self.unpack_state(&self.state, restic, cancel).await
    }

    /// Returns the table of contents. The `state` is its own.
    pub(crate) fn to_manifest(&self, state: &ManagerState) -> Result<Manifest, ClusterError> {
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
        let dumps = self.list_dumps().cloned().collect();
        Ok(Manifest { volumes, dumps, ..self.manifest.clone() })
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
        let dumps = self
            .list_dumps()
            .filter(|dump| dump.node == node && !dump.is_addition && dump.volumes.is_empty());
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
        for dump in Vec::from_iter(self.list_dumps().filter(|dump| !dump.is_addition)) {
            self.check_dump(&dump.service, cluster, context).await?;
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

    /// Returns a volume if the backup has its files.
    fn find_files(&self, node: &str, name: &str) -> Option<&VolumeRecord> {
        let volume = self.volumes.iter().find(|one| one.node == node && one.name == name)?;
        self.dumps.values().all(|dump| dump.snapshot != volume.snapshot).then_some(volume)
    }

    /// Downloads the files of a node's volume, even if it waits for a dump. Returns `false` if the backup lacks them.
    pub(super) async fn stage_files(
        &self,
        (node, name): (&str, &str),
        cluster: &Cluster,
        machine: &MachineRecord,
        files: &VolumeFiles,
        context: Context<'_>,
    ) -> Result<bool, ClusterError> {
        let Some(volume) = self.find_files(node, name) else { return Ok(false) };
        let restic = Restic::connect(&self.repository, cluster, machine, context).await?;
        restic.download_volume(volume, &files.staging_path(), context).await.map(|()| true)
    }

    /// Returns the backups of its swarm before it, the newest first.
    pub(super) fn list_older<'b>(&self, all: &'b [ListedBackup]) -> Vec<&'b ListedBackup> {
        let older = all.iter().rev().skip_while(|one| one.id != self.id).skip(1);
        older.filter(|one| one.swarm == self.manifest.swarm).collect()
    }

    /// Returns the newest backup before it that has the files of a node's volume.
    pub(super) async fn find_older_files(
        &self,
        (node, name): (&str, &str),
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<Option<Self>, ClusterError> {
        let restic = Restic::connect_to_any(&self.repository, cluster, context).await?;
        let all = restic.list_backups(context.cancel).await?;
        for listed in self.list_older(&all) {
            if listed.volumes.contains(name) {
                let older = Self::read(&restic, listed, context.cancel).await?;
                if older.find_files(node, name).is_some() {
                    return Ok(Some(older));
                }
            }
        }
        Ok(None)
    }

    fn find_indexed(&self, service: &str) -> Result<&IndexedDump, ClusterError> {
        let missing = || ClusterError::request(format!("the backup lacks the dump of {service}"));
        self.dumps.get(service).ok_or_else(missing)
    }

    /// Returns the commands that a service had when it wrote its dump. In format 1, only the swarm's state has them.
    pub(super) async fn read_commands(
        &self,
        service: &str,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<DumpCommands, ClusterError> {
        let indexed = self.find_indexed(service)?;
        if let Some(commands) = &indexed.dump.commands {
            return Ok(commands.clone());
        }
        let restic = Restic::connect_to_any(&self.repository, cluster, context).await?;
        let objects =
            self.unpack_state(&indexed.state, &restic, context.cancel).await?.read_objects()?;
        DumpCommands::from_labels(|key| objects.find_container_label(service, key)).ok_or_else(
            || {
                let text = format!(
                    "the backup does not say which command has written the dump of {service}"
                );
                ClusterError::refusal(
                    text,
                    "choose another backup, or read the dump with restic, and load it yourself",
                )
            },
        )
    }

    /// Refuses a dump that cannot be read or has no command, so that it does not cost the present data.
    pub(crate) async fn check_dump(
        &self,
        service: &str,
        cluster: &Cluster,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        Box::pin(self.read_commands(service, cluster, context)).await?;
        self.write_dump(service, cluster, sink(), context).await
    }

    pub(super) async fn write_dump(
        &self,
        service: &str,
        cluster: &Cluster,
        output: impl AsyncWrite + Unpin + Send,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let snapshot = &self.find_indexed(service)?.snapshot;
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
    fn the_second_format_has_files_beside_a_dump() {
        let repository = Repository::new("/backups", "restic", &[]);
        let mut index =
            Index::parse(&repository, include_bytes!("fixtures/index-2.jsonl")).unwrap();
        let dump = index.find_dump(&index.volumes[0]).unwrap();
        assert_eq!(Vec::from_iter(&dump.volumes), ["old_data", "old_up"]);
        assert_eq!(dump.commands.as_ref().unwrap().restore, "cat >/data/rows");
        assert!(index.volumes.iter().all(|one| !index.starts_empty(one)));
        index.use_dumps();
        assert!(index.volumes.iter().all(|one| index.starts_empty(one)));
        assert!(index.has_files_of("old_web") && index.find_files("web1", "old_up").is_some());
    }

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
        let dump = index.find_dump(&index.volumes[1]).unwrap();
        assert!(!dump.is_addition && index.find_files("web2", "shop_rows").is_none());
        assert_eq!(index.dumps[&dump.service].snapshot, index.volumes[1].snapshot);
        assert_eq!(
            [index.manifest.nodes.len(), index.images.len(), index.binds.len(), index.state.len()],
            [3, 12, 3, 64]
        );
        assert!(index.unlock_key.is_some() && !format!("{index:?}").contains("SWMKEY"));
        assert!(Index::parse(&repository, &FIRST_FORMAT[..FIRST_FORMAT.len() - 5]).is_err());
    }
}

//! The off-site backups of one swarm, for a plan that takes each volume from the newest backup that has it.

use std::{collections::BTreeMap, sync::Arc};

use skep_access::ClusterError;
use skep_deploy::backups::{ListedBackup, Repository, Restic, Selector, VolumeRecord};
use tokio::sync::{Mutex, OnceCell};
use tokio_util::sync::CancellationToken;

use super::{Backup, Storage, index::Index};
use crate::pins::list_pins;

/// A repository, with what has been read from it. A plan is made again after its confirmation, and then chooses from the
/// same backups without reading them again.
#[derive(Debug)]
pub(crate) struct Catalog {
    pub(crate) repository: Repository,
    selector: Selector,
    /// Whether volumes come from dumps, even if a backup has their files.
    uses_dumps: bool,
    listed: OnceCell<Vec<ListedBackup>>,
    indexes: Mutex<BTreeMap<String, Arc<Index>>>,
    backups: Mutex<BTreeMap<String, Arc<Backup>>>,
}

/// A catalog, and a machine that can read its repository.
pub(crate) struct CatalogReader<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) restic: Restic<'a>,
    /// The ID of the swarm whose backups count.
    pub(crate) swarm: Option<&'a str>,
    pub(crate) cancel: &'a CancellationToken,
}

impl Catalog {
    pub(crate) fn new(repository: Repository, selector: Selector, uses_dumps: bool) -> Self {
        let listed = OnceCell::new();
        Self {
            repository,
            selector,
            uses_dumps,
            listed,
            indexes: Mutex::default(),
            backups: Mutex::default(),
        }
    }
}

impl<'a> CatalogReader<'a> {
    async fn list_all(&self) -> Result<&'a [ListedBackup], ClusterError> {
        Ok(self
            .catalog
            .listed
            .get_or_try_init(|| self.restic.list_backups_so_far(self.cancel))
            .await?)
    }

    /// Returns the selected backups, the newest first. Only an ID selects a backup of another swarm.
    pub(crate) async fn list(&self) -> Result<Vec<&'a ListedBackup>, ClusterError> {
        let all = self.list_all().await?;
        let selector = &self.catalog.selector;
        if all.is_empty() && matches!(selector, Selector::Newest) {
            return Ok(Vec::new());
        }
        let mut selected = selector.list_matches(all)?;
        selected
            .retain(|one| matches!(selector, Selector::Id(_)) || self.swarm == Some(&one.swarm));
        Ok(selected)
    }

    pub(crate) async fn find(&self, id: &str) -> Result<&'a ListedBackup, ClusterError> {
        Ok(Selector::Id(id.into()).list_matches(self.list_all().await?)?[0])
    }

    pub(crate) async fn read_index(
        &self,
        listed: &ListedBackup,
    ) -> Result<Arc<Index>, ClusterError> {
        let mut indexes = self.catalog.indexes.lock().await;
        if !indexes.contains_key(&listed.id) {
            let mut index = Index::read(&self.restic, listed, self.cancel).await?;
            if self.catalog.uses_dumps {
                index.use_dumps();
            }
            indexes.insert(listed.id.clone(), index.into());
        }
        Ok(indexes[&listed.id].clone())
    }

    /// Reads a backup with its swarm's state.
    pub(crate) async fn read_backup(
        &self,
        listed: &ListedBackup,
    ) -> Result<Arc<Backup>, ClusterError> {
        let mut backups = self.catalog.backups.lock().await;
        if !backups.contains_key(&listed.id) {
            let index = Box::new(Index::clone(&*self.read_index(listed).await?));
            let state = index.read_state(&self.restic, self.cancel).await?;
            let manifest = index.to_manifest(&state)?;
            let path = index.name().into();
            let backup = Backup {
                path,
                storage: Storage::Repository(index),
                manifest,
                state,
                allows_outgoing: false,
            };
            backups.insert(listed.id.clone(), backup.into());
        }
        Ok(backups[&listed.id].clone())
    }

    /// Returns the newest backup that has reached a node. The backups after the node's loss lack it.
    pub(crate) async fn find_last_of(
        &self,
        node: &str,
    ) -> Result<Option<Arc<Index>>, ClusterError> {
        for listed in self.list().await? {
            let index = self.read_index(listed).await?;
            if listed.is_complete || index.volumes.iter().any(|one| one.node == node) {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    /// Returns the newest saved copy of a volume that was last on `node`. Unless it `is_single`, each node has its own copy.
    pub(crate) async fn find_volume(
        &self,
        node: &str,
        name: &str,
        is_single: bool,
    ) -> Result<Option<(&'a ListedBackup, VolumeRecord)>, ClusterError> {
        for listed in self.list().await? {
            // Only an index says which volumes a dump replaces.
            if !listed.volumes.contains(name) && listed.dumps.is_empty() {
                continue;
            }
            let index = self.read_index(listed).await?;
            let copies = Vec::from_iter(index.volumes.iter().filter(|one| one.name == name));
            let mut source = node.to_owned();
            // The volume may have moved since, or the backup may have only a stray copy of it.
            if is_single && copies.iter().any(|one| one.node != node) {
                match (self.read_backup(listed).await?.find_pin(name), &copies[..]) {
                    (Some(pinned), _) => source = pinned,
                    (None, [only]) if listed.is_complete => source.clone_from(&only.node),
                    (None, _) => {}
                }
            }
            if let Some(&saved) = copies.iter().find(|one| one.node == source) {
                return Ok(Some((listed, saved.clone())));
            }
        }
        Ok(None)
    }
}

impl Backup {
    /// Returns the name of the node to which a volume was pinned.
    pub(crate) fn find_pin(&self, volume: &str) -> Option<String> {
        let labels = self.state.read_objects().ok()?.list_labels()?;
        let id = *list_pins(&labels).get(volume)?;
        Some(self.manifest.nodes.iter().find(|node| node.id == *id)?.name.clone())
    }
}

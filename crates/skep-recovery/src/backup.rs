//! Backups of a swarm's state and volumes. `skep_cluster::change` takes, verifies and restores them.
//!
//! A backup is a file (`docs/backup-files.md`), or in a repository of restic (`docs/backups.md`). Encrypted files need
//! the feature `encryption`.

mod catalog;
#[cfg(feature = "encryption")]
mod cipher;
mod contents;
mod data_only;
mod dump_source;
mod dumps;
mod file;
mod gaps;
mod health;
mod index;
mod manifest;
pub(crate) mod restore_mark;
mod saved_file;
pub(crate) mod schedules;
mod services;
mod short_names;
mod single_volumes;
mod take;
#[cfg(test)]
mod tests;
mod volume_request;
mod whole;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use secrecy::SecretString;
use skep_access::{
    Cluster, ClusterError, Home, connect::nodes::SwarmAccess, engine_versions::EngineVersions,
};
use skep_context::{Context, scaled};
use skep_data::{
    manager_state::{ManagerState, StoredService},
    volumes::VolumeFiles,
};
use skep_deploy::backups::{Report, Restic, Selector};
use skep_model::{EngineVersion, MachineName};
use skep_service::{
    pins::{MOVING, format_pin},
    routes::is_entrance_volume,
    writers::describe_source,
};
use skep_spec::{ClusterSpec, Nodes, file::Node};
use tokio_util::sync::CancellationToken;

pub(crate) use self::{
    catalog::{Catalog, CatalogReader},
    contents::CACHE_VOLUME,
    dumps::{DumpLoad, DumpStore},
    index::{EMPTY_ARCHIVE, Index},
    manifest::describe_objects,
    services::AwaitedServices,
    short_names::expand_volume_name,
    whole::Remainder,
};
#[doc(hidden)]
pub use self::{
    data_only::{DataRestoration, Permissions},
    single_volumes::VolumeRestoration,
};
use self::{
    file::{MANIFEST, Reader, STATE},
    saved_file::SavedFile,
};
pub use self::{
    manifest::{Manifest, list_objects},
    take::{BackupRequest, choose_manager, take_backup},
};

/// The limit for each wait for restored services, unless the caller has one.
const SERVICES_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The line of a plan that isolates a copy.
pub(crate) const ISOLATION: (&str, &str) = (
    "the services of this copy reach nothing outside the cluster",
    "unless you add --allow-outgoing",
);

/// Returns the context with a limit for the waits for services.
pub(crate) fn with_services_timeout(context: Context<'_>) -> Context<'_> {
    match context.timeout {
        Duration::MAX => context.within(scaled(SERVICES_TIMEOUT)),
        _ => context,
    }
}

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
    /// The absolute path of its file, or its ID in a repository.
    pub(crate) path: PathBuf,
    storage: Storage,
    pub manifest: Manifest,
    pub(crate) state: ManagerState,
    /// Whether the services of a copy may reach the world.
    pub allows_outgoing: bool,
}

/// Where the volumes and the dumps of a backup are.
#[derive(Debug, Clone)]
enum Storage {
    File(Box<SavedFile>),
    Repository(Box<Index>),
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
        let mut manifest = Manifest::parse(&reader.read_entry(MANIFEST).await?, path)?;
        let state = reader.read_entry(STATE).await?;
        cancel.run_until_cancelled(reader.finish()).await.ok_or(ClusterError::Cancelled)??;
        let path = std::path::absolute(path).map_err(ClusterError::of_file("read", path))?;
        let file = SavedFile { path: path.clone(), key, manifest: manifest.clone() };
        // In format 2, a dump does not name its volumes. A service only fills those that it mounts.
        for dump in manifest.dumps.iter_mut().filter(|dump| dump.commands.is_none()) {
            let own = manifest.volumes.iter().filter(|one| one.dumped && one.node == dump.node);
            dump.volumes.extend(own.map(|one| one.name.clone()));
        }
        let state = ManagerState::unpack(&*state)?;
        Ok(Self {
            path,
            storage: Storage::File(file.into()),
            manifest,
            state,
            allows_outgoing: false,
        })
    }

    /// Lets a restore load all dumps, instead of taking the files of their volumes.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if it has no dump.
    pub fn use_dumps(&mut self) -> Result<(), ClusterError> {
        let Manifest { dumps, volumes, .. } = &mut self.manifest;
        if dumps.is_empty() {
            return Err(ClusterError::refusal("the backup has no dump", "leave out --dump"));
        }
        for dump in dumps {
            dump.is_addition = false;
            for volume in volumes.iter_mut().filter(|one| one.node == dump.node) {
                volume.dumped |= dump.volumes.contains(&volume.name);
            }
        }
        if let Storage::Repository(index) = &mut self.storage {
            index.use_dumps();
        }
        Ok(())
    }

    /// Reads the state of an off-site backup. If the restored swarm `is_copy`, it orders no
    /// certificate, runs no scheduled job, and writes no backup.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if the repository cannot be opened; as [`Selector::list_matches`].
    #[doc(hidden)]
    pub async fn fetch(
        restic: &Restic<'_>,
        selector: &Selector,
        is_copy: bool,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let cancel = context.cancel;
        let all = restic.list_backups(cancel).await?;
        let listed = selector.list_matches(&all)?[0];
        let mut index = Box::new(Index::read(restic, listed, cancel).await?);
        index.is_for_copy = is_copy;
        let state = index.read_state(restic, cancel).await?;
        for error in &index.errors {
            context.events.warn("", format!("the backup is incomplete: {error}"));
        }
        if !listed.is_complete {
            Box::pin(gaps::fill_gaps(&mut index, &state, &all, restic, context)).await?;
        }
        let manifest = index.to_manifest(&state)?;
        let path = index.name().into();
        Ok(Self {
            path,
            storage: Storage::Repository(index),
            manifest,
            state,
            allows_outgoing: false,
        })
    }

    /// A file does not say where it is from, so local machines get a copy.
    fn is_copy_in(&self, cluster: &Cluster) -> bool {
        match &self.storage {
            Storage::File(_) => cluster.record().driver.features().makes_machines,
            Storage::Repository(index) => index.is_for_copy,
        }
    }

    /// Returns whether its services are kept from the world. A cluster that returns to its own backup is not a copy for that.
    pub(crate) fn is_isolated_in(&self, cluster: &Cluster) -> bool {
        let record = cluster.record();
        let is_foreign = record.swarm.as_ref() != Some(&self.manifest.swarm)
            || skep_access::store::marks::isolation(cluster.home(), &record.name).is_set();
        self.is_copy_in(cluster) && is_foreign && !self.allows_outgoing
    }

    /// Returns whether an interrupted restoration has begun a copy on `nodes` although the original is wanted now, or
    /// the reverse. The two differ in their volumes.
    pub(crate) fn was_begun_differently(&self, nodes: &[skep_swarm::Node]) -> bool {
        match &self.storage {
            Storage::File(_) => false,
            Storage::Repository(index) => index.is_for_copy != schedules::has_copy_hold(nodes),
        }
    }

    /// Returns the finding of a plan if the scheduled jobs stay suspended after a restoration.
    pub(crate) fn plan_hold(
        &self,
        cluster: &Cluster,
    ) -> Result<Option<(String, &'static str)>, ClusterError> {
        if !schedules::needs_hold(&self.manifest) {
            return Ok(None);
        }
        schedules::read_labels(&self.state)?;
        let text = "this copy runs no scheduled job, and writes no backup".into();
        Ok(self.is_copy_in(cluster).then_some((text, "its nodes get the label skep.schedules")))
    }

    /// Suspends the scheduled jobs in the `state` from which the swarm restarts.
    pub(crate) fn hold_schedules(
        &self,
        cluster: &Cluster,
        state: &mut ManagerState,
    ) -> Result<(), ClusterError> {
        if !schedules::needs_hold(&self.manifest) {
            return Ok(());
        }
        schedules::hold_in_state(state, self.is_copy_in(cluster))
    }

    /// Returns the volumes of one of its nodes that dumps fill.
    fn list_dumped(&self, node: &str) -> BTreeSet<String> {
        let own = self.manifest.volumes.iter().filter(|one| one.node == node);
        // The proxy of a copy starts empty without a dump.
        own.filter(|one| one.dumped && !is_entrance_volume(&one.name))
            .map(|one| one.name.clone())
            .collect()
    }

    /// Keeps services from starting on the volumes that dumps fill, in the `state` from which the swarm restarts.
    pub(crate) fn hold_dumped(&self, state: &mut ManagerState) -> Result<(), ClusterError> {
        if self.manifest.list_loaded_dumps().next().is_none() {
            return Ok(());
        }
        // The services of an unreadable state only stop once the swarm runs.
        let mut nodes = schedules::read_labels(state).unwrap_or_default();
        for node in &self.manifest.nodes {
            let Some(labels) = nodes.get_mut(&node.id) else { continue };
            for volume in self.list_dumped(&node.name) {
                labels.entry(format_pin(&volume)).and_modify(|value| *value = MOVING.into());
            }
        }
        Ok(state.set_labels(&nodes)?)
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

    /// Returns its services, without the images and bound files that it has itself.
    /// Returns `None` if its state is that of an unknown engine.
    #[doc(hidden)]
    pub fn list_services(&self) -> Option<Vec<StoredService>> {
        let mut services = self.state.read_objects().ok()?.list_services()?;
        if let Storage::Repository(index) = &self.storage {
            services.iter_mut().for_each(|service| index.remove_saved_needs(service));
        }
        Some(services)
    }

    /// Prepares the backup job of a swarm that has restarted from this backup.
    pub(crate) async fn continue_backups(
        &self,
        access: &SwarmAccess,
        is_copy: bool,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let cancel = context.cancel;
        Box::pin(schedules::reset_backups(access, is_copy, cancel)).await?;
        let (Storage::Repository(index), false) = (&self.storage, is_copy) else { return Ok(()) };
        let Index { repository, volumes, errors, .. } = &**index;
        Box::pin(schedules::claim_repository(access, repository, context)).await?;
        let time = self.manifest.created;
        Report::write_restored(&access.manager, &repository.target, time, volumes, errors, cancel)
            .await
    }

    /// Gives machines the images and the bound files that it has. A file has none.
    pub(crate) async fn supply_machines(
        &self,
        cluster: &Cluster,
        machines: &[MachineName],
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let Storage::Repository(index) = &self.storage else { return Ok(()) };
        Box::pin(index.supply_machines(cluster, machines, context)).await
    }

    /// Unpacks its volumes beside those of the `machines` that replace its nodes.
    pub(crate) async fn stage_volumes(
        &self,
        cluster: &Cluster,
        machines: &BTreeMap<String, MachineName>,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        let mut pieces = match &self.storage {
            Storage::File(file) => file.open().await?,
            Storage::Repository(index) => {
                return Box::pin(index.stage_all(cluster, machines, context)).await;
            }
        };
        for volume in &self.manifest.volumes {
            let machine = cluster
                .machine(machines.get(&volume.node).map_or(&*volume.node, MachineName::as_str))?;
            let files =
                VolumeFiles::of_machine(cluster, machine, &volume.name, context.cancel).await?;
            // It fails for a volume that cannot be replaced.
            files.inspect(context.cancel).await?;
            if volume.dumped {
                files.stage(EMPTY_ARCHIVE, "", context.cancel).await?;
                continue;
            }
            let step =
                context.events.step(&machine.name, format!("unpacking volume {}", volume.name));
            step.end_with(
                pieces.stage_volume(&volume.node, &volume.name, &files, context.cancel).await,
            )?;
        }
        pieces.finish().await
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
        // A backup may have the volume `NAME.old`, which must not replace the earlier data of `NAME`.
        for ((machine, name), labels) in staged.into_iter().rev() {
            let machine = cluster.machine(machine)?;
            let files = VolumeFiles::of_machine(cluster, machine, name, context.cancel).await?;
            let step =
                context.events.step(&machine.name, format!("restoring {}", describe_source(name)));
            step.end_with(files.commit(labels, context).await)?;
        }
        Ok(())
    }
}
